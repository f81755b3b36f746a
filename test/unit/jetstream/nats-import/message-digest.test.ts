import { expect, test } from "bun:test";
import {
  type Checkpoint,
  contradict,
  MessageDigest,
} from "../../../../src/jetstream/nats-import/message-digest.ts";

function digestOf(bytes: Uint8Array, start = 0, sequence = 1, nanos = 5): string {
  const digest = new MessageDigest();
  const ranges = {
    subjectStart: start,
    subjectLength: 3,
    headerStart: start + 3,
    headerLength: 12,
  };
  digest.add({ ...ranges, bytes, sequence, bodyStart: start + 15, bodyLength: 21 }, nanos);
  return String(digest);
}

test("the digest changes with every bit of a message, but not with its position in memory", () => {
  const original = digestOf(new Uint8Array(36));
  const changed = Array.from({ length: 36 * 8 }, (_, bit) =>
    digestOf(new Uint8Array(36).with(bit >> 3, 1 << (bit & 7))),
  );
  expect([
    ...changed,
    digestOf(new Uint8Array(36), 0, 2),
    digestOf(new Uint8Array(36), 0, 1, 6),
  ]).not.toContain(original);
  expect(digestOf(new Uint8Array(41).fill(9, 0, 5), 5)).toBe(original);
});

/**
 * A replica with the sequences from `first` to `last`, in which the message at `altered` has other
 * content.
 */
function replica(first: number, last: number, altered = 0): readonly Checkpoint[] {
  const digest = new MessageDigest();
  const ranges = {
    subjectStart: 0,
    subjectLength: 1,
    headerStart: 1,
    headerLength: 0,
    bodyStart: 1,
    bodyLength: 1,
  };
  for (let sequence = first; sequence <= last; sequence++) {
    digest.add({ ...ranges, sequence, bytes: Uint8Array.of(1, Number(sequence === altered)) }, 0);
  }
  return digest.checkpoints(last);
}

const far = 5_000_000_000;

test.each([
  ["are equal", replica(1, 5000), replica(1, 5000)],
  ["end at different sequences", replica(1, 5000), replica(1, 1234)],
  ["begin at different sequences", replica(far, far + 900), replica(far + 77, far + 890)],
])("replicas that %s do not contradict each other", (_, one, other) => {
  expect([contradict(one, other), contradict(other, one)]).toEqual([false, false]);
});

test.each([
  ["the first message", replica(1, 5000), replica(1, 5000, 1)],
  ["the last message of one that is slightly behind", replica(1, 5000), replica(1, 4975, 4975)],
  ["an early message of one that is far behind", replica(1, 5000), replica(1, 1234, 1000)],
  [
    "a message of one that has expired more",
    replica(far, far + 900),
    replica(far + 77, far + 900, far + 800),
  ],
])("replicas contradict each other if they differ in %s", (_, one, other) => {
  expect([contradict(one, other), contradict(other, one)]).toEqual([true, true]);
});
