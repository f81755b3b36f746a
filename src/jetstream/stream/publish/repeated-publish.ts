// Marks a publish that its entry server sends again after the stream's leader has failed, and decides whether the next leader stores it.
// The header has that leader's server id, the age in milliseconds, the receipt of `lastReply`, and `lowestSequence`. A `term` is
// joined to the id with a slash, so that releases before 1.4.3 drop the publish.

import { byteTextBytes } from "../../../base/byte-text.ts";
import type { KeptMessage } from "../../../broker/message.ts";
import { headerValue, withHeader, withoutHeader } from "../../../protocol/headers.ts";
import type { MessageDraft } from "./message-draft.ts";
import { natsHeader, natsHeaderNames } from "./nats-headers.ts";
import { type Receipts, receiptOf } from "./receipts.ts";

const headerName: string = natsHeaderNames[natsHeader.repeated] ?? "";

export interface Repetition {
  /** The failed leader may get the publish too, and must not respond. */
  readonly leader?: string;
  /** The reply subject of the last publish that is repeated with this one. */
  readonly lastReply?: string;
  /** The lowest sequence that the publish can have. Without it, the age tells. */
  readonly lowestSequence?: number;
  /** For a publish without a unique reply subject: the leader of this term gave it exactly `lowestSequence`. */
  readonly term?: number;
}

export type UncommittedPublish = Pick<KeptMessage, "subject" | "reply" | "headers" | "body"> &
  Repetition;

/** A publish is repeated only once. The other messages of an atomic batch are lost, because they have no reply subject. */
export function isRepeatable(headers: Uint8Array): boolean {
  return [headerName, "Nats-Batch-Id"].every((name) => headerValue(headers, name) === null);
}

export function repeatedPublish(publish: KeptMessage & Repetition, ageMillis: number): KeptMessage {
  const { leader, lastReply = "", lowestSequence = 0, term } = publish;
  const last = receiptOf(byteTextBytes(lastReply), 0, lastReply.length);
  const target = term === undefined ? leader : `${leader}/${term}`;
  const value = `${target} ${Math.ceil(ageMillis)} ${last} ${lowestSequence}`;
  return { ...publish, headers: withHeader(publish.headers, headerName, value) };
}

/**
 * Removes the header. Returns the sequence at which the publish is stored, or 0 if it may be stored now. It is "unsafe" if the receipts
 * do not tell, or if a later publish has overtaken it.
 */
export function resolveRepeated(
  draft: MessageDraft,
  receipts: Receipts | null,
  serverId: string,
): number | "unsafe" | "dropped" {
  const [target = "", ...numbers] = draft.headers.text(natsHeader.repeated).split(" ", 4);
  const [leader, term] = target.split("/", 2);
  if (receipts === null || leader !== serverId) {
    return leader === serverId ? "unsafe" : "dropped";
  }
  const [ageMillis = 0, last = 0, given = 0] = numbers.map(Number);
  draft.setHeaders(withoutHeader(draft.headerBlock, headerName));
  if (term !== undefined) {
    const { predecessor } = receipts;
    // The former leader acknowledges a stored one. Two PubAcks on a shared reply subject would count for two publishes.
    return Number(term) === predecessor.term && given > predecessor.lastSequence ? 0 : "dropped";
  }
  const lowest = given || receipts.lowestSequenceFor(ageMillis);
  const sequence = receipts.find(
    receiptOf(draft.replyBytes, draft.replyStart, draft.replyLength),
    lowest,
  );
  return sequence === null || (sequence === 0 && receipts.find(last, lowest) !== 0)
    ? "unsafe"
    : sequence;
}
