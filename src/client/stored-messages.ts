// Reads and searches a stream's messages through the JetStream API. The stream's leader does the
// searching if it can. Long messages are truncated.

import { accepted, type Result, refused } from "../base/result.ts";
import { utf8Bytes } from "../base/text.ts";
import { trimEnd } from "../base/trim.ts";
import { parseGoTime } from "../formats/go-time.ts";
import { Fields, isJsonObject, type JsonObject } from "../formats/json-fields.ts";
import type { Clock } from "../ports/clock.ts";
import { ContentFilter, searchHeader } from "../protocol/content-filter.ts";
import { headerBlock } from "../protocol/headers.ts";
import { apiErrorCode, requestApi } from "./api-request.ts";
import { type ClientConnection, timeoutError } from "./client-connection.ts";

/** Limits on the number of reads, and on the time spent, for one response. */
const maxReads = 1000;
const readingMillis = 6000;
/**
 * A search by header or text responds after this long, so that its caller can show progress and
 * cancel it.
 */
const searchStepMillis = 500;
const replyTimeoutMillis = 1000;
/** The leader may wait four seconds for a download. */
const searchTimeoutMillis = 4500;
const maxMessages = 100;
/** A listing ends early after this much message data. */
const maxListingBytes: number = 8 * 1024 * 1024;
/** In base64 characters, which is 48 KiB of data. */
const maxPreviewLength = 65_536;

export interface MessagesQuery {
  readonly stream: string;
  /** The JetStream API prefix: "$JS.API", or that of a domain. */
  readonly prefix: string;
  /** A subject filter; "" matches all. */
  readonly subject: string;
  /** Start at this sequence; 0 if unset. */
  readonly from: number;
  /** Start at this RFC 3339 time; "" if unset. */
  readonly since: string;
  /** A forward listing ends at the first message after this RFC 3339 time; "" if unset. */
  readonly until: string;
  /**
   * "Name" requires that header, and "Name: text" also that its value contains the text. Case is
   * ignored. "" matches all.
   */
  readonly header: string;
  /** The payload must contain this text, ignoring case. "" matches all. */
  readonly text: string;
  /** Return messages below this sequence, newest first; 0 if unset. */
  readonly before: number;
  /** Return the last message of each of these subjects. */
  readonly lastOf: readonly string[];
  /** Return those of these messages that are stored. */
  readonly sequences: readonly number[];
  readonly count: number;
  /** Do not truncate long messages. */
  readonly isWhole: boolean;
}

/** The first message of a stream, truncated. Callers override the fields that they need. */
export const defaultQuery: Omit<MessagesQuery, "stream"> = {
  prefix: "$JS.API",
  subject: "",
  from: 0,
  since: "",
  until: "",
  header: "",
  text: "",
  before: 0,
  lastOf: [],
  sequences: [],
  count: 1,
  isWhole: false,
};

export interface StoredMessage {
  readonly seq: number;
  readonly subject: string;
  readonly time: string;
  /** The raw header block in base64; "" if there is none. */
  readonly headers: string;
  readonly data: string;
  readonly size: number;
  readonly isTruncated: boolean;
}

type Found = Result<StoredMessage | null, string>;
type Messages = Result<readonly StoredMessage[], string>;

export class StoredMessages {
  readonly #client: Pick<ClientConnection, "request">;
  readonly #clock: Pick<Clock, "monotonicMillis">;
  readonly #wanted: MessagesQuery;
  readonly #end: number;
  readonly #stepEnd: number;
  readonly #filter: ContentFilter;
  /** Null unless the leader has searched. */
  #leaderHasMore: boolean | null = null;
  #reads = 0;
  #searched = 0;
  #lastSearched = 0;
  #bytes = 0;

  constructor(
    client: Pick<ClientConnection, "request">,
    clock: Pick<Clock, "monotonicMillis">,
    wanted: MessagesQuery,
  ) {
    this.#client = client;
    this.#clock = clock;
    this.#wanted = wanted;
    this.#end = clock.monotonicMillis() + readingMillis;
    this.#filter = new ContentFilter(wanted.header, wanted.text);
    this.#stepEnd = this.#filter.isAll ? this.#end : clock.monotonicMillis() + searchStepMillis;
  }

  async read(): Promise<Messages> {
    const { lastOf, sequences, before, since, from } = this.#wanted;
    if (lastOf.length > 0) {
      return this.#getEach(lastOf.map((subject) => ({ last_by_subj: subject })));
    }
    if (sequences.length > 0) {
      return this.#getEach(sequences.map((seq) => ({ seq })));
    }
    const first = since === "" ? { seq: Math.max(1, from) } : { start_time: since };
    const searched =
      this.#filter.isAll || before === 1
        ? null
        : await this.#searchAtLeader(before > 0 ? { seq: before - 1 } : first);
    return searched ?? (before > 0 ? this.#before(before) : this.#forward(first));
  }

  /**
   * After `read`: whether a listing with fewer messages than requested may have ended before the
   * stream did.
   */
  get hasReachedLimit(): boolean {
    const isStepOver = this.#searched > 0 && this.#clock.monotonicMillis() >= this.#stepEnd;
    return this.#leaderHasMore ?? (this.#isOver || isStepOver || this.#bytes >= maxListingBytes);
  }

  /**
   * After `read`: how many messages were examined, and the sequence of the last one, after which
   * the caller can continue.
   */
  get progress(): { readonly searched: number; readonly lastSearched: number } {
    return { searched: this.#searched, lastSearched: this.#lastSearched };
  }

  get #count(): number {
    return Math.min(Math.max(1, this.#wanted.count), maxMessages);
  }

  get #isOver(): boolean {
    return this.#reads >= maxReads || this.#clock.monotonicMillis() >= this.#end;
  }

  /**
   * Returns null if the leader did not search, as that of nats-server does not. Reading each
   * message then reveals any error.
   */
  async #searchAtLeader(start: JsonObject): Promise<Messages | null> {
    const { prefix, stream, subject, header, text, until, before } = this.#wanted;
    const range = before > 0 ? { backward: true } : { until: until || undefined };
    const reply = await requestApi(this.#client, {
      subject: `${prefix}.STREAM.MSG.GET.${stream}`,
      headers: headerBlock([
        [searchHeader, JSON.stringify({ header, text, count: this.#count, ...range })],
      ]),
      payload: utf8Bytes(JSON.stringify({ ...start, next_by_subj: subject || ">" })),
      timeoutMillis: searchTimeoutMillis,
    });
    const result = reply.ok ? new Fields(reply.value).object("search") : null;
    if (result === null) {
      return null;
    }
    const fields = new Fields(result);
    this.#searched = fields.number("searched", 0);
    this.#lastSearched = fields.number("last_seq", 0);
    this.#leaderHasMore = !fields.boolean("end", false);
    return this.#getEach(fields.array("matches").map((seq) => ({ seq })));
  }

  async #getEach(requests: readonly JsonObject[]): Promise<Messages> {
    const found: StoredMessage[] = [];
    for (const request of requests.slice(0, maxMessages)) {
      const message = await this.#get(request);
      if (!message.ok) {
        return message;
      }
      if (message.value !== null) {
        found.push(truncated(message.value));
      }
    }
    return accepted(found);
  }

  async #before(before: number): Promise<Messages> {
    const found: StoredMessage[] = [];
    let below = before;
    while (found.length < this.#count && below > 1 && !this.hasReachedLimit) {
      const message = await this.#lastBelow(below);
      if (!message.ok) {
        return message;
      }
      if (message.value === null) {
        break;
      }
      if (this.#examine(message.value)) {
        found.push(truncated(message.value));
      }
      below = message.value.seq;
    }
    return accepted(found);
  }

  /**
   * The API can only search forward. So this probes ranges of doubling size below the sequence
   * until one contains a message, then binary-searches from that message for the last one. If
   * messages are dense, the first request is enough.
   */
  async #lastBelow(below: number): Promise<Found> {
    /** There is no matching message between this sequence and `below`. */
    let end = below;
    for (let length = 1; end > 1 && !this.#isOver; length *= 2) {
      const start = Math.max(1, below - length);
      const first = await this.#firstBetween(start, end);
      if (!first.ok || first.value !== null) {
        return first.ok && first.value !== null ? this.#lastFrom(first.value, end) : first;
      }
      end = start;
    }
    return accepted(null);
  }

  /**
   * Finds the last message before `below`, given that `first` is before it. Returns null if the
   * read or time limit is reached.
   */
  async #lastFrom(first: StoredMessage, below: number): Promise<Found> {
    let last = first;
    let end = below;
    while (last.seq + 1 < end) {
      const middle = Math.floor((last.seq + 1 + end) / 2);
      const next = await this.#firstBetween(middle, end);
      if (!next.ok || this.#isOver) {
        return next.ok ? accepted(null) : next;
      }
      last = next.value ?? last;
      end = next.value === null ? middle : end;
    }
    return accepted(last);
  }

  async #firstBetween(start: number, end: number): Promise<Found> {
    const found = await this.#get({ seq: start, next_by_subj: this.#wanted.subject || ">" });
    return found.ok && found.value !== null && found.value.seq >= end ? accepted(null) : found;
  }

  async #forward(first: JsonObject): Promise<Messages> {
    const found: StoredMessage[] = [];
    const next = { next_by_subj: this.#wanted.subject || ">" };
    const until = parseGoTime(this.#wanted.until);
    let position = first;
    while (found.length < this.#count && !this.hasReachedLimit) {
      const message = await this.#get({ ...next, ...position });
      if (!message.ok) {
        return message;
      }
      if (message.value === null || isAfter(message.value, until)) {
        break;
      }
      if (this.#examine(message.value)) {
        // Only forward listings enforce `maxListingBytes`, so only they return whole messages.
        const shown = this.#wanted.isWhole ? message.value : truncated(message.value);
        found.push(shown);
        this.#bytes += shown.data.length;
      }
      position = { seq: message.value.seq + 1 };
    }
    return accepted(found);
  }

  /** Counts the message as searched, and returns whether it passes the header and text filters. */
  #examine({ seq, headers, data }: StoredMessage): boolean {
    this.#searched += 1;
    this.#lastSearched = seq;
    return (
      this.#filter.isAll || this.#filter.matches({ headers: bytesOf(headers), body: bytesOf(data) })
    );
  }

  async #get(which: JsonObject): Promise<Found> {
    this.#reads += 1;
    const { prefix, stream } = this.#wanted;
    const subject = `${prefix}.STREAM.MSG.GET.${stream}`;
    const payload = utf8Bytes(JSON.stringify(which));
    for (;;) {
      const timeoutMillis = Math.max(
        1,
        Math.min(replyTimeoutMillis, this.#end - this.#clock.monotonicMillis()),
      );
      const reply = await requestApi(this.#client, { subject, payload, timeoutMillis });
      if (reply.ok) {
        return messageIn(reply.value);
      }
      const { code, description } = reply.refusal;
      if (description !== timeoutError || this.#isOver) {
        return code === apiErrorCode.noMessage ? accepted(null) : refused(description);
      }
    }
  }
}

/** Reads the response to `STREAM.MSG.GET`. */
export function messageIn({ message }: JsonObject): Result<StoredMessage, string> {
  if (!isJsonObject(message)) {
    return refused("the response contains no message");
  }
  const fields = new Fields(message);
  const data = fields.string("data", "");
  const stored = {
    seq: fields.number("seq", 0),
    subject: fields.string("subject", ""),
    time: fields.string("time", ""),
    headers: fields.string("hdrs", ""),
    data,
    size: Math.floor((trimEnd(data, "=").length * 3) / 4),
    isTruncated: false,
  };
  return fields.problem === null ? accepted(stored) : refused(fields.problem);
}

/** Reads the whole message with the sequence `from`. */
export async function wholeMessage(
  client: Pick<ClientConnection, "request">,
  clock: Pick<Clock, "monotonicMillis">,
  wanted: Pick<MessagesQuery, "stream" | "prefix" | "from">,
): Promise<Result<StoredMessage, string>> {
  const found = await new StoredMessages(client, clock, {
    ...defaultQuery,
    ...wanted,
    isWhole: true,
  }).read();
  if (!found.ok) {
    return found;
  }
  const [message] = found.value;
  return message?.seq === wanted.from ? accepted(message) : refused("no message found");
}

function truncated(message: StoredMessage): StoredMessage {
  return message.data.length > maxPreviewLength
    ? { ...message, data: message.data.slice(0, maxPreviewLength), isTruncated: true }
    : message;
}

function isAfter({ time }: StoredMessage, untilNanos: bigint | null): boolean {
  return untilNanos !== null && (parseGoTime(time) ?? 0n) > untilNanos;
}

function bytesOf(base64: string): Uint8Array {
  try {
    return Uint8Array.fromBase64(base64);
  } catch {
    return new Uint8Array(0);
  }
}
