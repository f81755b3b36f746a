// Implements a small NATS client for the dashboard's sessions and for commands. It connects like
// any other client, so authentication, permissions, limits and accounts apply to it exactly as to
// the user's other connections.

import { concatBytes } from "../base/bytes.ts";
import { PendingTable } from "../base/pending-table.ts";
import { accepted, type Result, refused } from "../base/result.ts";
import { utf8Bytes } from "../base/text.ts";
import { type JsonObject, parseJsonObject } from "../formats/json-fields.ts";
import type { Host } from "../ports/host.ts";
import type { SocketHandlers } from "../ports/network.ts";
import { headerEntries, statusOf } from "../protocol/headers.ts";
import { type ServerLine, WireReader } from "./wire-reader.ts";

/** Size limit of one reply. */
const maxReplyBytes: number = 16 * 1024 * 1024;
export const maxPending = 32;
/** Leaves space for the rest of the line within the default max_control_line. */
export const maxSubjectLength = 3900;
const maxReplies = 1000;
/** One PONG follows CONNECT, and one follows the inbox subscription. */
const pongsToJoin = 2;
const tokenBytes = 12;
const noResponders = 503;
/** This also happens during a stream leader change, so a retry may reach the new leader. */
export const timeoutError = "the request timed out";
export const noRespondersError = "no responders for this subject";

const closedError = "the server closed the connection";
const inboxSid = "1";
const noHeaders: Uint8Array = new Uint8Array(0);
/**
 * A subject or name must have no ASCII whitespace, so that it stays one protocol argument. Servers
 * accept all other characters, such as U+00A0 and U+3000.
 */
export const protocolWord: RegExp = /^[^ \t\r\n\f]+$/;

export type ClientDeps = Pick<Host, "timers" | "random">;

export interface Transport {
  /** Accepts all the bytes. */
  send(bytes: Uint8Array): void;
  end(): void;
}

export type OpenTransport = (handlers: Pick<SocketHandlers, "data" | "close">) => Transport;

export type ReceivedMessage = Extract<ServerLine, { readonly kind: "message" }>;

export interface SubscriptionHandlers {
  onMessage(message: ReceivedMessage): void;
  /** The user may not subscribe to the subject, or has too many subscriptions. */
  onError(text: string): void;
}

/** Disposing unsubscribes, and drops the messages that are still in transit. */
export interface Subscription extends Disposable {
  /**
   * Makes the server end the subscription after this many further messages, counting those in
   * transit.
   */
  limitTo(messages: number): void;
}

export interface Answer {
  /** The status code in the header block; 0 if there is none. */
  readonly status: number;
  readonly headers: readonly (readonly [string, string])[];
  readonly payload: Uint8Array;
}

export interface Publication {
  readonly subject: string;
  readonly payload: Uint8Array;
  /** A complete header block. */
  readonly headers?: Uint8Array;
}

export interface Request extends Publication {
  readonly timeoutMillis: number;
  /** Collect all replies that arrive before the timeout, not only the first. */
  readonly isForAll?: boolean;
  /** The replies with other payloads are ignored. */
  readonly accepts?: (payload: Uint8Array) => boolean;
  /** Sends an idempotent request again at this interval. The first reply to any copy counts. */
  readonly resend?: { readonly millis: number; onResend(): void };
}

export interface Joined {
  readonly account: string;
  readonly isSystem: boolean;
}

type Outcome = Result<readonly Answer[], string>;

interface Pending {
  readonly subject: string;
  readonly answers: Answer[];
  readonly isForAll: boolean;
  readonly accepts: Request["accepts"];
  finish(outcome: Outcome): void;
}

export class ClientConnection {
  /** Undefined until INFO is received. */
  #info: JsonObject | undefined;
  readonly #deps: ClientDeps;
  readonly #transport: Transport;
  /** By sid. */
  readonly #subscriptions: Map<string, SubscriptionHandlers & { readonly subject: string }> =
    new Map();
  /** The publishes that wait for a PONG, oldest first. */
  readonly #flushes: {
    readonly subject: string;
    error: string | null;
    resolve(error: string | null): void;
  }[] = [];
  readonly #reader: WireReader = new WireReader(maxReplyBytes);
  readonly #pending = new PendingTable<string, Pending>();
  readonly #greeted: PromiseWithResolvers<void> = Promise.withResolvers();
  readonly #onClosed: () => void;
  /** Disposed of when the connection closes. */
  readonly resources: DisposableStack = new DisposableStack();
  #joining: ((refusal: string | null) => void) | null = null;
  #inbox = "";
  #lastError = "";
  #isClosed = false;
  #next = 0;
  #pongs = 0;

  constructor(deps: ClientDeps, open: OpenTransport, onClosed: () => void) {
    this.#deps = deps;
    this.#onClosed = onClosed;
    this.#transport = open({ data: (chunk) => this.#read(chunk), close: () => this.#closed() });
  }

  /** The nonce that an nkey signs to log in; "" if the server sent none. */
  async nonce(): Promise<string> {
    await this.#greeted.promise;
    return String(this.#info?.["nonce"] ?? "");
  }

  /**
   * `credentials` are CONNECT fields, including the name of the client. The refusal is the server's
   * error message.
   */
  async join(credentials: JsonObject, inboxPrefix: string): Promise<Result<Joined, string>> {
    await this.#greeted.promise;
    const token = this.#deps.random.bytes(tokenBytes).toHex();
    this.#inbox = `${inboxPrefix}.${token}.`;
    const connect = {
      ...credentials,
      verbose: false,
      pedantic: false,
      echo: true,
      headers: true,
      no_responders: true,
      protocol: 1,
      version: "",
    };
    const { promise, resolve } = Promise.withResolvers<string | null>();
    this.#joining = resolve;
    // The server reports the user's account in a second INFO after the first PONG, so wait for a
    // second PONG.
    this.#send(
      `CONNECT ${JSON.stringify(connect)}\r\nPING\r\nSUB ${this.#inbox}* ${inboxSid}\r\nPING\r\n`,
    );
    const refusal = this.#isClosed ? closedError : await promise;
    return refusal === null
      ? accepted({
          account: String(this.#info?.["remote_account"] ?? ""),
          isSystem: this.#info?.["acc_is_sys"] === true,
        })
      : refused(refusal);
  }

  /** Requests run concurrently: one that is waiting for its reply does not block others. */
  request(wanted: Request): Promise<Outcome> {
    const error = this.#errorFor(wanted);
    if (error !== null) {
      return Promise.resolve(refused(error));
    }
    const { promise, resolve } = Promise.withResolvers<Outcome>();
    this.#next += 1;
    const reply = `${this.#inbox}${this.#next}`;
    const { subject, timeoutMillis, isForAll = false, accepts, resend } = wanted;
    const answers: Answer[] = [];
    const resending =
      resend &&
      this.#deps.timers.every(resend.millis, () => {
        resend.onResend();
        this.#publish(wanted, reply);
      });
    const finish = (outcome: Outcome): void => {
      resending?.[Symbol.dispose]();
      resolve(outcome);
    };
    const pending: Pending = { subject, answers, isForAll, accepts, finish };
    this.#pending.add(reply, pending, this.#deps.timers, timeoutMillis, () =>
      finish(answers.length > 0 ? accepted(answers) : refused(timeoutError)),
    );
    this.#publish(wanted, reply);
    return promise;
  }

  /** Resolves with null when the server has accepted the message, and otherwise with the error. */
  publish(message: Publication): Promise<string | null> {
    const error = this.#errorFor(message);
    if (error !== null) {
      return Promise.resolve(error);
    }
    const { promise, resolve } = Promise.withResolvers<string | null>();
    this.#flushes.push({ subject: message.subject, error: null, resolve });
    this.#publish(message, "");
    this.#send("PING\r\n");
    return promise;
  }

  /** Publishes a small message without waiting for the server. The subjects must be valid. */
  post(message: Publication, reply = ""): void {
    if (!this.#isClosed) {
      this.#publish(message, reply);
    }
  }

  /** Like `post`, for several messages in one write. */
  postAll(messages: readonly Publication[], replyOf: (at: number) => string): void {
    if (!this.#isClosed && messages.length > 0) {
      const parts = messages.flatMap((message, at) => wirePartsOf(message, replyOf(at)));
      this.#transport.send(concatBytes(parts));
    }
  }

  /** A new subject to subscribe to, under the connection's inbox prefix. */
  newInbox(): string {
    this.#next += 1;
    return `${this.#inbox}s.${this.#next}`;
  }

  /** The subject must be valid. */
  subscribe(subject: string, handlers: SubscriptionHandlers): Subscription {
    this.#next += 1;
    const sid = `s${this.#next}`;
    let received = 0;
    const onMessage = (message: ReceivedMessage): void => {
      received += 1;
      handlers.onMessage(message);
    };
    this.#subscriptions.set(sid, { ...handlers, onMessage, subject });
    this.#send(`SUB ${subject} ${sid}\r\n`);
    return {
      limitTo: (messages) => this.#send(`UNSUB ${sid} ${received + messages}\r\n`),
      [Symbol.dispose]: (): void => {
        if (this.#subscriptions.delete(sid) && !this.#isClosed) {
          this.#send(`UNSUB ${sid}\r\n`);
        }
      },
    };
  }

  /** The size is checked here because the server would close the connection. */
  #errorFor({ subject, payload, headers = noHeaders }: Publication): string | null {
    const { maxPayload } = this;
    if (this.#isClosed) {
      return closedError;
    }
    if (!protocolWord.test(subject) || subject.length > maxSubjectLength) {
      return "invalid subject";
    }
    if (payload.length + headers.length > maxPayload) {
      return `the message is larger than max_payload (${maxPayload} bytes)`;
    }
    return this.#pending.size + this.#flushes.length >= maxPending
      ? "too many concurrent requests"
      : null;
  }

  get maxPayload(): number {
    return Number(this.#info?.["max_payload"]);
  }

  get serverInfo(): JsonObject {
    return this.#info ?? {};
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  close(): void {
    this.#transport.end();
  }

  #publish(message: Publication, reply: string): void {
    for (const part of wirePartsOf(message, reply)) {
      this.#transport.send(part);
    }
  }

  #send(text: string): void {
    this.#transport.send(utf8Bytes(text));
  }

  // --- input from the server

  #read(chunk: Uint8Array): void {
    const lines = this.#reader.read(chunk);
    if (lines === null) {
      this.#lastError = "the response is too large";
      this.close();
    }
    for (const line of lines ?? []) {
      this.#onLine(line);
    }
  }

  #onLine(line: ServerLine): void {
    switch (line.kind) {
      case "info": {
        const info = parseJsonObject(line.json);
        this.#info = info.ok ? { ...this.#info, ...info.value } : this.#info;
        this.#greeted.resolve();
        break;
      }
      case "ping":
        this.#send("PONG\r\n");
        break;
      case "pong":
        this.#pongs += 1;
        if (this.#pongs === pongsToJoin) {
          this.#joined(this.#lastError === "" ? null : this.#lastError);
        } else {
          const flush = this.#flushes.shift();
          flush?.resolve(flush.error);
        }
        break;
      case "error":
        this.#lastError = line.text;
        this.#fail(line.text);
        break;
      case "message":
        if (line.sid === inboxSid) {
          this.#answer(line.subject, line.header, line.payload);
        } else {
          this.#subscriptions.get(line.sid)?.onMessage(line);
        }
        break;
      default:
        break;
    }
  }

  #joined(refusal: string | null): void {
    this.#joining?.(refusal);
    this.#joining = null;
  }

  /**
   * A permissions error names only the subject, so it is attributed to the latest request on that
   * subject.
   */
  #fail(text: string): void {
    const subject = /^Permissions Violation for Publish to "(.*)"$/s.exec(text)?.[1];
    const [flush] = this.#flushes;
    if (flush !== undefined && flush.subject === subject) {
      flush.error = text;
    } else {
      const reply = this.#pending
        .keys()
        .findLast((key) => this.#pending.get(key)?.subject === subject);
      this.#pending.take(reply ?? "")?.finish(refused(text));
    }
    const subscriptions = [...this.#subscriptions.values()];
    const denied = /^Permissions Violation for Subscription to "(.*)"$/s.exec(text)?.[1];
    const failed = /^maximum subscriptions exceeded/i.test(text)
      ? subscriptions.slice(-1)
      : subscriptions.filter((one) => one.subject === denied);
    for (const { onError } of failed) {
      onError(text);
    }
  }

  #answer(reply: string, header: Uint8Array, payload: Uint8Array): void {
    const pending = this.#pending.get(reply);
    if (pending === undefined) {
      return;
    }
    const status = header.length === 0 ? 0 : statusOf(header).code;
    if (status === noResponders && payload.length === 0) {
      this.#pending.take(reply)?.finish(refused(noRespondersError));
      return;
    }
    if (pending.accepts?.(payload) === false) {
      return;
    }
    const headers = header.length === 0 ? [] : headerEntries(header);
    pending.answers.push({ status, headers, payload });
    if (!pending.isForAll || pending.answers.length >= maxReplies) {
      this.#pending.take(reply)?.finish(accepted(pending.answers));
    }
  }

  #closed(): void {
    this.#isClosed = true;
    this.#greeted.resolve();
    const reason = this.#lastError || closedError;
    this.#joined(reason);
    for (const pending of this.#pending.takeAll()) {
      pending.finish(refused(reason));
    }
    for (const { resolve } of this.#flushes.splice(0)) {
      resolve(reason);
    }
    this.resources.dispose();
    this.#onClosed();
  }
}

function wirePartsOf(
  { subject, payload, headers = noHeaders }: Publication,
  reply: string,
): readonly Uint8Array[] {
  const subjects = reply === "" ? subject : `${subject} ${reply}`;
  const line =
    headers.length === 0
      ? `PUB ${subjects} ${payload.length}\r\n`
      : `HPUB ${subjects} ${headers.length} ${headers.length + payload.length}\r\n`;
  return [utf8Bytes(line), headers, payload, utf8Bytes("\r\n")].filter(({ length }) => length > 0);
}
