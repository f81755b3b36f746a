import { expect, test } from "bun:test";
import { concatBytes } from "../../../../../src/base/bytes.ts";
import { readEntry } from "../../../../../src/jetstream/replica/log/entry-reader.ts";
import { EntryWriter } from "../../../../../src/jetstream/replica/log/entry-writer.ts";
import { MessageDraft } from "../../../../../src/jetstream/stream/publish/message-draft.ts";
import type { StreamEntry } from "../../../../../src/jetstream/stream/stream-entry.ts";
import { headerBlock } from "../../../../../src/protocol/headers.ts";
import { plainConfig } from "../../stream/stream-rig.ts";

function bytesOf(entry: StreamEntry): Uint8Array {
  return new EntryWriter(1_700_000_000_000_000_000n).write(entry).slice();
}

function draft(sequence: number): MessageDraft {
  const made = new MessageDraft();
  made.sequence = sequence;
  made.timeMicros = 1_795_390_341_000_123;
  made.restNanos = 7;
  made.subject = "s.gr\u00c3\u00bc\u00c3\u009fe";
  made.expiresMicros = 2 ** 53 - 1;
  made.rollup = "sub";
  made.purgesSchedule = "s.schedule";
  made.tags = 1;
  made.setHeaders(headerBlock([["Nats-Msg-Id", "one"]]));
  made.setBody(new Uint8Array([0, 255, 13, 10]));
  return made;
}

const entries: readonly StreamEntry[] = [
  { kind: "skip", next: 2 ** 53 - 2 },
  { kind: "remove", sequence: 5, erases: true, isAcknowledged: false },
  { kind: "remove", sequence: 6, erases: false, isAcknowledged: true },
  { kind: "purge", filter: "s.*", below: 9, isFew: true, isEviction: true },
  { kind: "clear", filter: "", from: 3, below: 1000 },
  { kind: "purged", filter: "s.>" },
  { kind: "configure", config: { ...plainConfig, firstSequence: 7, maxMessages: 10 } },
];

test.each(entries.map((entry) => [entry.kind, entry] as const))(
  "an entry of kind %s round-trips",
  (_, entry) => {
    expect(readEntry(bytesOf(entry))).toEqual(entry);
  },
);

test("a message entry keeps every byte and the leader's decisions about it", () => {
  const read = readEntry(bytesOf(draft(8)));
  if (read?.kind !== "append") {
    throw new Error("no message was read");
  }
  const { headerBlock: headers, body, subject, id, ...rest } = read;
  expect([...headers]).toEqual([...draft(8).headerBlock]);
  expect([...body]).toEqual([0, 255, 13, 10]);
  expect({ ...rest, subject, messageId: id.text }).toMatchObject({
    sequence: 8,
    timeMicros: 1_795_390_341_000_123,
    restNanos: 7,
    subject: "s.gr\u00c3\u00bc\u00c3\u009fe",
    expiresMicros: 2 ** 53 - 1,
    rollup: "sub",
    purgesSchedule: "s.schedule",
    messageId: "one",
  });
});

test("a batch is one entry", () => {
  const read = readEntry(bytesOf({ kind: "batch", drafts: [draft(1), draft(2)] }));
  expect(read?.kind === "batch" && read.drafts.map(({ sequence }) => sequence)).toEqual([1, 2]);
});

test("a run of messages keeps bodies of any length, and truncation is reported", () => {
  const lengths = [0, 1, 127, 128, 300, 16_383, 16_384, 70_000];
  const bodies = lengths.map((length, at) => new Uint8Array(length).fill(at + 1));
  const starts = lengths.map((_, at) => lengths.slice(0, at).reduce((sum, one) => sum + one, 0));
  const run = new MessageDraft();
  run.begin(concatBytes([new TextEncoder().encode("s.as.b"), ...bodies]));
  for (const [at, length] of lengths.entries()) {
    run.add(at < 3 ? 0 : 3, 3, 0, 0, 6 + (starts[at] ?? 0), length, 0, 0);
  }
  run.sequence = 41;
  run.timeMicros = 1_795_390_341_000_123;
  const bytes = bytesOf(run);
  const read = readEntry(bytes);
  if (read?.kind !== "append") {
    throw new Error("no run was read");
  }
  const found: [string, number, Uint8Array][] = [];
  const contents: number[] = [];
  for (const group = read.groups(); group.next();) {
    contents.push(group.contentBytes);
    for (let index = 0; index < group.count; index++) {
      const { sequence, bodyBytes, bodyStart, bodyLength } = group.select(index);
      found.push([
        group.subject.text,
        sequence,
        bodyBytes.slice(bodyStart, bodyStart + bodyLength),
      ]);
    }
  }
  expect(found).toEqual(bodies.map((body, at) => [at < 3 ? "s.a" : "s.b", 41 + at, body]));
  expect(contents).toEqual([3 * 3 + 128, 5 * 3 + 103_195]);
  for (let length = 0; length < bytes.length; length += length < 700 ? 1 : 9973) {
    expect(readEntry(bytes.subarray(0, length))).toBeNull();
  }
});

test("invalid bytes and entries of a later version are reported without throwing", () => {
  const whole = bytesOf({ kind: "batch", drafts: [draft(1), draft(2)] });
  for (let length = 0; length < whole.length; length++) {
    expect(readEntry(whole.subarray(0, length))).toBeNull();
  }
  expect(readEntry(whole.with(0, 2))).toBeNull();
  expect(readEntry(whole.with(1, 99))).toBeNull();
  expect(readEntry(new Uint8Array([...whole, 0]))).toBeNull();
});
