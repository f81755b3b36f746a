// Tests that directories are created durably.

import { expect, test } from "bun:test";
import { Directories } from "../../../../src/storage/file/directories.ts";
import { SyncGate } from "../../../../src/storage/file/sync-gate.ts";
import { SimulatedDisk } from "../../../simulation/host/simulated-disk.ts";
import { SimulatedRandom } from "../../../simulation/host/simulated-random.ts";
import { SimulatedTime } from "../../../simulation/host/simulated-time.ts";

test("a synced directory survives a power failure, even directly below the root", () => {
  const time = new SimulatedTime();
  for (let seed = 1; seed <= 20; seed++) {
    const disk = new SimulatedDisk({ random: new SimulatedRandom(seed), timers: time });
    new Directories(disk, new SyncGate(time, 1)).settleNow("/data/jetstream");
    expect(disk.losePower(time).isDirectory("/data/jetstream")).toBe(true);
  }
});
