// Implements the in-process NATS client that acts for a dashboard user. It connects like any other client, so authentication,
// permissions, limits and accounts apply to it exactly as to the user's other connections.

import { utf8Bytes } from "../../base/bytes.ts";
import { type JsonObject, parseJsonObject } from "../../base/decode.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import type { Pipe, Socket, SocketHandlers } from "../../ports/network.ts";
import type { Random } from "../../ports/random.ts";
import type { Timers } from "../../ports/timers.ts";
import { headerBlock, headerEntries, statusOf } from "../../protocol/headers.ts";
import { type ServerLine, WireReader } from "./wire-reader.ts";

/** Size limit of one reply. */
const maxReplyBytes: number = 16 * 1024 * 1024;
const maxPending = 32;
const maxReplies = 1000;
/** One PONG follows CONNECT, and one follows the inbox subscription. */
const pongsToJoin = 2;
const tokenBytes = 12;
const noResponders = 503;
/** This also happens during a stream leader change, so a retry may reach the new leader. */
export const timeoutError = "the request timed out";

export interface ClientDeps {
  /** Opens a client session. It is refused anonymous logins while `requiresSecret` returns true. */
  readonly accept: (socket: Socket, requiresSecret: () => boolean) => SocketHandlers;
  readonly openPipe: (pipe: Pipe) => Socket;
  readonly timers: Timers;
  readonly random: Random;
}

export interface Answer {
  /** The status code in the header block; 0 if there is none. */
  readonly status: number;
  readonly headers: readonly (readonly [string, string])[];
  readonly payload: Uint8Array;
}

export interface Request {
  readonly subject: string;
  readonly payload: Uint8Array;
  readonly headers?: readonly (readonly [string, string])[];
  readonly timeoutMillis: number;
  /** Collect all replies that arrive before the timeout, not only the first. */
  readonly isForAll?: boolean;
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
  finish(outcome: Outcome): void;
}

export class SessionClient {
  /** Undefined until INFO is received. */
  #info: JsonObject | undefined;
  readonly #deps: ClientDeps;
  readonly #socket: Socket;
  readonly #reader: WireReader = new WireReader(maxReplyBytes);
  readonly #pending: Map<string, Pending> = new Map();
  readonly #greeted: PromiseWithResolvers<void> = Promise.withResolvers();
  readonly #onClosed: () => void;
  #joining: ((refusal: string | null) => void) | null = null;
  #inbox = "";
  #lastError = "";
  #isClosed = false;
  #requiresSecret = true;
  #next = 0;
  #pongs = 0;

  constructor(deps: ClientDeps, address: string, onClosed: () => void) {
    this.#deps = deps;
    this.#onClosed = onClosed;
    this.#socket = deps.openPipe({
      accept: (socket) => deps.accept(socket, () => this.#requiresSecret),
      dial: () => ({
        data: (chunk) => this.#read(chunk),
        drain: () => undefined,
        close: () => this.#closed(),
      }),
      address,
      // `maxPending` already bounds the buffered data, so the pipe needs no separate limit.
      capacity: Number.POSITIVE_INFINITY,
    });
  }

  /** The nonce that an nkey signs to log in; "" if the server sent none. */
  async nonce(): Promise<string> {
    await this.#greeted.promise;
    return String(this.#info?.["nonce"] ?? "");
  }

  /** `credentials` are CONNECT fields. The refusal is the server's error message. */
  async join(
    credentials: JsonObject,
    inboxPrefix: string,
    requiresSecret: boolean,
  ): Promise<Result<Joined, string>> {
    this.#requiresSecret = requiresSecret;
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
      name: "dashboard",
      lang: "browser",
      version: "",
    };
    const { promise, resolve } = Promise.withResolvers<string | null>();
    this.#joining = resolve;
    // The server reports the user's account in a second INFO after the first PONG, so wait for a second PONG.
    this.#send(`CONNECT ${JSON.stringify(connect)}\r\nPING\r\nSUB ${this.#inbox}* 1\r\nPING\r\n`);
    const refusal = this.#isClosed ? "the server closed the connection" : await promise;
    return refusal === null
      ? accepted({
          account: String(this.#info?.["remote_account"] ?? ""),
          isSystem: this.#info?.["acc_is_sys"] === true,
        })
      : refused(refusal);
  }

  /** Requests run concurrently: one that is waiting for its reply does not block others. */
  request(wanted: Request): Promise<Outcome> {
    if (this.#isClosed) {
      return Promise.resolve(refused("the server closed the connection"));
    }
    if (this.#pending.size >= maxPending) {
      return Promise.resolve(refused("too many concurrent requests"));
    }
    const { promise, resolve } = Promise.withResolvers<Outcome>();
    this.#next += 1;
    const reply = `${this.#inbox}${this.#next}`;
    const { timeoutMillis, isForAll = false } = wanted;
    const answers: Answer[] = [];
    const timer = this.#deps.timers.after(timeoutMillis, () => {
      const isAnswered = answers.length > 0;
      pending.finish(isAnswered ? accepted(answers) : refused(timeoutError));
    });
    const pending: Pending = {
      subject: wanted.subject,
      answers,
      isForAll,
      finish: (outcome) => {
        timer[Symbol.dispose]();
        this.#pending.delete(reply);
        resolve(outcome);
      },
    };
    this.#pending.set(reply, pending);
    this.#publish(wanted, reply);
    return promise;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  close(): void {
    this.#socket.end();
  }

  #publish({ subject, payload, headers = [] }: Request, reply: string): void {
    if (headers.length === 0) {
      this.#send(`PUB ${subject} ${reply} ${payload.length}\r\n`);
    } else {
      const block = headerBlock(headers);
      const size = block.length + payload.length;
      this.#send(`HPUB ${subject} ${reply} ${block.length} ${size}\r\n`);
      this.#sendBytes(block);
    }
    if (payload.length > 0) {
      this.#sendBytes(payload);
    }
    this.#send("\r\n");
  }

  #send(text: string): void {
    this.#sendBytes(utf8Bytes(text));
  }

  #sendBytes(bytes: Uint8Array): void {
    this.#socket.write(bytes, 0, bytes.length);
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
        }
        break;
      case "error":
        this.#lastError = line.text;
        this.#fail(line.text);
        break;
      case "message":
        this.#answer(line.subject, line.header, line.payload);
        break;
      default:
        break;
    }
  }

  #joined(refusal: string | null): void {
    this.#joining?.(refusal);
    this.#joining = null;
  }

  /** A permissions error names only the subject, so it is attributed to the latest request on that subject. */
  #fail(text: string): void {
    const subject = /^Permissions Violation for Publish to "(.*)"$/s.exec(text)?.[1];
    const isRefused = ({ subject: asked }: Pending): boolean => asked === subject;
    [...this.#pending.values()].findLast(isRefused)?.finish(refused(text));
  }

  #answer(reply: string, header: Uint8Array, payload: Uint8Array): void {
    const pending = this.#pending.get(reply);
    if (pending === undefined) {
      return;
    }
    const status = header.length === 0 ? 0 : statusOf(header).code;
    if (status === noResponders && payload.length === 0) {
      pending.finish(refused("no responders for this subject"));
      return;
    }
    const headers = header.length === 0 ? [] : headerEntries(header);
    pending.answers.push({ status, headers, payload });
    if (!pending.isForAll || pending.answers.length >= maxReplies) {
      pending.finish(accepted(pending.answers));
    }
  }

  #closed(): void {
    this.#isClosed = true;
    this.#greeted.resolve();
    const reason = this.#lastError || "the server closed the connection";
    this.#joined(reason);
    for (const pending of [...this.#pending.values()]) {
      pending.finish(refused(reason));
    }
    this.#onClosed();
  }
}
