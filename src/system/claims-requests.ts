// Tokens of accounts are pushed, listed and deleted over the system account: which subject asks for what, and the form of
// the answers. Every server answers for itself. What becomes of a token is its keeper's business.

import { readableText } from "../base/byte-text.ts";
import type { PassingMessage } from "../broker/message.ts";
import type { Replies, Request } from "./replies.ts";
import type { SystemChannel } from "./system-channel.ts";

/** What became of a request. */
export interface ClaimsResponse {
  readonly isDone: boolean;
  /** "" when it was not about a single one. */
  readonly account: string;
  readonly text: string;
}

export interface ClaimsStore {
  /** `account` is the one that the subject names, or null. */
  update(account: string | null, token: string): Promise<ClaimsResponse>;
  /** The request is itself a token, signed by the operator. */
  remove(request: string): Promise<ClaimsResponse>;
  /** False: tokens are only taken over, and nothing can be asked of them. */
  readonly storesJwts: boolean;
  /** Others may ask for any account. */
  readonly knowsAll: boolean;
  /** Null when it is not known. */
  lookup(account: string): string | null;
  list(): readonly string[];
  /** Of all tokens together: servers with the same tokens have the same. */
  digest(): Uint8Array;
  /** How often others are asked for what is newer there. */
  readonly catchUpMillis: number;
  /** Another server has this token of the account: taken if it is newer than the one here. */
  merge(account: string, token: string): void;
}

export interface ClaimsRequestDeps {
  readonly channel: SystemChannel;
  readonly replies: Replies;
  readonly store: ClaimsStore;
}

const decoder: TextDecoder = new TextDecoder();
const done = 200;
const failed = 500;
const accountToken = 3;
const formerAccountToken = 2;

export class ClaimsRequests implements Disposable {
  readonly #deps: ClaimsRequestDeps;
  readonly #subscriptions: DisposableStack = new DisposableStack();

  constructor(deps: ClaimsRequestDeps) {
    this.#deps = deps;
    const { store } = deps;
    this.#on("$SYS.REQ.ACCOUNT.*.CLAIMS.UPDATE", (message) =>
      this.#answer(message, store.update(tokenOf(message, accountToken), textOf(message))),
    );
    this.#on("$SYS.ACCOUNT.*.CLAIMS.UPDATE", (message) =>
      this.#answer(message, store.update(tokenOf(message, formerAccountToken), textOf(message))),
    );
    if (store.storesJwts) {
      this.#answerQuestions(store);
    }
  }

  #answerQuestions(store: ClaimsStore): void {
    this.#on("$SYS.REQ.CLAIMS.UPDATE", (message) =>
      this.#answer(message, store.update(null, textOf(message))),
    );
    this.#on("$SYS.REQ.CLAIMS.DELETE", (message) =>
      this.#answer(message, store.remove(textOf(message))),
    );
    this.#on("$SYS.REQ.CLAIMS.LIST", (message) => this.#list(message));
  }

  [Symbol.dispose](): void {
    this.#subscriptions.dispose();
  }

  #on(subject: string, deliver: (message: PassingMessage) => void): void {
    this.#subscriptions.use(this.#deps.channel.subscribe(subject, { deliver }));
  }

  /** Later than the message lives. */
  #answer({ subject, reply }: PassingMessage, answer: Promise<ClaimsResponse>): void {
    const request: Request = {
      subject,
      reply,
      headers: new Uint8Array(0),
      body: new Uint8Array(0),
    };
    void answer.then(({ isDone, account, text }) => {
      const whose = account === "" ? {} : { account };
      if (reply === "") {
        return;
      }
      this.#deps.replies.send(
        request,
        isDone
          ? { data: { ...whose, code: done, message: text } }
          : { error: { ...whose, code: failed, description: text } },
      );
    });
  }

  #list(message: PassingMessage): void {
    if (message.reply !== "") {
      this.#deps.replies.send(message, { data: this.#deps.store.list() });
    }
  }
}

function tokenOf({ subject }: PassingMessage, place: number): string {
  return readableText(subject.split(".")[place] ?? "");
}

function textOf({ body }: PassingMessage): string {
  return decoder.decode(body).trim();
}
