import { expect, test } from "bun:test";
import { snapshotOfBackup } from "../../../../../src/jetstream/consumer/state/consumer-backup.ts";

test("a restored consumer has nothing pending beyond its last delivery", () => {
  const snapshotWith = (sequences: readonly number[]): Uint8Array => {
    const pending = sequences.map((sequence) => ({ sequence, consumerSequence: 1, timeMillis: 1 }));
    const position = { deliveredConsumer: 2, deliveredStream: 2, floorConsumer: 0, floorStream: 0 };
    const redelivered = new Map(sequences.map((sequence) => [sequence, 1]));
    return snapshotOfBackup({ ...position, pending, redelivered }, 1000).slice();
  };
  expect(snapshotWith([1, 2, 3, 4])).toEqual(snapshotWith([1, 2]));
  expect(snapshotWith([1, 2])).not.toEqual(snapshotWith([1]));
});
