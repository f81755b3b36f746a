// Tests that a checkpoint with many runs of removed sequences is written and read in steps.

import { expect, test } from "bun:test";
import { joinedSnapshot } from "../../../src/base/byte-snapshot.ts";
import { SequenceSet } from "../../../src/base/sequence-set.ts";
import { SilentLog } from "../../../src/host/logging/silent-log.ts";
import { checksumModule } from "../../../src/host/wasm-modules.ts";
import { CheckpointWriter, readCheckpoint } from "../../../src/storage/log/checkpoint-file.ts";
import { makeStorage } from "../../../src/storage/make-storage.ts";
import { SegmentTable } from "../../../src/storage/segment/segment-table.ts";
import { compression } from "../../support/compression.ts";
import { SimulatedDisk } from "../host/simulated-disk.ts";
import { SimulatedRandom } from "../host/simulated-random.ts";
import { SimulatedTime } from "../host/simulated-time.ts";

test.each([0, 16_384, 70_000])("%d runs are saved as they were at the start", (count) => {
  const [time, random] = [new SimulatedTime(), new SimulatedRandom(1)];
  const deps = makeStorage({
    disk: new SimulatedDisk({ random, timers: time }),
    clock: time,
    timers: time,
    random,
    log: new SilentLog(),
    checksumModule: checksumModule(),
    compression,
    syncIntervalMillis: 0,
    wake: () => undefined,
  });
  const removed = new SequenceSet();
  for (let run = 0; run < count; run++) {
    removed.addRange(3 * run + 1, 3 * run + 2);
  }
  const expected = [removed.dump(), Uint8Array.of(7)];
  const position = { salt: 1n, segment: 1, offset: 0, nextSequence: 1, removedBelow: 0 };
  const checkpoint = { ...position, segments: [], table: new SegmentTable(), removed };
  const writer = new CheckpointWriter(
    deps,
    "/file",
    checkpoint,
    joinedSnapshot(expected.slice(1)),
    null,
  );
  let pauses = 0;
  for (; writer.write(1 << 23, () => undefined); pauses++) {
    removed.clear();
  }
  const found: unknown[] = [];
  const steps = [
    ...readCheckpoint(deps, "/file", null, function* (read, owned) {
      yield;
      return found.push(read.removed.dump(), owned.take(1));
    }),
  ];
  expect(found).toEqual(expected);
  expect(Math.min(pauses, steps.length)).toBe(count >> 14);
});
