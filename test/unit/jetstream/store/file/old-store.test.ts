// Tests that stores written by older versions open without losing data.

import { expect, test } from "bun:test";
import { MessageView } from "../../../../../src/jetstream/store/message-view.ts";
import { KeepingLog } from "../../../../simulation/host/keeping-log.ts";
import { SimulatedDisk } from "../../../../simulation/host/simulated-disk.ts";
import { SimulatedRandom } from "../../../../simulation/host/simulated-random.ts";
import { SimulatedTime } from "../../../../simulation/host/simulated-time.ts";
import { openStores, storeDirectory } from "../../../../simulation/storage/store-stage.ts";
import { oldStore } from "./old-store.ts";

const location = { account: "$G", stream: "OLD" };
const decoder: TextDecoder = new TextDecoder();

function oldDisk(time: SimulatedTime): SimulatedDisk {
  const files = new Map(
    Object.entries(oldStore).map(([path, text]) => [
      `${storeDirectory}/${path}`,
      new Uint8Array(Buffer.from(text, "base64")),
    ]),
  );
  return SimulatedDisk.withFiles(files, { random: new SimulatedRandom(1), timers: time });
}

test("a store without a configuration journal opens with all its data, even after the next power failure", async () => {
  let time = new SimulatedTime();
  let disk = oldDisk(time);
  for (let round = 0; round < 3; round++) {
    const log = new KeepingLog();
    const stores = openStores(disk, time, new SimulatedRandom(1), { log });
    const [stream, ...others] = stores.find();
    expect([stream?.location, others]).toEqual([location, []]);
    expect(decoder.decode(stream?.description ?? undefined)).toContain('"subjects":["old.');
    expect(Array.from(stream?.consumers ?? [], ({ name }) => name)).toEqual(["C"]);
    const store = stores.openMessages(location, {
      storage: "file",
      compression: "none",
      firstSequence: 1,
      isAsync: false,
    });
    const bodies = [1, 2, 3, 4, 5].map((sequence) => {
      const view = new MessageView();
      return store.read(sequence, view) ? decoder.decode(view.body) : null;
    });
    expect(bodies).toEqual(["message 1", null, "message 3", "message 4", "message 5"]);
    const consumer = stores.openConsumer(location, "C");
    expect([consumer.isDamaged, consumer.takeRecovered() === null]).toEqual([false, false]);
    let isSafe = false;
    stores.syncFound(() => {
      isSafe = true;
    });
    await time.until(() => isSafe);
    expect([store.failure, store.lost, log.complaints]).toEqual([null, null, []]);
    time = new SimulatedTime();
    disk = disk.losePower(time);
  }
});

test("a warning is logged on a system whose syncs may not reach the disk", () => {
  const time = new SimulatedTime();
  const disk = oldDisk(time);
  disk.syncsReachDisk = false;
  const log = new KeepingLog();
  openStores(disk, time, new SimulatedRandom(1), { log });
  expect(log.complaints.join()).toContain("may be lost in a power failure");
});
