// The part of failover that runs in a leader's publish path. It records a receipt for each stored
// publish, and uses the receipts of a failed leader to decide whether a repeated publish is stored
// already (docs/internals/repeated-publishes.md).

import type { ReplyRows } from "../../base/answers.ts";
import type { PassingMessage } from "../../broker/message.ts";
import { withoutHeader } from "../../protocol/headers.ts";
import type { AccountClient } from "../client/account-client.ts";
import { type MessageDraft, unknownSender } from "../stream/publish/message-draft.ts";
import { natsHeader } from "../stream/publish/nats-headers.ts";
import { receiptOf, senderOf } from "./publishes/receipt-hashes.ts";
import type { Receipts } from "./publishes/receipts.ts";
import {
  parseRepeatedHeader,
  type RepeatedHeader,
  repeatedHeaderName,
} from "./publishes/repeated-publish.ts";

export type { Receipts } from "./publishes/receipts.ts";

/** The result of `resolveRepeated` for a publish that may be stored now. */
const notStored = 0;

/**
 * Notes in the draft where a run has entered the cluster, and reports a run that its entry server
 * could not repeat.
 */
export function identifySender(
  receipts: Receipts,
  client: Pick<AccountClient, "sourceOf" | "routePeerOf" | "serverId">,
  first: PassingMessage,
  draft: MessageDraft,
): void {
  const source = client.sourceOf?.(first) ?? "local";
  if (source !== "import") {
    draft.sender = senderOf(client.routePeerOf?.(first) ?? client.serverId);
  }
  draft.hasEnteredHere = source === "local" || source === "leafnode";
  if ((source !== "local" && source !== "route") || draft.replyLength === 0) {
    receipts.onUnrepeatable();
  }
}

/**
 * Call this when a run has its sequences. `rows` has the reply subjects from `firstRow` on; a run
 * of one can do without.
 */
export function recordReceipts(
  receipts: Receipts,
  draft: MessageDraft,
  rows: ReplyRows | null,
  firstRow: number,
): void {
  if (rows === null) {
    const receipt = receiptOf(draft.replyBytes, draft.replyStart, draft.replyLength);
    receipts.add(draft.sequence, receipt, draft.sender);
  } else {
    receipts.addRows(draft.sequence, rows, firstRow, draft.total, draft.sender);
  }
  if (draft.hasEnteredHere) {
    receipts.addOwn(draft.sequence, draft.total);
  }
}

/**
 * Removes the header of a repeated publish. Returns the sequence at which the publish is stored, or
 * 0 if it may be stored now. It is "unsafe" if the receipts do not tell, if the matching one may
 * belong to another publish, or if a later publish has overtaken it. It is "dropped" if the
 * response is up to another server.
 */
export function resolveRepeated(
  draft: MessageDraft,
  receipts: Receipts | null,
  serverId: string,
): number | "unsafe" | "dropped" {
  const header = parseRepeatedHeader(draft.headers.text(natsHeader.repeated));
  if (header.leader !== serverId) {
    return "dropped";
  }
  if (receipts === null) {
    return "unsafe";
  }
  draft.setHeaders(withoutHeader(draft.headerBlock, repeatedHeaderName));
  if (header.term === null) {
    return resolveByReceipt(draft, receipts, header);
  }
  const { predecessor } = receipts;
  const isMissing =
    header.term === predecessor.term && header.lowestSequence > predecessor.lastSequence;
  // The former leader acknowledges a stored one. Two PubAcks on a shared reply subject would count
  // for two publishes.
  return isMissing ? notStored : "dropped";
}

function resolveByReceipt(
  draft: MessageDraft,
  receipts: Receipts,
  header: RepeatedHeader,
): number | "unsafe" {
  const lowest = header.lowestSequence || receipts.lowestSequenceFor(header.ageMillis);
  const receipt = receiptOf(draft.replyBytes, draft.replyStart, draft.replyLength);
  const sequence = receipts.find(receipt, lowest);
  if (sequence === null) {
    return "unsafe";
  }
  if (sequence === notStored) {
    const isOvertaken = receipts.find(header.lastReceipt, lowest) !== notStored;
    return isOvertaken ? "unsafe" : notStored;
  }
  // Another sender does not prove that it is another publish, because a gateway may have taken the
  // original to another server.
  const hasSameSender =
    draft.sender !== unknownSender && receipts.senderAt(sequence) === draft.sender;
  return hasSameSender && sequence > header.uniqueAfter ? sequence : "unsafe";
}
