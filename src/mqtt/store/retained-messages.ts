// Stores and reads the retained messages of one account. They stay in their stream, one for each
// subject, and take no memory here.

import { assert } from "../../base/assert.ts";
import { bigNanosPerMilli } from "../../base/time-units.ts";
import { parseGoTime } from "../../formats/go-time.ts";
import type { Clock } from "../../ports/clock.ts";
import { matches } from "../../subjects/overlap.ts";
import { mqttLateMillis } from "../../subjects/reserved.ts";
import {
  hasExpired,
  keptMessage,
  type Message,
  messageBytes,
  secondsLeft,
} from "../message/message.ts";
import { fromBase64, toBase64 } from "../message/message-properties.ts";
import { isHiddenFrom, topicOfSubject } from "../message/topics.ts";
import { qosIn } from "../packet/codes.ts";
import {
  type ReadEnd,
  retryMillis,
  type StreamClient,
  type StreamMessage,
} from "./stream-client.ts";
import { retainedPrefix, retainedStream } from "./streams.ts";

/** While this much waits to be stored, further retained messages are rejected. */
export const maxRetainedBacklogBytes: number = 128 * 1024 * 1024;
/** A page is dense if at least one in this many sequences matched. */
const denseRatio = 4;
const writeOverheadBytes = 512;
/** The error with which the stream rejects a late message, because its subject has a newer one. */
const wrongLastSequence = 10071;

const header = {
  topic: "Nmqtt-RTopic",
  /** The flags of the PUBLISH packet in hexadecimal. A leading "-" marks a deletion. */
  flags: "Nmqtt-RFlags",
  /** The message's own headers in base64, so that JetStream does not act on them. */
  lines: "Nmqtt-RHeaders",
  reply: "Nmqtt-RReply",
  /** Wall time in milliseconds. */
  expiry: "Nmqtt-RExpires",
  /** The wall time at which the message was published, in milliseconds. */
  time: "Nmqtt-RTime",
  /** The stream rejects the message if its subject may have a later one. */
  will: "Nmqtt-RWill",
} as const;

/** A busy topic, or a clock that is behind, could otherwise keep a will from being stored. */
const maxWillRenewals = 3;

export interface RetainedDeps {
  readonly streams: StreamClient;
  readonly clock: Clock;
  /** False if the stream is behind a leaf node link that denies the subject. */
  mayRetain(subject: string): boolean;
  onRejected(description: string): void;
  onTrouble(): void;
  warn(text: string): void;
}

export interface WillCheck {
  /** The wall time up to which this server knows that the will applies. */
  readonly knownMillis: number;
  /** Finds out whether the will still applies, or its client has connected again. */
  renew(onChecked: (isDue: boolean) => void): void;
}

interface Write {
  readonly message: Message;
  /** Monotonic. */
  readonly begunMillis: number;
  /** The value of the header with the wall time, or "" to replace any message. */
  time: string;
  /** Whether `time` has been converted to the clock of the stream's leader. */
  hasLeaderTime: boolean;
  readonly isWill: boolean;
  /** Is set for a will, until it is sent as an ordinary message. */
  check: WillCheck | undefined;
  renewals: number;
  readonly callbacks: ((isStored: boolean) => void)[];
  /** The next write to the same subject. */
  successor: Write | null;
  /** Null until it has finished. */
  isStored: boolean | null;
}

export interface RetainedPage {
  readonly messages: readonly Message[];
  /** The sequence at which the next page begins. */
  readonly next: number;
  readonly end: ReadEnd;
  /** Much of this range of the stream matched the pattern. */
  readonly isDense: boolean;
}

/** Where a read continues. */
export type RetainedCursor = Pick<RetainedPage, "next" | "isDense">;

export const firstPage: RetainedCursor = { next: 1, isDense: false };

export class RetainedMessages {
  readonly #deps: RetainedDeps;
  /** The newest unfinished write of each subject. */
  readonly #writes: Map<string, Write> = new Map();
  /** The rejected writes that wait for the time of the stream's leader. */
  readonly #disputed: Write[] = [];
  #last: Write | null = null;
  #backlogBytes = 0;

  constructor(deps: RetainedDeps) {
    this.#deps = deps;
  }

  /** Half of the limit, so that publishers are paused before their messages are rejected. */
  get isBusy(): boolean {
    return this.#backlogBytes * 2 >= maxRetainedBacklogBytes;
  }

  /**
   * Replaces the subject's message, or deletes it if the payload is empty. `onDone` may be called
   * before this returns. With `check`, a later message is replaced only if that confirms the will.
   */
  store(message: Message, onDone: (isStored: boolean) => void, check?: WillCheck): void {
    if (this.#backlogBytes >= maxRetainedBacklogBytes) {
      this.#deps.onRejected("too many retained messages are waiting to be stored");
      onDone(false);
      return;
    }
    const write: Write = {
      message: keptMessage(message),
      begunMillis: this.#deps.clock.monotonicMillis(),
      time: String(Math.floor(this.#deps.clock.wallMillis())),
      hasLeaderTime: false,
      isWill: check !== undefined,
      check,
      renewals: 0,
      callbacks: [onDone],
      successor: null,
      isStored: null,
    };
    const former = this.#writes.get(message.subject);
    if (former !== undefined) {
      former.successor = write;
    }
    this.#writes.set(message.subject, write);
    this.#last = write;
    this.#backlogBytes += writeOverheadBytes + messageBytes(message);
    this.#send(write);
  }

  /** Sends unfinished wills as ordinary messages, because a stopping server cannot check them. */
  flushWills(): void {
    for (const write of this.#writes.values()) {
      if (write.isWill) {
        write.check = undefined;
        this.#send(write);
      }
    }
  }

  #send(write: Write): void {
    const { streams, clock } = this.#deps;
    const { message } = write;
    if (!this.#deps.mayRetain(message.subject)) {
      this.#deps.onRejected("its subject may not be exported to the hub");
      this.#finish(write, true);
      return;
    }
    streams.publish(
      retainedPrefix + message.subject,
      message.payload,
      linesOf(write, clock.wallMillis()),
      (reply) => {
        if (reply.kind === "none" || (reply.kind === "error" && reply.isTemporary)) {
          this.#deps.onTrouble();
          streams.after(retryMillis, () => this.#repeat(write));
          return;
        }
        if (reply.kind === "error" && reply.code === wrongLastSequence) {
          this.#onSuperseded(write);
          return;
        }
        if (reply.kind === "error") {
          this.#deps.onRejected(reply.description);
        }
        this.#finish(write, reply.kind === "ok");
      },
    );
  }

  /**
   * This server's clock may be behind, so a write counts as replaced only if it is also late by the
   * clock of the stream's leader.
   */
  #onSuperseded(write: Write): void {
    const { streams, clock, onRejected } = this.#deps;
    const { check } = write;
    if (check !== undefined) {
      const knownMillis = Math.floor(clock.wallMillis());
      write.check = undefined;
      write.renewals += 1;
      check.renew((isDue) => {
        if (isDue) {
          write.check = write.renewals < maxWillRenewals ? { ...check, knownMillis } : undefined;
          this.#repeat(write);
        } else {
          this.#finish(write, true);
        }
      });
    } else if (write.hasLeaderTime || write.time === "") {
      onRejected("it was delayed, and a later one has been stored meanwhile");
      this.#finish(write, true);
    } else if (clock.monotonicMillis() - write.begunMillis < mqttLateMillis) {
      write.time = "";
      streams.soon(() => this.#repeat(write));
    } else if (this.#disputed.push(write) === 1) {
      streams.soon(() => this.#repeatWithLeaderTime());
    }
  }

  /**
   * The delay of the request makes the writes seem later than they were, so an error favours
   * storing them.
   */
  #repeatWithLeaderTime(): void {
    const { streams, clock } = this.#deps;
    const sentMillis = clock.monotonicMillis();
    const writes = this.#disputed.splice(0);
    streams.api(`STREAM.INFO.${retainedStream}`, null, (reply) => {
      const nanos = reply.kind === "ok" ? parseGoTime(String(reply.body["ts"])) : null;
      for (const write of writes) {
        if (nanos !== null) {
          const ageMillis = sentMillis - write.begunMillis;
          write.time = String(Math.ceil(Number(nanos / bigNanosPerMilli) + 1 - ageMillis));
          write.hasLeaderTime = true;
        }
      }
      streams.after(nanos === null ? retryMillis : 0, () => {
        for (const write of writes) {
          this.#repeat(write);
        }
      });
    });
  }

  /**
   * A write that a newer one has replaced is not repeated, and shares the outcome of the newest.
   */
  #repeat(write: Write): void {
    let newest = write;
    while (newest.successor !== null) {
      newest = newest.successor;
    }
    if (newest === write) {
      assert(
        this.#writes.get(write.message.subject) === write,
        "a repeated retained message would replace a newer one",
      );
      this.#send(write);
    } else {
      write.successor = newest;
      whenFinished(newest, (isStored) => this.#finish(write, isStored));
    }
  }

  #finish(write: Write, isStored: boolean): void {
    const { message } = write;
    write.isStored = isStored;
    this.#backlogBytes -= writeOverheadBytes + messageBytes(message);
    if (this.#writes.get(message.subject) === write) {
      this.#writes.delete(message.subject);
    }
    if (this.#last === write) {
      this.#last = null;
    }
    for (const callback of write.callbacks.splice(0)) {
      callback(isStored);
    }
  }

  /**
   * Reads a page of the messages that match a pattern, after the writes that this server has begun.
   * After a dense page it filters the next one itself, because JetStream counts all remaining
   * matches for each batch.
   */
  read(
    pattern: string,
    { next: from, isDense }: RetainedCursor,
    onPage: (page: RetainedPage) => void,
  ): void {
    const { streams, clock } = this.#deps;
    const messages: Message[] = [];
    let next = from;
    const onMessage = (stored: StreamMessage): void => {
      next = stored.sequence + 1;
      const message = retainedOf(stored);
      if (message === null && stored.body.length > 0) {
        this.#deps.warn(
          `stream ${retainedStream} has messages without a valid ${header.flags} header, which are skipped`,
        );
      }
      if (
        message !== null &&
        (!isDense || matches(pattern, message.subject)) &&
        !isHiddenFrom(pattern, message.subject) &&
        !hasExpired(message, clock.wallMillis())
      ) {
        messages.push(message);
      }
    };
    const onEnd = (end: ReadEnd): void => {
      if (end === "failed") {
        this.#deps.onTrouble();
      }
      onPage({
        messages,
        next,
        end,
        isDense: end === "more" && messages.length * denseRatio >= next - from,
      });
    };
    const subjects = retainedPrefix + (isDense ? ">" : pattern);
    const begin = (): void =>
      from === firstPage.next
        ? streams.readLasts(retainedStream, subjects, onMessage, onEnd)
        : streams.read(retainedStream, subjects, from, onMessage, onEnd);
    if (this.#last === null) {
      begin();
    } else {
      whenFinished(this.#last, begin);
    }
  }
}

function whenFinished(write: Write, callback: (isStored: boolean) => void): void {
  if (write.isStored === null) {
    write.callbacks.push(callback);
  } else {
    callback(write.isStored);
  }
}

function linesOf({ message, time, check }: Write, nowMillis: number): string {
  const isDeletion = message.payload.length === 0;
  // The marker of a deletion replaces the old message, and then expires itself.
  const seconds = isDeletion ? 1 : secondsLeft(message, nowMillis);
  const entries = [
    [header.topic, topicOfSubject(message.subject) ?? ""],
    [header.flags, `${isDeletion ? "-" : ""}${(message.qos << 1) | 1}`],
    [header.lines, toBase64(message.lines)],
    [header.reply, message.reply],
    [header.expiry, message.expiresAtMillis === 0 ? "" : String(message.expiresAtMillis)],
    [header.time, check === undefined ? time : String(check.knownMillis)],
    [header.will, check === undefined ? "" : "1"],
    ["Nats-TTL", seconds === null ? "" : String(Math.max(1, seconds))],
  ];
  return entries.map(([name, value]) => (value === "" ? "" : `${name}:${value}\r\n`)).join("");
}

function retainedOf({ subject, headers, body }: StreamMessage): Message | null {
  const flags = headers.get(header.flags) ?? "";
  if (!/^[0-9a-f]{1,2}$/i.test(flags) || body.length === 0) {
    return null;
  }
  const expiry = headers.get(header.expiry);
  const lines = headers.get(header.lines);
  return {
    subject: subject.slice(retainedPrefix.length),
    reply: headers.get(header.reply) ?? "",
    lines: lines === undefined ? "" : (fromBase64(lines) ?? ""),
    payload: body.slice(),
    qos: qosIn(Number.parseInt(flags, 16) >> 1),
    retain: true,
    expiresAtMillis: expiry !== undefined && /^\d{1,15}$/.test(expiry) ? Number(expiry) : 0,
  };
}
