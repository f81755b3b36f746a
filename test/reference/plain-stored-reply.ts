// Builds the response to a direct get as an ordinary outgoing message.

import { OutgoingMessage } from "../../src/base/outgoing-message.ts";
import type { ReplyTo, StoredParts } from "../../src/base/stored-reply.ts";
import { goTime } from "../../src/formats/go-time.ts";
import { labelField } from "../../src/wasm/field-guard.ts";
import { bytesOf, textOf } from "./plain-bytes.ts";

export function storedReplyOf(
  to: ReplyTo,
  lines: Uint8Array,
  message: StoredParts,
): OutgoingMessage {
  const { bytes, subjectStart, subjectLength, bodyStart, bodyLength } = message;
  const subject = textOf(bytes.subarray(subjectStart, subjectStart + subjectLength));
  const time = goTime(BigInt(message.timeMicros) * 1000n + BigInt(message.restNanos));
  const { batchProgress: batch } = to;
  const progress = batch
    ? `Nats-Num-Pending: ${batch.pending}\r\nNats-Last-Sequence: ${batch.lastSequence}\r\n`
    : "";
  const headers = bytesOf(
    `${textOf(lines)}Nats-Subject: ${labelField(subject)}\r\nNats-Sequence: ${message.sequence}\r\nNats-Time-Stamp: ${time}\r\n${progress}\r\n`,
  );
  return Object.assign(new OutgoingMessage(), {
    toBytes: to.bytes.slice(to.replyStart, to.replyStart + to.replyLength),
    toLength: to.replyLength,
    headerBytes: headers,
    headerLength: headers.length,
    bodyBytes: bytes.slice(bodyStart, bodyStart + bodyLength),
    bodyLength,
  });
}
