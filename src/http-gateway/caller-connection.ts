// Implements the NATS connection of an HTTP caller, over an in-process pipe. Unrelated requests
// share it, so it rejects anything for which the server would close it. Every method rejects with
// HttpFailure.

import { unreachable } from "../base/assert.ts";
import { concatBytes } from "../base/bytes.ts";
import { newNuid } from "../base/ids.ts";
import { PendingTable } from "../base/pending-table.ts";
import { utf8Bytes } from "../base/text.ts";
import type { Publication, ReceivedMessage } from "../client/client-connection.ts";
import { type ServerLine, WireReader } from "../client/wire-reader.ts";
import { Fields, type JsonObject, parseJsonObject } from "../formats/json-fields.ts";
import type { Host } from "../ports/host.ts";
import type { Socket, SocketHandlers } from "../ports/network.ts";
import { statusOf } from "../protocol/headers.ts";
import { violation } from "../protocol/violation.ts";
import { Confirmations } from "./confirmations.ts";
import { HttpFailure, noResponders, protocolFailure } from "./http-failure.ts";

/** The described parameters exclude all whitespace and control characters, not only separators. */
export const callerWord: RegExp = /^[^\s\p{Cc}]+$/u;

/** Longer than the server holds a request while a stream has no leader. */
const maxOperationMillis = 8000;
/** The server's own limit on a pending login normally applies first. */
const maxLoginMillis = 45_000;
/** A caller counts as throttled for this long after a message has waited for a rate limit. */
const throttledMillis = 100;
/** A larger payload is written separately from its protocol line, which saves a copy. */
const maxJoinedBytes: number = 16 * 1024;

export const noBytes: Uint8Array = new Uint8Array(0);
const ping = utf8Bytes("PING\r\n");
const pong = utf8Bytes("PONG\r\n");
const lineEnd = utf8Bytes("\r\n");
const connectionClosed = new HttpFailure(503, "the server closed the connection");
const timedOut = new HttpFailure(504, "the request timed out");

/** Sends a request without a permission check. The reply is null if there are no responders. */
export type ServerRequest = (
  subject: string,
  body: string,
  onReply: (text: string | null) => void,
) => Disposable | null;

/** What a client library would know from its configuration, or could not know at all. */
export interface ClientFacts {
  maxControlLine(): number;
  /** Null if the client is no longer connected. */
  maxPayload(clientId: number): number | null;
  /** The patterns to which the client may subscribe; empty if they are not restricted. */
  allowedSubscriptions(clientId: number): readonly string[];
  /** The result is another object after the client's permissions have changed. */
  permissions(clientId: number): object | null;
  /** An auth callout or an OIDC issuer vouched for the login. Neither reports a revocation. */
  isLoginDelegated(clientId: number): boolean;
  /** The result acts in the client's account, also after the client has disconnected. */
  serverRequestFor(clientId: number): ServerRequest;
  wasThrottledSince(clientId: number, monotonicMillis: number): boolean;
}

export interface CallerConnectionDeps {
  readonly host: Pick<Host, "clock" | "timers" | "random" | "openPipe">;
  readonly clients: ClientFacts;
  readonly address: string;
  readonly pipeBytes: number;
  accept(socket: Socket): SocketHandlers;
  onClosed(reason: HttpFailure): void;
}

export interface Receiver {
  /**
   * Set if its messages cannot be requested again, so that a stopping server sends those that wait.
   * Returns the bytes that it has not passed to the system yet.
   */
  readonly bufferedBytes?: () => number;
  add(message: ReceivedMessage): void;
  /**
   * The connection is closing. If the gateway closes it, the receiver can still send a last
   * message.
   */
  fail(failure: HttpFailure): void;
}

/** Waits either for the server to accept an operation, or for a reply. */
interface Waiter {
  onAccepted?(): void;
  onReply?(message: ReceivedMessage): void;
  reject(failure: HttpFailure): void;
}

export class CallerConnection {
  /** Only for account-streams.ts. */
  requestAsServer: ServerRequest;
  readonly #deps: CallerConnectionDeps;
  readonly #socket: Socket;
  /** The server enforces max_payload. */
  readonly #reader = new WireReader(Number.POSITIVE_INFINITY, true);
  readonly #confirmations: Confirmations;
  readonly #waiters = new PendingTable<number, Waiter>();
  /** By sid. */
  readonly #receivers: Map<string, Receiver> = new Map();
  /** Subscribed on first use, because a user who only publishes may have no inbox. */
  #replyInbox: Promise<string> | null = null;
  /** In "finishing", the receivers pass on their last messages, and the pipe is no longer read. */
  #state: "connecting" | "open" | "finishing" | "closing" | "closed" = "connecting";
  #closeReason: HttpFailure = connectionClosed;
  #clientId = 0;
  #lastId = 0;

  constructor(deps: CallerConnectionDeps) {
    const { host, clients, address, accept, pipeBytes } = deps;
    this.#deps = deps;
    this.requestAsServer = clients.serverRequestFor(this.#clientId);
    this.#confirmations = new Confirmations({
      clock: host.clock,
      timers: host.timers,
      ping: () => this.#write(ping),
      wasThrottledSince: (millis) => clients.wasThrottledSince(this.#clientId, millis),
    });
    const handlers: SocketHandlers = {
      data: (chunk) => this.#read(chunk),
      drain: () => undefined,
      close: () => this.close(),
    };
    this.#socket = host.openPipe({
      accept,
      address,
      capacity: pipeBytes,
      dial: () => handlers,
      bufferedBytes: () =>
        this.#receivers
          .values()
          .reduce((sum, { bufferedBytes }) => sum + (bufferedBytes?.() ?? 0), 0),
    });
  }

  /** Throws if the server has closed the connection. */
  get maxPayload(): number {
    const bytes = this.#deps.clients.maxPayload(this.#clientId);
    if (bytes === null) {
      throw this.#closeReason;
    }
    return bytes;
  }

  get permissions(): object | null {
    return this.#deps.clients.permissions(this.#clientId);
  }

  get isLoginDelegated(): boolean {
    return this.#deps.clients.isLoginDelegated(this.#clientId);
  }

  get isThrottled(): boolean {
    const { clients, host } = this.#deps;
    return clients.wasThrottledSince(
      this.#clientId,
      host.clock.monotonicMillis() - throttledMillis,
    );
  }

  async logIn(credentials: JsonObject): Promise<void> {
    const options = {
      ...credentials,
      name: "http-gateway",
      lang: "http",
      verbose: false,
      pedantic: false,
      headers: true,
      no_responders: true,
    };
    await this.#confirmed(
      [utf8Bytes(`CONNECT ${JSON.stringify(options)}\r\n`)],
      [],
      maxLoginMillis,
    ).catch((error: unknown) => {
      throw error === timedOut ? protocolFailure(violation.loginUnavailable.text) : error;
    });
    if (this.#state === "connecting") {
      this.#state = "open";
      this.requestAsServer = this.#deps.clients.serverRequestFor(this.#clientId);
    }
  }

  /** Resolves when the server has accepted the message. */
  async publish(message: Publication, reply = ""): Promise<void> {
    await this.#confirmed(this.#encode(message, reply), [message.subject, reply]);
  }

  async request(
    message: Publication,
    timeoutMillis: number = maxOperationMillis,
  ): Promise<ReceivedMessage> {
    this.#replyInbox ??= this.#subscribeToReplies();
    const inbox = await this.#replyInbox;
    const id = ++this.#lastId;
    const reply = `${inbox}.${id}`;
    const parts = this.#encode(message, reply);
    const response = await new Promise<ReceivedMessage>((onReply, reject) => {
      this.#send(id, parts, [message.subject, reply], { onReply, reject }, timeoutMillis);
    });
    if (isStatus(response) && statusOf(response.header).code === 503) {
      throw noResponders;
    }
    return response;
  }

  /** Resolves when the subscription exists. */
  async subscribe(subject: string, queue: string, receiver: Receiver): Promise<Disposable> {
    const sid = String(++this.#lastId);
    const line = this.#line("SUB", [subject, queue, sid]);
    const unsubscribe = (): void => {
      if (this.#receivers.delete(sid)) {
        this.#write(utf8Bytes(`UNSUB ${sid}\r\n`));
      }
    };
    this.#receivers.set(sid, receiver);
    try {
      await this.#confirmed([line], [subject]);
    } catch (error) {
      unsubscribe();
      throw error;
    }
    return { [Symbol.dispose]: unsubscribe };
  }

  /**
   * Uses the private inbox prefix in the user's permissions, if there is one. A grant's prefix is
   * the last in the list.
   */
  newInbox(): string {
    const { clients, host } = this.#deps;
    const own = clients
      .allowedSubscriptions(this.#clientId)
      .findLast((pattern) => /^_INBOX[^*\s]+\.>$/.test(pattern));
    return `${own?.slice(0, -2) ?? "_INBOX"}.${newNuid(host.random)}`;
  }

  /** Messages then wait in the server, where its limits for slow consumers apply. */
  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    if (this.#state !== "finishing") {
      this.#socket.resume();
    }
  }

  /**
   * Ends the subscriptions, and then their receivers, after the messages that wait in the server.
   * The pipe stays open until the request ends, so that a stopping server waits for the reader. If
   * no receiver takes those messages, it closes at once.
   */
  endAfterBacklog(reason: HttpFailure): void {
    if (!this.#receivers.values().some(({ bufferedBytes }) => bufferedBytes !== undefined)) {
      this.close(reason);
      return;
    }
    const lines = Array.from(this.#receivers.keys(), (sid) => utf8Bytes(`UNSUB ${sid}\r\n`));
    this.#confirmations.add({
      subjects: [],
      isAwaited: () => true,
      settle: () => {
        this.#state = "finishing";
        this.pause();
        this.#failReceivers(reason);
      },
    });
    this.#write(concatBytes([...lines, ping]));
  }

  #failReceivers(reason: HttpFailure): void {
    for (const receiver of this.#receivers.values()) {
      receiver.fail(reason);
    }
  }

  close(reason: HttpFailure = connectionClosed): void {
    if (this.#state === "closing" || this.#state === "closed") {
      return;
    }
    // An operation that was already sent may have taken effect.
    const interrupted = this.#state === "open" ? new HttpFailure(504, reason.message) : reason;
    this.#state = "closing";
    this.#closeReason = reason;
    this.#failReceivers(reason);
    this.#state = "closed";
    for (const waiter of this.#waiters.takeAll()) {
      waiter.reject(interrupted);
    }
    this.#confirmations.close();
    this.#socket.end();
    this.#deps.onClosed(reason);
  }

  async #subscribeToReplies(): Promise<string> {
    const inbox = this.newInbox();
    const add = (message: ReceivedMessage): void => {
      const id = Number(message.subject.slice(inbox.length + 1));
      if (this.#waiters.get(id)?.onReply !== undefined) {
        this.#waiters.take(id)?.onReply?.(message);
      }
    };
    try {
      await this.subscribe(`${inbox}.*`, "", { add, fail: () => undefined });
    } catch (error) {
      this.#replyInbox = null;
      throw error;
    }
    return inbox;
  }

  // --- output

  #encode({ subject, payload, headers = noBytes }: Publication, reply: string): Uint8Array[] {
    const size = headers.length + payload.length;
    if (size > this.maxPayload) {
      throw tooLarge(this.maxPayload);
    }
    const line =
      headers.length === 0
        ? this.#line("PUB", [subject, reply, `${size}`])
        : this.#line("HPUB", [subject, reply, `${headers.length}`, `${size}`]);
    return [line, headers, payload, lineEnd];
  }

  /** Every protocol line with a caller's text is built here. Empty arguments are omitted. */
  #line(verb: string, words: readonly string[]): Uint8Array {
    const given = words.filter((word) => word !== "");
    if (!given.every((word) => callerWord.test(word))) {
      throw new HttpFailure(400, "a subject or name contains whitespace or a control character");
    }
    const line = utf8Bytes(`${verb} ${given.join(" ")}\r\n`);
    if (line.length > this.#deps.clients.maxControlLine()) {
      throw new HttpFailure(400, "the subject is too long for max_control_line");
    }
    return line;
  }

  #confirmed(
    parts: Uint8Array[],
    subjects: readonly string[],
    millis = maxOperationMillis,
  ): Promise<void> {
    return new Promise((onAccepted, reject) => {
      this.#send(++this.#lastId, parts, subjects, { onAccepted, reject }, millis);
    });
  }

  #send(
    id: number,
    parts: Uint8Array[],
    subjects: readonly string[],
    waiter: Waiter,
    millis: number,
  ): void {
    if (this.#state === "closed") {
      waiter.reject(this.#closeReason);
      return;
    }
    this.#waiters.add(id, waiter, this.#deps.host.timers, millis, () => waiter.reject(timedOut));
    this.#confirmations.add({
      subjects,
      isAwaited: () => this.#waiters.get(id) !== undefined,
      settle: (failure) => {
        if (failure !== null) {
          this.#waiters.take(id)?.reject(failure);
        } else if (waiter.onAccepted !== undefined) {
          this.#waiters.take(id)?.onAccepted?.();
        }
      },
    });
    parts.push(ping);
    if (parts.some(({ length }) => length > maxJoinedBytes)) {
      for (const part of parts.filter(({ length }) => length > 0)) {
        this.#write(part);
      }
    } else {
      this.#write(concatBytes(parts));
    }
  }

  #write(bytes: Uint8Array): void {
    const written = this.#socket.write(bytes, 0, bytes.length);
    // If the server has closed its end, the reason is still to be read.
    if (written >= 0 && written < bytes.length) {
      this.close();
    }
  }

  // --- input

  #read(chunk: Uint8Array): void {
    for (const line of this.#reader.read(chunk) ?? []) {
      this.#onLine(line);
    }
  }

  #onLine(line: ServerLine): void {
    switch (line.kind) {
      case "message":
        this.#receivers.get(line.sid)?.add(line);
        break;
      case "pong":
        this.#confirmations.onPong();
        break;
      case "ping":
        this.#write(pong);
        break;
      case "error":
        this.#onError(line.text);
        break;
      case "info": {
        const info = parseJsonObject(line.json);
        this.#clientId ||= info.ok ? new Fields(info.value).number("client_id", 0) : 0;
        break;
      }
      default:
        unreachable(line);
    }
  }

  #onError(text: string): void {
    const failure = protocolFailure(text);
    // An error that names a sid reports a subscription that a reload has revoked.
    const isDenial = failure.status === 403 && !text.includes(' (sid "');
    if (isDenial || text === violation.tooManySubscriptions.text) {
      this.#confirmations.onRejected(failure);
    } else {
      this.close(failure);
    }
  }
}

/**
 * Whether the message can be a status from the server. A stored message may have a status line too,
 * but has a reply subject.
 */
export function isStatus({ header, payload, reply }: ReceivedMessage): boolean {
  return header.length > 0 && payload.length === 0 && reply === "";
}

export function tooLarge(maxPayload: number): HttpFailure {
  return new HttpFailure(413, `the message is larger than max_payload (${maxPayload} bytes)`);
}
