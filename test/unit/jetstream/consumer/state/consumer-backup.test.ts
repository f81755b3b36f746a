import { expect, test } from "bun:test";
import { readConsumerRecord } from "../../../../../src/jetstream/backup/consumer-record.ts";
import { snapshotOfBackup } from "../../../../../src/jetstream/consumer/state/consumer-backup.ts";
import { ConsumerLedger } from "../../../../../src/jetstream/consumer/state/consumer-ledger.ts";
import { readSnapshot } from "../../../../../src/jetstream/consumer/state/consumer-state.ts";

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

const recordWith = (change: string): Uint8Array =>
  Buffer.from(JSON.stringify({ config: {}, state: {}, midge_filter_change: change }));

test("a change of filter that release 3.0 stored is read from a snapshot and a backup", () => {
  const snapshot = Uint8Array.fromBase64(
    "AgAAAgYBAQAABRgAAAAAAAAAAAAAAAAAAABAAAAAAAAAFEAIAAAAAAAAAAAAGwECGAAAAAAAAAAAAAAAAAAAGEAAAAAAAAAYQA==",
  );
  const ledger = new ConsumerLedger();
  expect(readSnapshot(ledger, snapshot, { now: 0, wallMillis: 0 })).toBe(0);
  const { state } = readConsumerRecord("C", recordWith("AQIYAAAAAAAAAAAAAAAAAAAYQAAAAAAAABhA"));
  for (const change of [ledger.filterChange, state.filterChange]) {
    expect(change).toMatchObject({ from: 2, deliveredConsumer: 2 });
    expect([change?.delivered.size, change?.delivered.has(6)]).toEqual([1, true]);
  }
});

test.each(["?", "AQ==", "AQIYAAAA"])("a backup with the filter change %s is rejected", (change) => {
  expect(() => readConsumerRecord("C", recordWith(change))).toThrow("invalid filter change");
});
