// Uses JetStream the way a client does, through its public subjects. The streams may therefore be
// on this server, elsewhere in the cluster, or behind a leaf node link. No callback is called after
// the client was disposed of.

import { PendingTable } from "../../base/pending-table.ts";
import { textOfBytes, utf8Bytes } from "../../base/text.ts";
import { TimerSet } from "../../base/timer.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import type { PassingMessage } from "../../broker/message.ts";
import { isJsonObject, type JsonObject, parseJsonObject } from "../../formats/json-fields.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Timers } from "../../ports/timers.ts";
import { HeaderLookup } from "../message/message.ts";
import { internalPrefix } from "../message/topics.ts";

/** The pause before a request that got no reply is repeated. */
export const retryMillis = 100;
/** The limits of one batch of a direct get. */
const readBatchSize = 1024;
const readBatchBytes = 512 * 1024;
/** The status of a `multi_last` get that matches more subjects than one response may have. */
const tooManyResults = "413";
/** A slow reply postpones timeouts by up to this time, plus that of its bytes on a thin line. */
const replyGapMillis = 2000;
const thinLineBytesPerMilli = 8;
/** One slow reply from JetStream postpones the timeouts of MQTT's requests by at most this time. */
const maxPostponementMillis = 60_000;

export interface StreamClientDeps {
  readonly client: InternalClient;
  readonly clock: Clock;
  readonly timers: Timers;
  /** "$JS.API", or the prefix of a domain. */
  readonly apiPrefix: string;
  /** Unique to this object among all servers. */
  readonly id: string;
  readonly timeoutMillis: number;
}

export type Reply =
  | { readonly kind: "ok"; readonly body: JsonObject }
  | {
      readonly kind: "error";
      readonly code: number;
      readonly description: string;
      readonly isTemporary: boolean;
      readonly body: JsonObject;
    }
  /** Nothing is known about the outcome. */
  | { readonly kind: "none" };

/** A message of a stream. `body` is a view that is valid only during the callback. */
export interface StreamMessage {
  readonly sequence: number;
  readonly subject: string;
  readonly headers: HeaderLookup;
  readonly body: Uint8Array;
}

/** "more" means that the batch was full. */
export type ReadEnd = "complete" | "more" | "failed";

/**
 * Null is a timeout. `finish` ends the request. It is called before the caller's last callback,
 * which may throw.
 */
type OnReply = (reply: PassingMessage | null, finish: () => void) => void;

/** Transient JetStream errors: no meta leader, an offline stream, too many requests. */
const temporaryErrors: readonly number[] = [10008, 10009, 10118, 10167];

/** The storage limit of the account or of the server is reached. */
export function isStorageFull(reply: Reply): boolean {
  return reply.kind === "error" && (reply.code === 10002 || reply.code === 10023);
}

/**
 * Returns the header line that lets a write to the session log exceed the storage limits by this
 * much.
 */
export function overdraftLine(bytes: number): string {
  return `Nmqtt-Overdraft: ${bytes}\r\n`;
}

export class StreamClient implements Disposable {
  readonly #deps: StreamClientDeps;
  readonly #replyPrefix: string;
  readonly #subscription: Disposable;
  /** By reply subject. */
  readonly #requests = new PendingTable<string, (reply: PassingMessage | null) => void>();
  readonly #timers = new TimerSet();
  #next = 0;
  /** The requests from this number on do not time out before this time. */
  #postponed = { from: 0, untilMillis: 0 };
  /** The fields of the latest reply's subject, which all replies of a batch share. */
  #lastReply = { subject: "", from: 0, sentMillis: 0, sentBytes: 0 };
  #isClosed = false;

  constructor(deps: StreamClientDeps) {
    this.#deps = deps;
    // An inbox below $MQTT does not match the filter "#" of an MQTT client.
    this.#replyPrefix = `${internalPrefix}reply.${deps.id}.`;
    this.#subscription = deps.client.subscribe(`${this.#replyPrefix}*`, {
      deliver: (reply) => {
        this.#postponeTimeouts(reply);
        this.#receive(reply.subject, reply);
      },
    });
  }

  [Symbol.dispose](): void {
    this.#isClosed = true;
    this.#subscription[Symbol.dispose]();
    this.#timers.close();
    this.#requests.takeAll();
  }

  /** Runs the action at the end of the turn, outside any delivery. */
  soon(action: () => void): void {
    this.#deps.timers.endOfTurn(() => {
      if (!this.#isClosed) {
        action();
      }
    });
  }

  after(millis: number, action: () => void): void {
    this.#timers.add(this.#deps.timers, millis, action);
  }

  /** `name` is the part of the subject after the API prefix. */
  api(name: string, request: object | null, onReply: (reply: Reply) => void): void {
    this.publish(
      `${this.#deps.apiPrefix}.${name}`,
      request === null ? "" : JSON.stringify(request),
      "",
      onReply,
    );
  }

  /** `lines` are header lines. The callback may be called before this returns. */
  publish(
    subject: string,
    body: Uint8Array | string,
    lines: string,
    onReply: (reply: Reply) => void,
    timeoutMillis?: number,
  ): void {
    const receive: OnReply = (reply, finish) => {
      finish();
      onReply(replyOf(reply));
    };
    this.#request(subject, body, lines, receive, timeoutMillis);
  }

  /** Reads one batch of the messages from a sequence on that match a pattern. */
  read(
    stream: string,
    pattern: string,
    from: number,
    onMessage: (message: StreamMessage) => void,
    onEnd: (end: ReadEnd) => void,
    timeoutMillis?: number,
  ): void {
    const selector = { seq: from, next_by_subj: pattern };
    this.#readBatch(stream, selector, onMessage, (end) => onEnd(end), timeoutMillis);
  }

  /**
   * Like `read` from the first sequence, for a stream with one message per subject. Its subject
   * tree lists up to a batch of matches without a scan. After "more", continue with `read`.
   */
  readLasts(
    stream: string,
    pattern: string,
    onMessage: (message: StreamMessage) => void,
    onEnd: (end: ReadEnd) => void,
  ): void {
    let [listed, received] = [0, 0];
    const count = (message: StreamMessage): void => {
      listed ||= Number(message.headers.get("Nats-Num-Pending")) + 1;
      received += 1;
      onMessage(message);
    };
    this.#readBatch(stream, { multi_last: [pattern] }, count, (end, status) => {
      if (status === tooManyResults) {
        this.read(stream, pattern, 1, onMessage, onEnd);
      } else if (status === "204" && (received === 0 || received < listed)) {
        // A listed message is skipped if it has been replaced meanwhile. Its successor comes later.
        onEnd("more");
      } else {
        onEnd(end);
      }
    });
  }

  #readBatch(
    stream: string,
    selector: object,
    onMessage: (message: StreamMessage) => void,
    onEnd: (end: ReadEnd, status: string) => void,
    timeoutMillis?: number,
  ): void {
    const request = { ...selector, batch: readBatchSize, max_bytes: readBatchBytes };
    let previous = 0;
    const receive: OnReply = (reply, finish) => {
      const { status, headers } = headOf(reply);
      // Each message names the one before it, which reveals replies that were lost on the way.
      const isInOrder = Number(headers.get("Nats-Last-Sequence") ?? previous) === previous;
      if (reply !== null && status === "" && isInOrder) {
        const message = streamMessageOf(reply, headers);
        previous = message.sequence;
        onMessage(message);
        return;
      }
      finish();
      const isComplete =
        status === "404" ||
        (status === "204" && isInOrder && headers.get("Nats-Num-Pending") === "0");
      if (isComplete) {
        onEnd("complete", status);
      } else {
        onEnd(status === "204" ? "more" : "failed", status);
      }
    };
    this.#request(
      `${this.#deps.apiPrefix}.DIRECT.GET.${stream}`,
      JSON.stringify(request),
      "",
      receive,
      timeoutMillis,
    );
  }

  readLast(
    stream: string,
    subject: string,
    onResult: (result: StreamMessage | "absent" | "failed") => void,
  ): void {
    const request = JSON.stringify({ last_by_subj: subject });
    this.#request(`${this.#deps.apiPrefix}.DIRECT.GET.${stream}`, request, "", (reply, finish) => {
      finish();
      const { status, headers } = headOf(reply);
      if (reply !== null && status === "") {
        onResult(streamMessageOf(reply, headers));
      } else {
        onResult(status === "404" ? "absent" : "failed");
      }
    });
  }

  #request(
    subject: string,
    body: Uint8Array | string,
    lines: string,
    onReply: OnReply,
    timeoutMillis: number = this.#deps.timeoutMillis,
  ): void {
    if (this.#isClosed) {
      return;
    }
    const { client, clock, timers } = this.#deps;
    this.#next += 1;
    const number = this.#next;
    // The subject describes the request, because its reply may arrive after it is forgotten.
    const reply = `${this.#replyPrefix}${number}_${Math.floor(clock.monotonicMillis())}_${body.length}`;
    const receive = (message: PassingMessage | null): void =>
      onReply(message, () => this.#requests.take(reply));
    const onTimeout = (): void => {
      const leftMillis = this.#postponed.untilMillis - clock.monotonicMillis();
      if (number >= this.#postponed.from && leftMillis > 0) {
        this.#requests.add(reply, receive, timers, Math.ceil(leftMillis), onTimeout);
      } else {
        receive(null);
      }
    };
    this.#requests.add(reply, receive, timers, timeoutMillis, onTimeout);
    const headers = utf8Bytes(lines === "" ? "" : `NATS/1.0\r\n${lines}\r\n`);
    if (client.publish(subject, body, { reply, headers }) <= 0) {
      this.#receive(reply, null);
    }
  }

  /**
   * After a slow reply, the rest of its batch and the later requests are probably queued and not
   * lost. Repeating them would fill a thin line with replies that all arrive too late. The size
   * limits the wait, because an outage also delays replies, and does lose requests.
   */
  #postponeTimeouts({ subject, body }: PassingMessage): void {
    const nowMillis = this.#deps.clock.monotonicMillis();
    if (subject !== this.#lastReply.subject) {
      const fields = subject.slice(this.#replyPrefix.length).split("_");
      const [from = 0, sentMillis = nowMillis, sentBytes = 0] = fields.map(Number);
      this.#lastReply = { subject, from, sentMillis, sentBytes };
    }
    const { from, sentMillis, sentBytes } = this.#lastReply;
    const gapMillis = replyGapMillis + (sentBytes + body.length) / thinLineBytesPerMilli;
    const untilMillis =
      nowMillis + Math.min(2 * (nowMillis - sentMillis), gapMillis, maxPostponementMillis);
    if (untilMillis > this.#postponed.untilMillis) {
      this.#postponed = { from, untilMillis };
    }
  }

  #receive(subject: string, reply: PassingMessage | null): void {
    this.#requests.get(subject)?.(reply);
  }
}

export function replyOf(reply: PassingMessage | null): Reply {
  const parsed = parseJsonObject(reply?.bodyText() ?? "");
  if (!parsed.ok) {
    return { kind: "none" };
  }
  const error = parsed.value["error"];
  if (!isJsonObject(error)) {
    return { kind: "ok", body: parsed.value };
  }
  const code = Number(error["err_code"]);
  return {
    kind: "error",
    code,
    description: String(error["description"]),
    isTemporary: temporaryErrors.includes(code),
    body: parsed.value,
  };
}

/** The status is "" for a message, and "none" if there is no reply or it is not from a stream. */
function headOf(reply: PassingMessage | null): {
  readonly status: string;
  readonly headers: HeaderLookup;
} {
  const block = reply === null ? "" : textOfBytes(reply.headers);
  const headers = new HeaderLookup(block);
  const status = /^NATS\/1\.0 (\d{3})/.exec(block)?.[1];
  return {
    status: status ?? (/^\d{1,15}$/.test(headers.get("Nats-Sequence") ?? "") ? "" : "none"),
    headers,
  };
}

function streamMessageOf(reply: PassingMessage, headers: HeaderLookup): StreamMessage {
  return {
    sequence: Number(headers.get("Nats-Sequence")),
    subject: headers.get("Nats-Subject") ?? "",
    headers,
    body: reply.body,
  };
}
