// Extracts a link message that the fabric passed to TypeScript, so that it can be published again.

import { byteTextAt } from "../base/byte-text.ts";
import type { AccountIndex, LinkMessage, PendingOp, SlotIndex } from "../wasm/fabric.ts";

export interface NamedOrigin {
  /** "" when the link belongs to one account. */
  readonly account: string;
  /** The cluster of the leaf node where the message originated, or "". */
  readonly cluster: string;
}

const whitespace = /[ \t]+/;

/** Parses the fields that precede the subject, as byte text. */
export function originOf(op: PendingOp, namesAccount: boolean): NamedOrigin {
  const words = wordsAt(op, op.sidStart, op.sidLength);
  const account = namesAccount ? (words.pop() ?? "") : "";
  return { account, cluster: words[0] ?? "" };
}

/** Copies all fields, so the result does not refer to the bytes of `op`. */
export function messageOf(
  op: PendingOp,
  link: SlotIndex,
  account: AccountIndex,
  cluster: string,
): LinkMessage {
  const bodyStart = op.headerStart + op.headerLength;
  return {
    link,
    account,
    cluster,
    subject: byteTextAt(op.bytes, op.subjectStart, op.subjectLength),
    reply: byteTextAt(op.bytes, op.replyStart, op.replyLength),
    queues: wordsAt(op, op.queueStart, op.queueLength),
    headers: op.bytes.slice(op.headerStart, bodyStart),
    body: op.bytes.slice(bodyStart, op.headerStart + op.bodyLength),
  };
}

function wordsAt({ bytes }: PendingOp, start: number, length: number): string[] {
  return byteTextAt(bytes, start, length)
    .split(whitespace)
    .filter((word) => word !== "");
}
