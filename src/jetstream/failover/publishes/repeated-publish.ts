// Marks a publish that its entry server sends again after the stream's leader has failed, and decides whether the next leader stores it.
// The header has that leader's server id, the age in milliseconds, the receipt of `lastReply`, `lowestSequence` and `uniqueAfter`. A slash
// joins the id to a `term`, or else to `byReceipt`, so that the releases which would misread the publish drop it.

import { byteTextBytes } from "../../../base/byte-text.ts";
import type { KeptMessage } from "../../../broker/message.ts";
import { headerValue, withHeader, withoutHeader } from "../../../protocol/headers.ts";
import type { MessageDraft } from "../../stream/publish/message-draft.ts";
import { natsHeader, natsHeaderNames } from "../../stream/publish/nats-headers.ts";
import { type Receipts, receiptOf, unknownSender } from "./receipts.ts";

const headerName: string = natsHeaderNames[natsHeader.repeated] ?? "";
/** Release 1.4 would acknowledge the publish if any other had the same reply subject. It takes this for a term that is not its predecessor's. */
const byReceipt = "receipt";

export interface Repetition {
  /** The failed leader may get the publish too, and must not respond. */
  readonly leader?: string;
  /** The reply subject of the last publish that is repeated with this one. */
  readonly lastReply?: string;
  /** The lowest sequence that the publish can have. Without it, the age tells. */
  readonly lowestSequence?: number;
  /** No other publish of this server with the same reply subject has a sequence above this one. Without it, that is not known. */
  readonly uniqueAfter?: number;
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
  const {
    leader,
    lastReply = "",
    lowestSequence = 0,
    uniqueAfter = Number.POSITIVE_INFINITY,
    term,
  } = publish;
  const last = receiptOf(byteTextBytes(lastReply), 0, lastReply.length);
  const target = `${leader}/${term ?? byReceipt}`;
  const value = `${target} ${Math.ceil(ageMillis)} ${last} ${lowestSequence} ${uniqueAfter}`;
  return { ...publish, headers: withHeader(publish.headers, headerName, value) };
}

/**
 * Removes the header. Returns the sequence at which the publish is stored, or 0 if it may be stored now. It is "unsafe" if the receipts
 * do not tell, if the matching one may belong to another publish, or if a later publish has overtaken it.
 */
export function resolveRepeated(
  draft: MessageDraft,
  receipts: Receipts | null,
  serverId: string,
): number | "unsafe" | "dropped" {
  const [target = "", ...numbers] = draft.headers.text(natsHeader.repeated).split(" ", 5);
  const [leader, term = byReceipt] = target.split("/", 2);
  if (receipts === null || leader !== serverId) {
    return leader === serverId ? "unsafe" : "dropped";
  }
  const [ageMillis = 0, last = 0, given = 0, uniqueAfter = Number.POSITIVE_INFINITY] =
    numbers.map(Number);
  draft.setHeaders(withoutHeader(draft.headerBlock, headerName));
  if (term !== byReceipt) {
    const { predecessor } = receipts;
    // The former leader acknowledges a stored one. Two PubAcks on a shared reply subject would count for two publishes.
    return Number(term) === predecessor.term && given > predecessor.lastSequence ? 0 : "dropped";
  }
  const lowest = given || receipts.lowestSequenceFor(ageMillis);
  const sequence = receipts.find(
    receiptOf(draft.replyBytes, draft.replyStart, draft.replyLength),
    lowest,
  );
  if (sequence === null) {
    return "unsafe";
  }
  if (sequence === 0) {
    return receipts.find(last, lowest) === 0 ? 0 : "unsafe";
  }
  // Another sender does not prove that it is another publish, because a gateway may have taken the original to another server.
  const hasSameSender =
    draft.sender !== unknownSender && receipts.senderAt(sequence) === draft.sender;
  return hasSameSender && sequence > uniqueAfter ? sequence : "unsafe";
}
