import { expect, test } from "bun:test";
import { toZigzag, writeVarint } from "../../../../src/formats/wide-varint.ts";
import { stateStartingAt } from "../../../../src/jetstream/backup/nats-consumers.ts";
import type { AckPolicy } from "../../../../src/jetstream/consumer/config/consumer-config.ts";
import type { ConsumerBackup } from "../../../../src/jetstream/consumer/state/consumer-backup.ts";
import { ConsumerReplay } from "../../../../src/jetstream/nats-import/consumer-replay.ts";

function varints(...values: readonly (number | bigint)[]): Uint8Array {
  const bytes: number[] = [];
  for (const value of values) {
    writeVarint(bytes, BigInt(value));
  }
  return Uint8Array.from(bytes);
}

const delivery = (consumerSequence: number, sequence: number, count = 1): Uint8Array =>
  varints(7, consumerSequence, sequence, count, toZigzag(BigInt(consumerSequence) * 1_000_000n));
const ack = (consumerSequence: number, sequence: number): Uint8Array =>
  varints(8, consumerSequence, sequence);
const skip = (next: number): Uint8Array => Uint8Array.of(10, next, 0, 0, 0, 0, 0, 0, 0);
const reset = (next: number): Uint8Array => Uint8Array.of(18, next, 0, 0, 0, 0, 0, 0, 0);
const pullRequest: Uint8Array = Uint8Array.of(12, 97);

function replayed(
  ackPolicy: AckPolicy,
  stored: ConsumerBackup | null,
  entries: readonly Uint8Array[],
): ConsumerBackup | null {
  const replay = new ConsumerReplay({ ackPolicy, maxDeliver: 2 }, stored);
  for (const entry of entries) {
    replay.applyEntry(entry);
  }
  return replay.state;
}

const deliveries: readonly Uint8Array[] = [skip(4), delivery(1, 4), delivery(2, 6), delivery(3, 7)];
const log: readonly Uint8Array[] = [
  ...deliveries,
  pullRequest,
  ack(2, 6),
  delivery(4, 4, 2),
  delivery(5, 7, 2),
  delivery(5, 7, 3),
  ack(4, 4),
  delivery(6, 9),
  delivery(7, 9, 2),
  skip(12),
];

test("the log yields the deliveries, acknowledgements and messages that used up their deliveries", () => {
  expect(replayed("explicit", null, log)).toEqual({
    deliveredConsumer: 7,
    deliveredStream: 11,
    floorConsumer: 5,
    floorStream: 7,
    pending: [{ sequence: 9, consumerSequence: 6, timeMillis: 7 }],
    redelivered: new Map([
      [7, 2],
      [9, 1],
    ]),
  });
});

test.each(["explicit", "all"] as const)(
  "with the ack policy %s, the result does not depend on when the state was last stored",
  (policy) => {
    const entries = policy === "all" ? [...deliveries, ack(2, 6), delivery(4, 9), ack(3, 7)] : log;
    for (let count = 0; count <= entries.length; count++) {
      const stored = replayed(policy, null, entries.slice(0, count));
      expect(replayed(policy, stored, entries)).toEqual(replayed(policy, null, entries));
    }
  },
);

test.each([
  ["explicit", [4, 7], 3],
  ["all", [7], 6],
  ["none", [], 7],
] as const)("with the ack policy %s, one ack leaves %j pending", (policy, pending, floor) => {
  const state = replayed(policy, null, [...deliveries, ack(2, 6)]);
  expect(state?.pending.map(({ sequence }) => sequence)).toEqual([...pending]);
  expect(state?.floorStream).toBe(floor);
});

test("a reset moves the consumer back", () => {
  expect(replayed("explicit", null, [...log, reset(3)])).toEqual(stateStartingAt(3));
});

test("a snapshot replaces the stored state only if it is not older", () => {
  const replay = new ConsumerReplay({ ackPolicy: "explicit", maxDeliver: -1 }, stateStartingAt(10));
  const snapshot = (count: number, sequence: number): Uint8Array =>
    varints(22, 2, count, sequence, count, sequence, 0, 0);
  replay.applySnapshot(snapshot(0, 5));
  expect(replay.state).toEqual(stateStartingAt(10));
  replay.applySnapshot(snapshot(3, 12));
  expect(replay.state).toMatchObject({ deliveredConsumer: 3, deliveredStream: 12 });
});

test("a consumer whose log has no position keeps having none", () => {
  expect(replayed("explicit", null, [pullRequest])).toBeNull();
});

test("an unknown or truncated entry is rejected", () => {
  expect(() => replayed("explicit", null, [varints(99)])).toThrow("unknown kind 99");
  expect(() => replayed("explicit", null, [varints(7, 1)])).toThrow("malformed");
});
