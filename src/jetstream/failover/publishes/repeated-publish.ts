// Marks a publish that its entry server sends again after the stream's leader has failed, and reads
// that mark on the next leader. The header has that leader's server id, the age in milliseconds,
// the receipt of `lastReply`, `lowestSequence` and `uniqueAfter`. A slash joins the id to a `term`,
// or else to `byReceipt`, so that the releases which would misread the publish drop it.

import { utf8Bytes, utf8Length } from "../../../base/text.ts";
import type { KeptMessage } from "../../../broker/message.ts";
import { headerValue, withHeader } from "../../../protocol/headers.ts";
import { natsHeader, natsHeaderNames } from "../../stream/publish/nats-headers.ts";
import { receiptOf } from "./receipt-hashes.ts";

export const repeatedHeaderName: string = natsHeaderNames[natsHeader.repeated] ?? "";
/**
 * Takes the place of the term for a publish that is recognised by its receipt.
 */
const byReceipt = "receipt";

export interface Repetition {
  /** The failed leader may get the publish too, and must not respond. */
  readonly leader?: string;
  /** The reply subject of the last publish that is repeated with this one. */
  readonly lastReply?: string;
  /** The lowest sequence that the publish can have. Without it, the age tells. */
  readonly lowestSequence?: number;
  /**
   * No other publish of this server with the same reply subject has a sequence above this one.
   * Without it, that is not known.
   */
  readonly uniqueAfter?: number;
  /**
   * For a publish without a unique reply subject: the leader of this term gave it exactly
   * `lowestSequence`.
   */
  readonly term?: number;
}

export type UncommittedPublish = Pick<KeptMessage, "subject" | "reply" | "headers" | "body"> &
  Repetition;

/**
 * A publish is repeated only once. The other messages of an atomic batch are lost, because they
 * have no reply subject.
 */
export function isRepeatable(headers: Uint8Array): boolean {
  return [repeatedHeaderName, "Nats-Batch-Id"].every((name) => headerValue(headers, name) === null);
}

export function repeatedPublish(publish: KeptMessage & Repetition, ageMillis: number): KeptMessage {
  const {
    leader,
    lastReply = "",
    lowestSequence = 0,
    uniqueAfter = Number.POSITIVE_INFINITY,
    term,
  } = publish;
  const last = receiptOf(utf8Bytes(lastReply), 0, utf8Length(lastReply));
  const target = `${leader}/${term ?? byReceipt}`;
  const value = `${target} ${Math.ceil(ageMillis)} ${last} ${lowestSequence} ${uniqueAfter}`;
  return { ...publish, headers: withHeader(publish.headers, repeatedHeaderName, value) };
}

/** The header's fields, which `Repetition` explains. */
export interface RepeatedHeader {
  readonly leader: string;
  /** Null if the publish is identified by its receipt. */
  readonly term: number | null;
  readonly ageMillis: number;
  readonly lastReceipt: number;
  /** 0 if the entry server does not know it. */
  readonly lowestSequence: number;
  readonly uniqueAfter: number;
}

/** A number that is malformed becomes NaN. */
export function parseRepeatedHeader(value: string): RepeatedHeader {
  const [target = "", ...numbers] = value.split(" ", 5);
  const [leader = "", termText = byReceipt] = target.split("/", 2);
  const [
    ageMillis = 0,
    lastReceipt = 0,
    lowestSequence = 0,
    uniqueAfter = Number.POSITIVE_INFINITY,
  ] = numbers.map(Number);
  const term = termText === byReceipt ? null : Number(termText);
  return { leader, term, ageMillis, lastReceipt, lowestSequence, uniqueAfter };
}
