// Marks a publish that its entry server sends again after the stream's leader has failed, and decides whether the next leader stores it.
// The header has three numbers: the publish's age in milliseconds, the receipt of the last publish that is repeated with it, and the lowest
// sequence that it can have, or 0 if only the age tells that.

import { byteTextBytes } from "../../../base/byte-text.ts";
import type { KeptMessage } from "../../../broker/message.ts";
import { headerValue, withOnlyHeader, withoutHeader } from "../../../protocol/headers.ts";
import type { MessageDraft } from "./message-draft.ts";
import { natsHeader, natsHeaderNames } from "./nats-headers.ts";
import { type Receipts, receiptOf } from "./receipts.ts";

const headerName: string = natsHeaderNames[natsHeader.repeated] ?? "";

export type UncommittedPublish = Pick<KeptMessage, "subject" | "reply" | "headers" | "body">;

export function withLowestSequence(headers: Uint8Array, sequence: number): Uint8Array {
  return withOnlyHeader(headers, headerName, `0 0 ${sequence}`);
}

function numbersIn(value: string): readonly number[] {
  return value.split(" ", 3).map(Number);
}

/** If the publish was repeated before, the ages add up. */
export function repeatedPublish(
  publish: KeptMessage,
  ageMillis: number,
  lastReply: string,
): KeptMessage {
  const [earlierMillis = 0, , lowest = 0] = numbersIn(
    headerValue(publish.headers, headerName) ?? "",
  );
  const last = receiptOf(byteTextBytes(lastReply), 0, lastReply.length);
  const value = `${earlierMillis + Math.ceil(ageMillis)} ${last} ${lowest}`;
  return { ...publish, headers: withOnlyHeader(publish.headers, headerName, value) };
}

/**
 * Removes the header. Returns the sequence at which the publish is stored, or 0 if it may be stored now. Returns null if the receipts
 * do not tell, or if a later publish has overtaken it.
 */
export function resolveRepeated(draft: MessageDraft, receipts: Receipts | null): number | null {
  const [ageMillis = 0, last = 0, given = 0] = numbersIn(draft.headers.text(natsHeader.repeated));
  const lowest = given || (receipts?.lowestSequenceFor(ageMillis) ?? 1);
  draft.setHeaders(withoutHeader(draft.headerBlock, headerName));
  const own = receiptOf(draft.replyBytes, draft.replyStart, draft.replyLength);
  const sequence = receipts?.find(own, lowest) ?? null;
  return sequence === 0 && receipts?.find(last, lowest) !== 0 ? null : sequence;
}
