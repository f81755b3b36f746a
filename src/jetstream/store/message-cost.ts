// Computes the size that a message contributes to a stream's byte count and limits. It matches
// nats-server, so that limits and reports mean the same, and is not the message's actual size on
// disk or in memory.

/**
 * The overhead of a nats-server file record: length, sequence, time, subject length and checksum.
 */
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

/**
 * The total cost of `count` messages whose subjects, headers and bodies have `contentBytes`
 * together.
 */
export function runCost(
  kind: CostKind,
  hasHeaders: boolean,
  count: number,
  contentBytes: number,
): number {
  const minHeaders = hasHeaders ? 1 : 0;
  return (messageCost(kind, 0, minHeaders, 0) - minHeaders) * count + contentBytes;
}
