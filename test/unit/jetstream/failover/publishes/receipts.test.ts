// Tests that receipts never report a stored publish as missing, and never name the wrong sequence.

import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { utf8Bytes } from "../../../../../src/base/text.ts";
import { resolveRepeated } from "../../../../../src/jetstream/failover/publish-path.ts";
import { receiptOf } from "../../../../../src/jetstream/failover/publishes/receipt-hashes.ts";
import { ReceiptReports } from "../../../../../src/jetstream/failover/publishes/receipt-reports.ts";
import { maxReceipts, Receipts } from "../../../../../src/jetstream/failover/publishes/receipts.ts";
import { maxReceiptMillis } from "../../../../../src/jetstream/failover/timing.ts";
import { MessageDraft } from "../../../../../src/jetstream/stream/publish/message-draft.ts";

const hashOf = (reply: string): number => receiptOf(utf8Bytes(`xy${reply}z`), 2, reply.length);

test("similar reply subjects have different receipts, unless only a gateway prefix differs", () => {
  const count = 300_000;
  const replies = Array.from({ length: count }, (_, at) => `_INBOX.${at % 500}.${at.toString(36)}`);
  expect(new Set(replies.map(hashOf)).size).toBe(count);
  expect(hashOf("_GR_.abcdef.ghijkl._INBOX.a")).toBe(hashOf("_INBOX.a"));
});

test("a stored publish is found or unknown, and a recent one is always found", async () => {
  const step = fc.record({
    skipped: fc.constantFrom(0, 0, 0, 3, 100, maxReceipts / 2, maxReceipts),
    millis: fc.nat(3000),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 30 }), (steps) => {
      const receipts = new Receipts();
      let [now, last] = [0, 0];
      const stored = steps.map(({ skipped, millis }, at) => {
        now += millis;
        last += 1 + skipped;
        receipts.add(last, at + 1, at + 7);
        receipts.applied(last, now);
        receipts.expire(now);
        return { receipt: at + 1, sequence: last, millis: now };
      });
      receipts.lead(last, true, now);
      for (const { receipt, sequence, millis } of stored) {
        const isRecent = now - millis < maxReceiptMillis && last - sequence < maxReceipts;
        const found = receipts.find(receipt, receipts.lowestSequenceFor(now - millis));
        expect<unknown[]>(isRecent ? [sequence] : [sequence, null]).toContain(found);
        if (found !== null) {
          expect(receipts.senderAt(found)).toBe(receipt + 6);
        }
      }
    }),
    { numRuns: 60, seed: 1 },
  );
});

test.each([
  ["drops the receipts of uncommitted messages", 1, true, [1, 0]],
  ["does not trust receipts that end before its log", 3, true, [null, null]],
  ["does not trust the receipts of another term", 2, false, [null, null]],
])("a new leader %s", (_, lastSequence, areValid, expected) => {
  const receipts = new Receipts();
  receipts.add(1, 11, 1);
  receipts.add(2, 12, 1);
  receipts.lead(lastSequence, areValid, 0);
  receipts.extendTo(5);
  expect([11, 12].map((receipt) => receipts.find(receipt, 1))).toEqual(expected);
});

const reportOf = (values: readonly number[]): Uint8Array =>
  Uint8Array.of(
    ...new Uint8Array(8).fill(0xff),
    0xc2,
    ...new Uint8Array(Float64Array.from(values).buffer),
  );

test("a follower covers only consecutive reports of the latest term", () => {
  const reports = new ReceiptReports();
  const coveredAfter = (...values: number[]): readonly number[] => {
    reports.receive(reportOf(values), false);
    return [reports.receipts.after, reports.receipts.last];
  };
  expect(coveredAfter(2, 0, 2, 11, 12)).toEqual([0, 2]);
  expect(coveredAfter(2, 2, 5, 13)).toEqual([0, 5]);
  expect(coveredAfter(1, 5, 6, 14)).toEqual([0, 5]);
  expect(coveredAfter(2, 6, 7, 15)).toEqual([6, 7]);
  expect(coveredAfter(3, 7, 8, 16)).toEqual([7, 8]);
});

test("no report makes a follower throw or exceed its limit", async () => {
  const values = fc.array(
    fc.oneof(fc.double(), fc.integer({ min: -3, max: 9 }), fc.maxSafeInteger()),
  );
  await fc.assert(
    fc.property(fc.array(values), (all) => {
      const reports = new ReceiptReports();
      for (const one of all) {
        expect(reports.receive(reportOf(one), false)).toBe(true);
        expect(reports.receipts.last - reports.receipts.after).toBeWithin(0, maxReceipts + 1);
      }
    }),
    { seed: 1 },
  );
});

const [sender, bySender, byOther] = [5, -6, -8];

test.each([
  ["its own receipt", [bySender, hashOf("r")], "N/receipt 9 1 0 0", 1],
  ["another server's receipt", [byOther, hashOf("r")], "N/receipt 9 1 0 0", "unsafe"],
  [
    "a receipt from before its server's log",
    [bySender, hashOf("r")],
    "N/receipt 9 1 0 1",
    "unsafe",
  ],
  ["a log that proves nothing", [bySender, hashOf("r")], "N/receipt 9 1 0 Infinity", "unsafe"],
  ["a malformed header", [bySender, hashOf("r")], "N/receipt 9 1 0 x", "unsafe"],
  ["a receipt from a leader of release 1.4", [hashOf("r")], "N/receipt 9 1 0 0", "unsafe"],
  ["a receipt, from an entry server of release 1.4", [bySender, hashOf("r")], "N 9 1 0", "unsafe"],
  ["no receipt, among servers of release 1.4", [hashOf("other")], "N 9 1 0", 0],
] as const)("a successor resolves a repeated publish with %s", (_, reported, header, expected) => {
  const reports = new ReceiptReports();
  reports.receive(reportOf([1, 0, 1, ...reported]), false);
  const draft = new MessageDraft();
  draft.sender = sender;
  draft.setReply(utf8Bytes("r"));
  draft.setHeaders(utf8Bytes(`NATS/1.0\r\nMidge-Repeated: ${header}\r\n\r\n`));
  expect(resolveRepeated(draft, reports.receipts, "N")).toBe(expected);
});
