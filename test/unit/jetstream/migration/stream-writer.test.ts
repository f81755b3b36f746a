import { expect, test } from "bun:test";
import { MessageDigest } from "../../../../src/jetstream/migration/stream-writer.ts";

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
