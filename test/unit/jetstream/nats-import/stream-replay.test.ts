import { expect, test } from "bun:test";
import { concatBytes } from "../../../../src/base/bytes.ts";
import { utf8Bytes } from "../../../../src/base/text.ts";
import { StreamReplay } from "../../../../src/jetstream/nats-import/stream-replay.ts";
import { s2 } from "../../../support/compression.ts";

const entry = (code: number, json: string): Uint8Array =>
  concatBytes([Uint8Array.of(code), utf8Bytes(json)]);
const deletion = (seq: number): Uint8Array => entry(6, JSON.stringify({ seq }));
const purge = (last_seq: number, request?: object): Uint8Array =>
  entry(5, JSON.stringify({ last_seq, request }));

/** Each message's time equals its sequence. */
function message(sequence: number): Uint8Array {
  const bytes = new Uint8Array(17);
  bytes[0] = 4;
  bytes[9] = sequence;
  return bytes;
}

/**
 * The blocks have the sequences 1 to 6. The odd ones have the subject `ü.1`, and the even ones
 * `ü.0`.
 */
function replayed(entries: readonly Uint8Array[]): { replay: StreamReplay; retained: number[] } {
  const replay = new StreamReplay(s2);
  for (const one of entries) {
    replay.applyEntry(one);
  }
  const retained = [1, 2, 3, 4, 5, 6].filter((sequence) => {
    const bytes = utf8Bytes(`ü.${sequence % 2}`);
    const empty = { headerStart: 0, headerLength: 0, bodyStart: 0, bodyLength: 0 };
    const subject = { bytes, subjectStart: 0, subjectLength: bytes.length };
    return replay.retains({ ...empty, ...subject, sequence, timeNanos: BigInt(sequence) });
  });
  return { replay, retained };
}

test.each<[string, Uint8Array[], number[]]>([
  ["deletions", [deletion(1), message(6), deletion(6)], [2, 3, 4, 5]],
  ["a deletion of a later sequence", [deletion(6), message(5), message(6)], [1, 2, 3, 4, 5, 6]],
  ["a purge", [purge(4)], [5, 6]],
  ["a purge of a subject", [purge(4, { filter: "ü.1" })], [2, 4, 5, 6]],
  ["a purge of a wildcard", [purge(5, { filter: "*.0" })], [1, 3, 5, 6]],
  ["purges up to a sequence", [purge(6, { seq: 4 }), purge(6, { seq: 2 })], [4, 5, 6]],
  [
    "a purge beyond the last sequence",
    [entry(5, '{"last_seq":4,"request":{"seq":18446744073709551615}}')],
    [5, 6],
  ],
])("after %s, the messages that existed later are retained", (_, entries, retained) => {
  expect(replayed(entries).retained).toEqual(retained);
});

test("a purge that keeps a number of messages is counted if the blocks have more, and removes none", () => {
  const { replay, retained } = replayed([
    purge(6, { filter: "ü.1", keep: 2 }),
    purge(5, { filter: "ü.0", keep: 2 }),
  ]);
  expect(retained).toHaveLength(6);
  expect(replay.unappliedPurges).toBe(1);
});

test("the messages after the last stored one are counted", () => {
  expect(replayed([message(6), message(7), message(8)]).replay.messagesAfter(6n)).toBe(2);
});

test("a malformed removal is rejected", () => {
  expect(() => replayed([entry(6, "{")])).toThrow("a deletion is not valid JSON");
});
