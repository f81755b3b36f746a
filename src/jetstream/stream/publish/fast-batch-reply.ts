// Parses the reply subject of a fast batch publish:
// <prefix>.<id>.<flow>.<ok|fail>.<sequence>.<operation>.$FI

const suffix = ".$FI";
const suffixBytes: readonly number[] = [0x2e, 0x24, 0x46, 0x49];
const operations = ["start", "append", "commit", "endOfBatch", "ping"] as const;
const defaultFlow = 10;
const maxFlow = 0xffff;
const digitsOnly = /^\d+$/;

export type FastOperation = (typeof operations)[number];

export interface FastBatchPublish {
  readonly id: string;
  /** The publisher wants a flow acknowledgement after at most this many messages. */
  readonly flow: number;
  readonly allowsGaps: boolean;
  /** The sequence within the batch, starting at 1. */
  readonly sequence: number;
  readonly operation: FastOperation;
}

export function isFastBatchReply(reply: string): boolean {
  return reply.length > suffix.length && reply.endsWith(suffix);
}

/** Like `isFastBatchReply`, for a subject in a byte range. */
export function isFastBatchReplyAt(bytes: Uint8Array, start: number, length: number): boolean {
  const suffixStart = start + length - suffixBytes.length;
  let isSame = length > suffixBytes.length;
  for (let at = 0; isSame && at < suffixBytes.length; at++) {
    isSame = bytes[suffixStart + at] === suffixBytes[at];
  }
  return isSame;
}

/** Parses a subject that ends in ".$FI". Returns null if the rest is malformed. */
export function parseFastBatchReply(reply: string): FastBatchPublish | null {
  const tokens = reply.slice(0, -suffix.length).split(".");
  const [id, flow, gaps, sequenceText = "", operationText = ""] = tokens.slice(-5);
  const operation = digitsOnly.test(operationText) ? operations[Number(operationText)] : undefined;
  const sequence = digitsOnly.test(sequenceText) ? Number(sequenceText) : 0;
  // The prefix has at least one token.
  if (tokens.length < 6 || id === undefined || operation === undefined) {
    return null;
  }
  if (!fits(operation, sequence) || (gaps !== "ok" && gaps !== "fail")) {
    return null;
  }
  return { id, flow: flowOf(flow ?? ""), allowsGaps: gaps === "ok", sequence, operation };
}

function fits(operation: FastOperation, sequence: number): boolean {
  if (sequence < 1 || !Number.isSafeInteger(sequence)) {
    return false;
  }
  switch (operation) {
    case "start":
      return sequence === 1;
    case "append":
    case "endOfBatch":
      return sequence > 1;
    default:
      return true;
  }
}

function flowOf(text: string): number {
  const flow = digitsOnly.test(text) ? Number(text) : 0;
  return flow === 0 ? defaultFlow : Math.min(flow, maxFlow);
}
