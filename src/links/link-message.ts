// A message of a link that the fabric handed up, as it is published again.

import { byteTextAt } from "../base/byte-text.ts";
import type { AccountIndex, PendingOp, SlotIndex } from "../wasm/fabric.ts";
import type { LinkMessage } from "../wasm/links.ts";

export interface NamedOrigin {
  /** "" when the link belongs to one account. */
  readonly account: string;
  /** Whose leaf node it first came from, or "". */
  readonly cluster: string;
}

const whitespace = /[ \t]+/;

/** What stands before the subject. Byte text. */
export function originOf(op: PendingOp, namesAccount: boolean): NamedOrigin {
  const words = wordsAt(op, op.sidStart, op.sidLength);
  const account = namesAccount ? (words.pop() ?? "") : "";
  return { account, cluster: words[0] ?? "" };
}

/** It keeps nothing of the op's bytes. */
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
