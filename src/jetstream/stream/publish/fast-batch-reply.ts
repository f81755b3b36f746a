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

/** The part of the reply subject that all messages of a batch share. */
type BatchSettings = Pick<FastBatchPublish, "id" | "flow" | "allowsGaps">;

const lastParsed: { text: string; settings: BatchSettings | null } = { text: "", settings: null };

/** Parses a subject that ends in ".$FI". Returns null if the rest is malformed. */
export function parseFastBatchReply(reply: string): FastBatchPublish | null {
  const end = reply.length - suffix.length;
  const operationDot = reply.lastIndexOf(".", end - 1);
  const sequenceDot = reply.lastIndexOf(".", operationDot - 1);
  const text = reply.slice(0, Math.max(0, sequenceDot));
  if (text !== lastParsed.text) {
    lastParsed.settings = settingsOf(text);
    lastParsed.text = text;
  }
  const { settings } = lastParsed;
  const operation = operations[numberOf(reply.slice(operationDot + 1, end))];
  const sequence = numberOf(reply.slice(sequenceDot + 1, operationDot));
  if (settings === null || operation === undefined || !fits(operation, sequence)) {
    return null;
  }
  const { id, flow, allowsGaps } = settings;
  return { id, flow, allowsGaps, sequence, operation };
}

function settingsOf(text: string): BatchSettings | null {
  const tokens = text.split(".");
  const [id, flow = "", gaps] = tokens.slice(-3);
  // The prefix has at least one token.
  return tokens.length < 4 || id === undefined || (gaps !== "ok" && gaps !== "fail")
    ? null
    : { id, flow: flowOf(flow), allowsGaps: gaps === "ok" };
}

/** Returns -1 unless the text has only digits. */
function numberOf(text: string): number {
  return digitsOnly.test(text) ? Number(text) : -1;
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
  const flow = numberOf(text);
  return flow <= 0 ? defaultFlow : Math.min(flow, maxFlow);
}
