// Reads a stream's messages, one at a time through the ordinary JetStream API. Long messages are truncated.

import { utf8Bytes, utf8Text } from "../base/bytes.ts";
import { accepted, type Result, refused } from "../base/result.ts";
import { trimEnd } from "../base/trim.ts";
import { Fields, isJsonObject, type JsonObject, parseJsonObject } from "../formats/json-fields.ts";
import type { Clock } from "../ports/clock.ts";
import { type ClientConnection, timeoutError } from "./client-connection.ts";

/** Limits on the number of reads, and on the time spent, for one response. */
const maxReads = 1000;
const readingMillis = 6000;
const replyTimeoutMillis = 1000;
const maxMessages = 100;
/** A listing ends early after this much message data. */
const maxListingBytes: number = 8 * 1024 * 1024;
const noMessageFound = 10_037;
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
  /** Return messages below this sequence, newest first; 0 if unset. */
  readonly before: number;
  /** Return the last message of each of these subjects. */
  readonly lastOf: readonly string[];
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
  before: 0,
  lastOf: [],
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
  #reads = 0;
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
  }

  read(): Promise<Messages> {
    const { lastOf, before, since, from } = this.#wanted;
    if (lastOf.length > 0) {
      return this.#lastOfEach(lastOf.slice(0, maxMessages));
    }
    if (before > 0) {
      return this.#before(before);
    }
    const first = since === "" ? { seq: Math.max(1, from) } : { start_time: since };
    return this.#forward(first);
  }

  /** After `read`: whether a listing with fewer messages than requested may have ended before the stream did. */
  get hasReachedLimit(): boolean {
    return this.#isOver || this.#bytes >= maxListingBytes;
  }

  get #count(): number {
    return Math.min(Math.max(1, this.#wanted.count), maxMessages);
  }

  get #isOver(): boolean {
    return this.#reads >= maxReads || this.#clock.monotonicMillis() >= this.#end;
  }

  async #lastOfEach(subjects: readonly string[]): Promise<Messages> {
    const found: StoredMessage[] = [];
    for (const subject of subjects) {
      const message = await this.#get({ last_by_subj: subject });
      if (!message.ok) {
        return message;
      }
      if (message.value !== null) {
        found.push(message.value);
      }
    }
    return accepted(found);
  }

  async #before(before: number): Promise<Messages> {
    const found: StoredMessage[] = [];
    let below = before;
    while (found.length < this.#count && below > 1 && !this.#isOver) {
      const message = await this.#lastBelow(below);
      if (!message.ok) {
        return message;
      }
      if (message.value === null) {
        break;
      }
      found.push(message.value);
      below = message.value.seq;
    }
    return accepted(found);
  }

  /**
   * The API can only search forward. So this probes ranges of doubling size below the sequence until one contains a message, then
   * binary-searches from that message for the last one. If messages are dense, the first request is enough.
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
   * Finds the last message before `below`, given that `first` is before it. Returns null if the read or time limit is reached.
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
    let position = first;
    while (found.length < this.#count && !this.#isOver && this.#bytes < maxListingBytes) {
      const message = await this.#get({ ...next, ...position });
      if (!message.ok) {
        return message;
      }
      if (message.value === null) {
        break;
      }
      found.push(message.value);
      this.#bytes += message.value.data.length;
      position = { seq: message.value.seq + 1 };
    }
    return accepted(found);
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
      const outcome = await this.#client.request({ subject, payload, timeoutMillis });
      if (outcome.ok) {
        return this.#messageIn(utf8Text(outcome.value[0]?.payload ?? utf8Bytes("")));
      }
      if (outcome.refusal !== timeoutError || this.#isOver) {
        return outcome;
      }
    }
  }

  #messageIn(text: string): Found {
    const parsed = parseJsonObject(text);
    if (!parsed.ok) {
      return parsed;
    }
    const { error, message } = parsed.value;
    if (isJsonObject(error)) {
      return error["err_code"] === noMessageFound
        ? accepted(null)
        : refused(new Fields(error).string("description", "the request failed"));
    }
    if (!isJsonObject(message)) {
      return refused("the response contains no message");
    }
    const fields = new Fields(message);
    const data = fields.string("data", "");
    // Only forward listings enforce `maxListingBytes`, so only they return whole messages.
    const isWhole =
      this.#wanted.isWhole && this.#wanted.before === 0 && this.#wanted.lastOf.length === 0;
    const isTruncated = !isWhole && data.length > maxPreviewLength;
    const stored = {
      seq: fields.number("seq", 0),
      subject: fields.string("subject", ""),
      time: fields.string("time", ""),
      headers: fields.string("hdrs", ""),
      data: isTruncated ? data.slice(0, maxPreviewLength) : data,
      size: Math.floor((trimEnd(data, "=").length * 3) / 4),
      isTruncated,
    };
    return fields.problem === null ? accepted(stored) : refused(fields.problem);
  }
}
