// A message that a consumer gave up, as it is stored elsewhere: its body and headers as they were, and where it came from.

import { readableText } from "../../base/byte-text.ts";
import { utf8Text } from "../../base/bytes.ts";
import { Fields, parseJsonObject } from "../../base/decode.ts";
import { goTime } from "../../base/go-time.ts";
import { headerBlock, headerEntries, headerValue, withoutHeaders } from "../../protocol/headers.ts";
import type { MessageView } from "../store/message-view.ts";
import { natsHeaderNames } from "../stream/publish/nats-headers.ts";

export type DeadLetterReason = "max_deliver" | "terminated" | "expired";

export interface DeadLetterOrigin {
  readonly stream: string;
  readonly consumer: string;
  readonly consumerCreatedNanos: bigint;
  readonly reason: DeadLetterReason;
  /** What the client said when it terminated the message; "" is nothing. */
  readonly description: string;
  readonly deliveries: number;
}

const serverPrefix = "Nats-";
const letterPrefix = "Nats-Dead-Letter-";
const roundHeader = `${letterPrefix}Round`;
/** A message that was a dead letter so often goes round: no other one is made of it. */
const maxRounds = 8;
/** They tell a server what to do with a message, and would do it again. */
const actingHeaders: ReadonlySet<string> = new Set(
  natsHeaderNames.filter((name) => name.startsWith(serverPrefix)),
);
const lineEnd = "\r\n";

/** The message's own headers follow those of its origin; the ones a server would act on have another name. */
export function deadLetterHeaders(message: MessageView, origin: DeadLetterOrigin): Uint8Array {
  const { headers: original, sequence } = message;
  const { stream, consumer, consumerCreatedNanos: created, description } = origin;
  const added = headerBlock([
    // The same whenever it is tried again: it is stored once.
    ["Nats-Msg-Id", `${letterIdPrefix(stream, consumer, created)}${sequence}`],
    [`${letterPrefix}Reason`, origin.reason],
    ...(description === "" ? [] : [[`${letterPrefix}Description`, description] as const]),
    [`${letterPrefix}Stream`, readableText(stream)],
    [`${letterPrefix}Consumer`, readableText(consumer)],
    [`${letterPrefix}Subject`, readableText(message.subject)],
    [`${letterPrefix}Sequence`, String(sequence)],
    [`${letterPrefix}Deliveries`, String(origin.deliveries)],
    [`${letterPrefix}Time-Stamp`, goTime(message.timeNanos)],
    [roundHeader, String(roundsOf(original) + 1)],
    ...headerEntries(original).flatMap(([key, value]) =>
      actingHeaders.has(key)
        ? [[`${letterPrefix}${key.slice(serverPrefix.length)}`, value] as const]
        : [],
    ),
  ]);
  const kept = withoutHeaders(original, (key) => actingHeaders.has(key) || key === roundHeader);
  return joined(added, kept);
}

/**
 * Republishing, sources, transforms and other consumers may bring dead letters back to where they came from. Each knows how
 * often it was one, since headers go along on all these ways.
 */
export function goesRound(headers: Uint8Array): boolean {
  return roundsOf(headers) >= maxRounds;
}

/** 0 is no dead letter. */
function roundsOf(headers: Uint8Array): number {
  const text = headers.length === 0 ? null : headerValue(headers, roundHeader);
  return Number.parseInt(text ?? "", 10) || 0;
}

/** Of the ids of all dead letters of one consumer; the sequence of the original follows. */
export function letterIdPrefix(stream: string, consumer: string, createdNanos: bigint): string {
  const names = `${readableText(stream)}.${readableText(consumer)}`;
  return `dead-letter.${names}.${createdNanos.toString(36)}.`;
}

/** What a stream answered to a publish: null, it is stored; else why it is not. */
export function refusalIn(answer: Uint8Array): string | null {
  const parsed = parseJsonObject(utf8Text(answer));
  if (!parsed.ok) {
    return "the reply is not a publish acknowledgement from a stream";
  }
  const fields = new Fields(parsed.value);
  const error = fields.object("error");
  if (error !== null) {
    return new Fields(error).string("description", "refused");
  }
  return fields.string("stream", "") === ""
    ? "the reply is not a publish acknowledgement from a stream"
    : null;
}

/** The lines of the second block follow those of the first. */
function joined(first: Uint8Array, second: Uint8Array): Uint8Array {
  let from = 0;
  while (from < second.length && second[from] !== lineEnd.charCodeAt(1)) {
    from++;
  }
  const lines = second.subarray(from + 1);
  if (lines.length === 0) {
    return first;
  }
  const head = first.subarray(0, first.length - lineEnd.length);
  const block = new Uint8Array(head.length + lines.length);
  block.set(head);
  block.set(lines, head.length);
  return block;
}
