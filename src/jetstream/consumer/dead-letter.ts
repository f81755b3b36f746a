// Builds a dead letter: the copy of a message that a consumer gave up on, with its original body
// and headers and added headers that describe its origin.

import { concatBytes, utf8Text } from "../../base/bytes.ts";
import { goTime } from "../../formats/go-time.ts";
import { Fields, parseJsonObject } from "../../formats/json-fields.ts";
import {
  deadLetterIdPrefix,
  deadLetterHeaderPrefix as letterPrefix,
} from "../../protocol/dead-letter-marks.ts";
import { headerBlock, headerEntries, headerValue, withoutHeaders } from "../../protocol/headers.ts";
import type { MessageView } from "../store/message-view.ts";
import { natsHeaderNames } from "../stream/publish/nats-headers.ts";

export type DeadLetterReason = "max_deliver" | "terminated" | "expired";

export interface DeadLetterOrigin {
  readonly stream: string;
  readonly consumer: string;
  readonly consumerCreatedNanos: bigint;
  readonly reason: DeadLetterReason;
  /** The reason that the client gave when it terminated the message, or "". */
  readonly description: string;
  readonly deliveries: number;
}

const serverPrefix = "Nats-";
const roundHeader = `${letterPrefix}Round`;
/**
 * A message that has been dead-lettered this many times is assumed to be in a loop and is not
 * dead-lettered again.
 */
const maxRounds = 8;
/**
 * Headers that a server acts on. They must not take effect again when the dead letter is stored.
 */
const actingHeaders: ReadonlySet<string> = new Set(
  natsHeaderNames.filter((name) => name.startsWith(serverPrefix)),
);
const lineEnd = "\r\n";

/**
 * Returns the origin headers followed by the message's own. Headers that a server would act on are
 * renamed.
 */
export function deadLetterHeaders(message: MessageView, origin: DeadLetterOrigin): Uint8Array {
  const { headers: original, sequence } = message;
  const { stream, consumer, consumerCreatedNanos: created, description } = origin;
  const added = headerBlock([
    // The ID is the same for every attempt, so deduplication stores the dead letter only once.
    ["Nats-Msg-Id", `${letterIdPrefix(stream, consumer, created)}${sequence}`],
    [`${letterPrefix}Reason`, origin.reason],
    ...(description === "" ? [] : [[`${letterPrefix}Description`, description] as const]),
    [`${letterPrefix}Stream`, stream],
    [`${letterPrefix}Consumer`, consumer],
    [`${letterPrefix}Subject`, message.subject],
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
 * Detects a dead letter loop. Republishing, sources, transforms and other consumers can route dead
 * letters back to their origin. All of these preserve headers, so each message carries a count of
 * how often it has been dead-lettered.
 */
export function isLooping(headers: Uint8Array): boolean {
  return roundsOf(headers) >= maxRounds;
}

/** Returns 0 if the message is not a dead letter. */
function roundsOf(headers: Uint8Array): number {
  const text = headers.length === 0 ? null : headerValue(headers, roundHeader);
  return Number.parseInt(text ?? "", 10) || 0;
}

/**
 * Returns the common prefix of the message IDs of a consumer's dead letters. The original's
 * sequence completes the ID.
 */
export function letterIdPrefix(stream: string, consumer: string, createdNanos: bigint): string {
  const names = `${stream}.${consumer}`;
  return `${deadLetterIdPrefix}${names}.${createdNanos.toString(36)}.`;
}

/**
 * Parses a publish acknowledgement. Returns null if the message was stored, and otherwise the
 * reason why it was not.
 */
export function refusalIn(reply: Uint8Array): string | null {
  const parsed = parseJsonObject(utf8Text(reply));
  const fields = new Fields(parsed.ok ? parsed.value : {});
  const error = fields.object("error");
  if (error !== null) {
    return new Fields(error).string("description", "refused");
  }
  return fields.string("stream", "") === ""
    ? "the reply is not a publish acknowledgement from a stream"
    : null;
}

/** Concatenates the lines of two header blocks. */
function joined(first: Uint8Array, second: Uint8Array): Uint8Array {
  const versionEnd = second.indexOf(lineEnd.charCodeAt(1));
  const lines = second.subarray(versionEnd === -1 ? second.length : versionEnd + 1);
  return lines.length === 0 ? first : concatBytes([first.subarray(0, -lineEnd.length), lines]);
}
