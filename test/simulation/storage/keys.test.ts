// Tests re-encrypting the assets' keys with a new server key during power losses.

import { expect, test } from "bun:test";
import { BunCiphers } from "../../../src/host/crypto/bun-ciphers.ts";
import { KeyedSealers } from "../../../src/storage/crypto/keyed-sealers.ts";
import { s2 } from "../../support/compression.ts";
import { seeds } from "../../support/seeds.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";
import { location, openStores } from "./store-stage.ts";

const description: Uint8Array = new TextEncoder().encode("{}");

test("a stream opens with the server's new key, even after the old key is removed", async () => {
  for (const seed of seeds(40)) {
    const random = new SimulatedRandom(seed);
    let time = new SimulatedTime();
    let disk = new SimulatedDisk({ random, timers: time });
    disk.makeDirectory("/data");
    disk.syncDirectoryNow("/");
    const sealersOf = (key: string, previousKey: string | null): KeyedSealers =>
      new KeyedSealers({
        ciphers: new BunCiphers(),
        s2,
        random,
        key,
        previousKey,
        cipher: "aes-256-gcm",
      });
    const stores = openStores(disk, time, random, { sealers: sealersOf("old", null) });
    let told: string | null | undefined;
    stores.describeStream(location, description, (failure) => {
      told = failure;
    });
    await time.until(() => told !== undefined);
    expect(told).toBeNull();
    for (const [key, former] of [
      ["new", "old"],
      ["new", null],
      ["newer", "new"],
      ["newer", null],
    ] as const) {
      time = new SimulatedTime();
      disk = random.isOne(2) ? disk.killProcess(time) : disk.losePower(time);
      const found = openStores(disk, time, random, { sealers: sealersOf(key, former) }).find();
      expect(found.map((stream) => stream.description)).toEqual([description]);
      // Wait until the re-encrypted key is in the journal.
      await time.run(100);
    }
  }
});
