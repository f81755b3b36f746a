// Computes the size that a message contributes to a stream's byte count and limits. It matches nats-server, so that limits and
// reports mean the same, and is not the message's actual size on disk or in memory.

import type { MessageRun } from "./message-store.ts";

/** The overhead of a nats-server file record: length, sequence, time, subject length and checksum. */
const fileRecordBytes = 30;
const fileHeaderLengthBytes = 4;
/** The overhead of a message in memory storage: sequence and time. */
const memoryRecordBytes = 16;

export type CostKind = "file" | "memory";

/** All lengths are in bytes. */
export function messageCost(
  kind: CostKind,
  subjectLength: number,
  headerLength: number,
  bodyLength: number,
): number {
  const content = subjectLength + headerLength + bodyLength;
  if (kind === "memory") {
    return memoryRecordBytes + content;
  }
  return fileRecordBytes + (headerLength > 0 ? fileHeaderLengthBytes : 0) + content;
}

/** The total cost of the messages in a run. */
export function runCost(
  kind: CostKind,
  run: Pick<MessageRun, "count" | "hasHeaders" | "contentBytes">,
): number {
  const minHeaders = run.hasHeaders ? 1 : 0;
  return (messageCost(kind, 0, minHeaders, 0) - minHeaders) * run.count + run.contentBytes;
}
