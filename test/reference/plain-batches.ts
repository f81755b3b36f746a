// Delivers a consumer's batch one message at a time, and parses acknowledgements with a regular
// expression.

import {
  type DeliveryBatch,
  maxBatchMessages,
  recordLayout,
  SequenceRanges,
} from "../../src/base/delivery-batch.ts";
import { OutgoingMessage } from "../../src/base/outgoing-message.ts";
import { bytesOf, textOf } from "./plain-bytes.ts";

const maxBatchFrames = 4096;

interface PlainRecord {
  readonly sequence: number;
  readonly nanos: bigint;
  readonly subject: Uint8Array;
  readonly headers: Uint8Array;
  readonly body: Uint8Array;
}

/** Cuts a record's content into its subject, headers and body. */
function partsOf(
  content: Uint8Array,
  subjectLength: number,
  headerLength: number,
): Pick<PlainRecord, "subject" | "headers" | "body"> {
  return {
    subject: content.subarray(0, subjectLength),
    headers: content.subarray(subjectLength, subjectLength + headerLength),
    body: content.subarray(subjectLength + headerLength),
  };
}

function* fileRecords(bytes: Uint8Array, view: DataView): Iterable<PlainRecord> {
  for (let at = 0; at + 44 <= bytes.length; at += view.getUint32(at, true)) {
    const end = at + view.getUint32(at, true);
    if (end <= bytes.length && bytes[at + 4] === 1) {
      const content = bytes.subarray(at + 44, end - 8);
      yield {
        sequence: Number(view.getBigUint64(at + 8, true)),
        nanos: view.getBigUint64(at + 16, true) * 1000n + BigInt(view.getUint16(at + 6, true)),
        ...partsOf(content, view.getUint16(at + 36, true), view.getUint32(at + 32, true)),
      };
    }
  }
}

function* memoryRecords(bytes: Uint8Array, view: DataView, first: number): Iterable<PlainRecord> {
  for (let at = 0, sequence = first; at + 24 <= bytes.length; sequence++) {
    const time = view.getBigUint64(at + 8, true);
    const subjectLength = view.getUint16(at + 20, true);
    const headerLength = view.getUint16(at + 22, true);
    const start = at + (time >= 2n ** 63n ? 32 : 24);
    const end = start + subjectLength + headerLength + view.getUint32(at + 16, true);
    at = Math.ceil(end / 4) * 4;
    if (at <= bytes.length) {
      const nanos = (time % 2n ** 53n) * 1000n + ((time / 2n ** 53n) % 1024n);
      yield {
        sequence,
        nanos,
        ...partsOf(bytes.subarray(start, end), subjectLength, headerLength),
      };
    }
  }
}

/**
 * As in a store's filter, `*` needs a token that is not empty, and `>` needs at least one more
 * byte.
 */
function matches(pattern: string, subject: string): boolean {
  const wanted = pattern.split(".");
  const tokens = subject.split(".");
  const hasTail = wanted.at(-1) === ">";
  const fixed = hasTail ? wanted.slice(0, -1) : wanted;
  const rest = tokens.slice(fixed.length);
  return (
    (hasTail ? rest.join(".") !== "" : rest.length === 0) &&
    fixed.every((token, at) => (token === "*" ? (tokens[at] ?? "") !== "" : token === tokens[at]))
  );
}

/** The batch's records with consecutive sequences that match its filter. */
function* wantedRecords(batch: DeliveryBatch): Iterable<PlainRecord> {
  const bytes = batch.bytes.slice(batch.start, batch.end);
  const view = new DataView(bytes.buffer);
  const { firstSequence, sequenceCount } = batch;
  const patterns = textOf(batch.filter).split(" ");
  const records =
    batch.layout === recordLayout.file
      ? fileRecords(bytes, view)
      : memoryRecords(bytes, view, firstSequence);
  let expected = firstSequence;
  for (const record of records) {
    if (record.sequence !== expected++ || record.sequence >= firstSequence + sequenceCount) {
      return;
    }
    if (
      batch.filter.length === 0 ||
      patterns.some((pattern) => matches(pattern, textOf(record.subject)))
    ) {
      yield record;
    }
  }
}

function outgoingOf(record: PlainRecord, to: Uint8Array, reply: string): OutgoingMessage {
  return Object.assign(new OutgoingMessage(), {
    toBytes: to,
    toLength: to.length,
    subjectBytes: record.subject,
    subjectLength: record.subject.length,
    replyBytes: bytesOf(reply),
    replyLength: reply.length,
    headerBytes: record.headers,
    headerLength: record.headers.length,
    bodyBytes: record.body,
    bodyLength: record.body.length,
  });
}

/** `deliver` returns the number of receivers. */
export function deliverBatchPlainly(
  batch: DeliveryBatch,
  deliver: (message: OutgoingMessage) => number,
  isStalled: () => boolean,
): number {
  const sent: number[] = [];
  let frames = 0;
  batch.usedBytes.fill(0);
  for (const record of wantedRecords(batch)) {
    const { sequence, nanos, subject, headers, body } = record;
    const target = sent.length % batch.targetCount;
    const pending = Math.max(0, batch.pending - sent.length - 1);
    const numbers = [1, sequence, batch.consumerSequence + sent.length, nanos, pending];
    const reply = textOf(batch.ackPrefix) + numbers.join(".");
    const size = subject.length + reply.length + headers.length + body.length + batch.extraBytes;
    const used = (batch.usedBytes[target] ?? 0) + size;
    const fits = sent.length < batch.maxMessages && used < (batch.allowances[target] ?? 0);
    const to = batch.targets[target] ?? bytesOf("");
    const receivers = fits ? deliver(outgoingOf(record, to, reply)) : 0;
    if (receivers === 0) {
      break;
    }
    batch.usedBytes[target] = used;
    sent.push(sequence);
    frames += receivers;
    if (isStalled() || frames >= maxBatchFrames) {
      break;
    }
  }
  batch.sent = rangesOf(sent);
  return sent.length;
}

export interface PossibleAck {
  readonly subscription: number;
  readonly subject: string;
  readonly reply: string;
  readonly body: string;
}

/** Returns the stream sequences of the leading rows that `HandoffRows.readAcks` accepts. */
export function plainAcks(
  rows: readonly PossibleAck[],
  prefixLength: number,
  below: number,
): number[] {
  const sequences: number[] = [];
  for (const { subscription, subject, reply, body } of rows.slice(0, maxBatchMessages)) {
    const tokens = /^\d{1,15}\.(\d{1,15})\.\d{1,15}\./.exec(subject.slice(prefixLength));
    const sequence = Number(tokens?.[1] ?? 0);
    const isPlain = reply === "" && (body === "" || body === "+ACK");
    if (subscription !== rows[0]?.subscription || !isPlain || sequence === 0 || sequence >= below) {
      break;
    }
    sequences.push(sequence);
  }
  return sequences;
}

export function rangesOf(sequences: readonly number[]): SequenceRanges {
  const pairs: [number, number][] = [];
  for (const sequence of sequences) {
    const last = pairs.at(-1);
    if (last !== undefined && last[0] + last[1] === sequence) {
      last[1]++;
    } else {
      pairs.push([sequence, 1]);
    }
  }
  const ranges = new SequenceRanges(Float64Array.from(pairs.flat()));
  ranges.count = pairs.length;
  return ranges;
}
