// A client of this server that acts for somebody at a browser. It connects as every client does, so that users, permissions,
// limits and accounts count for it exactly as for the user's other connections.

import { utf8Bytes } from "../../base/bytes.ts";
import { type JsonObject, parseJsonObject } from "../../base/decode.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import type { Pipe, Socket, SocketHandlers } from "../../ports/network.ts";
import type { Random } from "../../ports/random.ts";
import type { Timers } from "../../ports/timers.ts";
import { headerBlock, headerEntries, statusOf } from "../../protocol/headers.ts";
import { type ServerLine, WireReader } from "./wire-reader.ts";

/** Of one answer. */
const maxAnswerBytes: number = 16 * 1024 * 1024;
const maxPending = 32;
const maxAnswers = 1000;
/** One behind CONNECT, one behind the subscription for answers. */
const pongsToJoin = 2;
const tokenBytes = 12;
const noResponders = 503;
/** Also while the leader of a stream moves: a later request may find the new one. */
export const unanswered = "the request timed out";

export interface ClientDeps {
  /** Opens a client session. It is refused anonymous logins while `requiresSecret` returns true. */
  readonly accept: (socket: Socket, requiresSecret: () => boolean) => SocketHandlers;
  readonly openPipe: (pipe: Pipe) => Socket;
  readonly timers: Timers;
  readonly random: Random;
}

export interface Answer {
  /** 0 is none. */
  readonly status: number;
  readonly headers: readonly (readonly [string, string])[];
  readonly payload: Uint8Array;
}

export interface Request {
  readonly subject: string;
  readonly payload: Uint8Array;
  readonly headers?: readonly (readonly [string, string])[];
  readonly timeoutMillis: number;
  /** Takes all answers that come in time, not only the first. */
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
  /** Undefined until INFO came. */
  #info: JsonObject | undefined;
  readonly #deps: ClientDeps;
  readonly #socket: Socket;
  readonly #reader: WireReader = new WireReader(maxAnswerBytes);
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
      // So few requests wait at a time that they need no other limit.
      capacity: Number.POSITIVE_INFINITY,
    });
  }

  /** What a key signs to log in; "" when the server wants no signatures. */
  async nonce(): Promise<string> {
    await this.#greeted.promise;
    return String(this.#info?.["nonce"] ?? "");
  }

  /** `credentials` are fields of CONNECT. The refusal is what the server said. */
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
    // Answered in a second INFO, which follows the first PONG, is also who this is.
    this.#send(`CONNECT ${JSON.stringify(connect)}\r\nPING\r\nSUB ${this.#inbox}* 1\r\nPING\r\n`);
    const refusal = this.#isClosed ? "the server closed the connection" : await promise;
    return refusal === null
      ? accepted({
          account: String(this.#info?.["remote_account"] ?? ""),
          isSystem: this.#info?.["acc_is_sys"] === true,
        })
      : refused(refusal);
  }

  /** Also when it has to wait for an answer, others need not wait for it. */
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
      pending.finish(isAnswered ? accepted(answers) : refused(unanswered));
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

  // --- the server says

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

  /** A refusal names the subject, not the request: the latest one for it was refused. */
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
    if (!pending.isForAll || pending.answers.length >= maxAnswers) {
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
