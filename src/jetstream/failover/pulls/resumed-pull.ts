// Encodes the messages with which a server resumes or repeats an open pull request at a new leader.
// They are pull requests with headers.

import { fnvOfCodeUnits } from "../../../base/fnv.ts";
import { utf8Bytes } from "../../../base/text.ts";
import { nanosPerMilli } from "../../../base/time-units.ts";
import type { PassingMessage } from "../../../broker/message.ts";
import { headerValue, withHeader } from "../../../protocol/headers.ts";
import { PullRequestReader, type PullSpec } from "../../consumer/receive/pull-spec.ts";
import {
  anyTerm,
  noEntry,
  type OpenPull,
  type PullOrigin,
  unknownOrigin,
} from "../../stream/receiver-state.ts";
import { maxNoWaitMillis } from "../timing.ts";

const resumeHeader = "Midge-Resumed-Pull";
const hubHeader = "Midge-Hub-Pull";
const repeatedHeader = "Midge-Repeated-Pull";
const idleHeader = "Midge-Idle-Inbox";
export const termHeader = "Midge-Leader-Term";
const originHeader = "Midge-Pull-Origin";
/** `<entry server, or - for none> <uncounted messages> <uncounted bytes> <ordinal> <age in ms>` */
const originValue = /^([-?0-9A-Z]{1,64})((?: \d{1,16}){4})$/;
const tallyHeader = "Midge-Pull-Tally";
/**
 * `<entry server> <here|moved> <count> <age in ms>`, and then the messages and bytes that are owed,
 * reported and spare.
 */
const tallyValue = /^([?0-9A-Z]{1,64}) (here|moved)((?: \d{1,16}){8})$/;
/** `<source> <first|next> <ms until the expiry>` */
const resumeValue = /^(entry|leader|late) (first|next) (\d{1,15}|never)$/;

/**
 * A server neither resumes nor repeats a pull request with a larger body, which limits the memory
 * for each.
 */
const maxRememberedPullBytes = 4096;

const reader: PullRequestReader = new PullRequestReader();

/** A client's request, as a server on its way has seen it. */
export interface SentPull {
  readonly subject: string;
  readonly reply: string;
  readonly wanted: PullSpec;
  readonly sinceMillis: number;
}

/**
 * Returns null for an invalid or oversized request, and for one that a server has resumed, unless
 * that was a hub and the next hop may lose it too.
 */
export function readPull(
  { subject, reply, headers, body }: Pick<PassingMessage, "subject" | "reply" | "headers" | "body">,
  sinceMillis: number,
): SentPull | null {
  const parsed = reader.read(body, 0, body.length);
  const isResumed =
    headers.length > 0 &&
    headerValue(headers, resumeHeader) !== null &&
    headerValue(headers, hubHeader) === null;
  return reply !== "" && parsed.ok && !isResumed && body.length <= maxRememberedPullBytes
    ? { subject, reply, wanted: parsed.value, sinceMillis }
    : null;
}

/**
 * Returns when the request expires. The client of an old `no_wait` request no longer expects
 * messages, but may still wait for a status.
 */
export function expiryOf({ wanted, sinceMillis }: SentPull, now: number): number {
  if (wanted.expiresMillis !== 0) {
    return sinceMillis + wanted.expiresMillis;
  }
  const isStale = wanted.noWait && now >= sinceMillis + maxNoWaitMillis;
  return isStale ? sinceMillis : Number.POSITIVE_INFINITY;
}

/**
 * Encodes the repeat of a request that was lost on a link. `silentServer` is the name of the link's
 * peer, or "" if the link has closed.
 */
export function repeatedMessage(pull: SentPull, now: number, silentServer: string): ResumeMessage {
  const { wanted, reply, sinceMillis: sinceAt } = pull;
  const rest = { ...wanted, reply, expiresAt: expiryOf(pull, now) };
  const origin = { ...unknownOrigin, entry: noEntry, sinceAt };
  const message = resumeMessage(rest, "late", false, now, { origin });
  const value = silentServer === "" ? "closed" : `${fnvOfCodeUnits(silentServer)}`;
  return { ...message, headers: withHeader(message.headers, repeatedHeader, value) };
}

/**
 * Whether the original of a repeated request is on its way to one of these servers. Only the link
 * was silent then.
 */
export function isOnlyDelayed(
  request: PassingMessage,
  liveServers: () => readonly string[],
): boolean {
  const value = request.headerLength > 0 ? headerValue(request.headers, repeatedHeader) : null;
  return value !== null && liveServers().some((name) => `${fnvOfCodeUnits(name)}` === value);
}

/**
 * Marks a hub's request that a server of a leaf cluster passes on. That server does not see the
 * deliveries, so it keeps no tally.
 */
export function markedAsOfHub(headers: Uint8Array): Uint8Array {
  return withHeader(headers, hubHeader, "true");
}

export function isOfHub(request: PassingMessage): boolean {
  return request.headerLength > 0 && headerValue(request.headers, hubHeader) !== null;
}

export interface Resumption {
  /**
   * An entry server knows what its client has received. The former leader knows only what it has
   * sent. A "late" request reached the former leader after its final report, so there is no other
   * copy.
   */
  readonly source: "entry" | "leader" | "late";
  /** The first request for a reply subject replaces those that the leader has. */
  readonly isFirst: boolean;
  readonly leftMillis: number;
  /** The term of the former leader, or `anyTerm`. */
  readonly term: number;
  /**
   * The entry server saw no delivery shortly before the failure, so the reported copies lack none.
   */
  readonly isIdle: boolean;
  /**
   * The request is a repeat: a link lost the original, or still buffers it for the former leader.
   */
  readonly isRepeated: boolean;
  /** Null if an entry server resumed the request. */
  readonly origin: PullOrigin | null;
  /** Set only by an entry server. Without a tally, that server's requests replace all others. */
  readonly tally: ResumedTally | null;
}

export interface Owed {
  readonly messages: number;
  readonly bytes: number;
}

/** Describes all the requests that an entry server resumes for one reply subject. */
export interface ResumedTally {
  /** The server's ID, or `unknownEntry` if the requests went through a gateway. */
  readonly entry: string;
  /** The subscriber has left the entry server, so the tally may lack deliveries. */
  readonly hasMoved: boolean;
  readonly owed: Owed;
  /** The part of `owed` that was requested early enough for the followers to have a copy. */
  readonly reported: Owed;
  /**
   * What the tally has beyond `owed`, because its messages and bytes do not fit the same requests.
   */
  readonly spare: Owed;
  /** The number of requests from the client's present connection, and the time of the first. */
  readonly count: number;
  readonly sinceAt: number;
}

export type ResumedPull = Omit<
  OpenPull,
  "kind" | "consumer" | "delivered" | "heartbeatAt" | "origin"
>;

type ResumeOptions = Partial<Pick<Resumption, "isIdle" | "origin" | "tally">> & {
  readonly term?: number | undefined;
};

export interface ResumeMessage {
  readonly reply: string;
  readonly headers: Uint8Array;
  readonly body: Uint8Array;
}

export function resumeMessage(
  { reply, batch, maxBytes, noWait, expiresAt, heartbeatMillis, priority }: ResumedPull,
  source: Resumption["source"],
  isFirst: boolean,
  now: number,
  options: ResumeOptions,
): ResumeMessage {
  const isEndless = expiresAt === Number.POSITIVE_INFINITY;
  const leftMillis = Math.max(0, Math.floor(expiresAt - now));
  const heartbeatNanos = Math.floor(exact(2 * heartbeatMillis * nanosPerMilli) / 2);
  // A request is valid only if it lasts for two heartbeats, so the header has the real time.
  const expires = Math.max(1, leftMillis * nanosPerMilli, 2 * heartbeatNanos);
  const body = JSON.stringify({
    batch: exact(batch),
    max_bytes: exact(maxBytes),
    no_wait: noWait,
    expires: isEndless ? 0 : expires,
    idle_heartbeat: heartbeatNanos,
    group: priority?.group,
    min_pending: exact(priority?.minPending),
    min_ack_pending: exact(priority?.minAckPending),
    id: priority?.id,
    priority: priority?.priority,
  });
  const value = `${source} ${isFirst ? "first" : "next"} ${isEndless ? "never" : leftMillis}`;
  return {
    reply,
    headers: headerOf(resumeHeader, value, optionLines(options, now)),
    body: utf8Bytes(priority === null ? String(batch) : body),
  };
}

function optionLines({ term, isIdle, origin, tally }: ResumeOptions, now: number): string {
  let lines = "";
  if (term !== undefined) {
    lines += `${termHeader}: ${term}\r\n`;
  }
  if (isIdle) {
    lines += `${idleHeader}: true\r\n`;
  }
  if (tally) {
    lines += `${tallyHeader}: ${tallyText(tally, now)}\r\n`;
  }
  if (origin) {
    lines += `${originHeader}: ${originText(origin, now)}\r\n`;
  }
  return lines;
}

export function resumptionOf(headers: Uint8Array, now: number): Resumption | null {
  const [, source, order, left] = resumeValue.exec(headerValue(headers, resumeHeader) ?? "") ?? [];
  const leftMillis = left === "never" ? Number.POSITIVE_INFINITY : Number(left);
  return source === "entry" || source === "leader" || source === "late"
    ? {
        source,
        isFirst: order === "first",
        leftMillis,
        term: termOf(headers),
        isIdle: headerValue(headers, idleHeader) === "true",
        isRepeated: headerValue(headers, repeatedHeader) !== null,
        tally: tallyOf(headers, now),
        origin: originOf(headers, now),
      }
    : null;
}

function originText(
  { entry, uncounted, uncountedBytes, ordinal, sinceAt }: PullOrigin,
  now: number,
): string {
  return `${entry === noEntry ? "-" : entry}${numbersText([uncounted, uncountedBytes, ordinal, now - sinceAt])}`;
}

function originOf(headers: Uint8Array, now: number): PullOrigin | null {
  const [, entry, numbers] = originValue.exec(headerValue(headers, originHeader) ?? "") ?? [];
  const [uncounted = 0, uncountedBytes = 0, ordinal = 0, ageMillis = 0] = numbersOf(numbers);
  return entry === undefined
    ? null
    : {
        entry: entry === "-" ? noEntry : entry,
        uncounted,
        uncountedBytes,
        ordinal,
        sinceAt: now - ageMillis,
      };
}

function tallyText(tally: ResumedTally, now: number): string {
  const { entry, hasMoved, owed, reported, spare, count, sinceAt } = tally;
  const amounts = [owed, reported, spare].flatMap(({ messages, bytes }) => [messages, bytes]);
  return `${entry} ${hasMoved ? "moved" : "here"}${numbersText([count, now - sinceAt, ...amounts])}`;
}

function tallyOf(headers: Uint8Array, now: number): ResumedTally | null {
  const [, entry, place, numbers] = tallyValue.exec(headerValue(headers, tallyHeader) ?? "") ?? [];
  const [count = 0, ageMillis = 0, ...amounts] = numbersOf(numbers);
  const amountAt = (at: number): Owed => ({
    messages: amounts[at] ?? 0,
    bytes: amounts[at + 1] ?? 0,
  });
  return entry === undefined
    ? null
    : {
        entry,
        hasMoved: place === "moved",
        owed: amountAt(0),
        reported: amountAt(2),
        spare: amountAt(4),
        count,
        sinceAt: now - ageMillis,
      };
}

/** A space precedes each number. */
function numbersText(numbers: readonly number[]): string {
  return numbers.map((value) => ` ${exact(Math.max(0, Math.ceil(value)))}`).join("");
}

function numbersOf(text = ""): readonly number[] {
  return text.split(" ").slice(1).map(Number);
}

export function termOf(headers: Uint8Array): number {
  const value = headerValue(headers, termHeader) ?? "";
  return /^\d{1,15}$/.test(value) ? Number(value) : anyTerm;
}

/**
 * Clamps a value to a safe integer. A larger number may be rounded to more than 64 bits, which
 * makes the request invalid.
 */
function exact(value = 0): number {
  return Math.max(-Number.MAX_SAFE_INTEGER, Math.min(value, Number.MAX_SAFE_INTEGER));
}

export function headerOf(name: string, value: string, moreLines = ""): Uint8Array {
  return utf8Bytes(`NATS/1.0\r\n${name}: ${value}\r\n${moreLines}\r\n`);
}
