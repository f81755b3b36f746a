// Tests the size of the reserve, and that each volume of a store has its own budget.

import { expect, test } from "bun:test";
import { preallocatedBytesOf, reserveBytesOf } from "../../../../src/storage/space/reserve-size.ts";
import { StoreVolumes } from "../../../../src/storage/space/store-volumes.ts";
import { SimulatedDisk } from "../../../simulation/host/simulated-disk.ts";
import { SimulatedRandom } from "../../../simulation/host/simulated-random.ts";
import { SimulatedTime } from "../../../simulation/host/simulated-time.ts";
import { KeptLog } from "../../broker/broker-rig.ts";

const [mib, gib, tib] = [2 ** 20, 2 ** 30, 2 ** 40];

function open(
  streamBytes = 20 * mib,
  inheritedBytes = 0,
): {
  timers: SimulatedTime;
  disk: SimulatedDisk;
  volumes: StoreVolumes;
} {
  const timers = new SimulatedTime();
  const disk = new SimulatedDisk({ random: new SimulatedRandom(1), timers, capacity: 64 * mib });
  disk.canPreallocate = true;
  disk.makeDirectory("/store");
  disk.preallocation.grow("/store/.reserve", inheritedBytes);
  const volumes = new StoreVolumes({
    host: { disk, timers, log: new KeptLog() },
    disk,
    directory: "/store",
    progress: { waitMillis: 0 },
    buffers: { writeBufferBytes: 0 },
    streamBytes: () => streamBytes,
    onFull: () => undefined,
  });
  return { timers, disk, volumes };
}

test.each([
  [64 * mib, 48 * mib, 16 * mib],
  [gib, 0, 64 * mib],
  [10 * gib, 8 * gib, 256 * mib],
  [4 * tib, mib, 64 * mib],
  [4 * tib, 3 * tib, gib],
])("a volume of %d bytes with %d in streams reserves %d", (volume, streams, reserve) => {
  expect(reserveBytesOf(volume, streams)).toBe(reserve);
});

test("a small store preallocates little of a volume that has ample space", () => {
  const sizes = [0, 1, gib].map((streams) => preallocatedBytesOf(64 * mib, tib, streams));
  expect(sizes).toEqual([0, 4 * mib, 64 * mib]);
});

test("a write on a full volume takes little more of the reserve than it needs", () => {
  const { disk, volumes } = open();
  volumes.main.adjustReserve();
  expect(volumes.main.roomBytes).toBe(48 * mib);
  disk.preallocation.grow("/other", tib);
  using file = volumes.disk.openFile("/store/file", "create");
  file.writeAll([new Uint8Array(200_000).fill(7)], 0);
  expect(disk.readBytes(file.path)).toEqual(new Uint8Array(200_000).fill(7));
  expect(volumes.main.isFull).toBe(true);
  expect(volumes.main.preallocatedBytes).toBeGreaterThan(15.5 * mib);
});

test("a directory on another volume has its own budget", () => {
  const { disk, volumes } = open();
  disk.makeDirectory("/store/B/streams");
  disk.volumeOf = (path = ""): number => Number(path.startsWith("/store/B"));
  const other = volumes.locate("/store/B/streams/S");
  expect(volumes.locate("/store/B/streams/T")).toBe(other);
  expect(volumes.locate("/store/A/streams/S")).toBe(volumes.main);
  using file = volumes.disk.openFile("/store/B/streams/file", "create");
  file.write(new Uint8Array(100), 0, 100, 0);
  expect(volumes.main.roomBytes - other.roomBytes).toBe(100);
  other.adjustReserve();
  expect(disk.exists("/store/B/.reserve")).toBe(true);
});

test.each([
  [0, mib],
  [1, 4 * mib],
  [6 * mib, 10 * mib],
  [40 * mib, 16 * mib],
])("%d bytes in streams preallocate %d, until the server stops", async (streams, bytes) => {
  const { timers, disk, volumes } = open(streams);
  volumes.start();
  await timers.run(100);
  expect(64 * mib - disk.space().free).toBe(bytes);
  volumes[Symbol.dispose]();
  expect(disk.space().free).toBe(64 * mib);
});

test("a write that exceeds a quota gets space from the reserve, which does not take it back", async () => {
  const { timers, disk, volumes } = open();
  volumes.start();
  await timers.run(100);
  using file = volumes.disk.openFile("/store/file", "create");
  disk.fault = () => (volumes.main.preallocatedBytes > 12 * mib ? "EDQUOT" : null);
  file.writeAll([Uint8Array.of(7)], 0);
  await timers.run(5000);
  expect(disk.readBytes(file.path)).toEqual(Uint8Array.of(7));
});

test("writes and releases during a slow measurement are not counted as free space", async () => {
  const { timers, disk, volumes } = open();
  volumes.main.adjustReserve();
  disk.measureSpace = (_, onDone): void => void timers.after(3000, onDone.bind(null, disk.space()));
  using file = volumes.disk.openFile("/store/file", "create");
  for (const change of [
    () => file.writeAll([new Uint8Array(mib)], 0),
    () => volumes.main.release(4),
  ]) {
    volumes.main.measure();
    await timers.run(1000);
    change();
    await timers.run(2500);
    expect(volumes.main.roomBytes).toBe(47 * mib);
  }
});

test("the file of the last run shrinks only after the streams have had time to open", async () => {
  const { timers, volumes } = open(0, 16 * mib);
  volumes.start();
  for (const bytes of [16 * mib, mib]) {
    await timers.run(20_000);
    expect(volumes.main.preallocatedBytes).toBe(bytes);
  }
});
