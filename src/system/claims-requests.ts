// Serves the system account requests that update, list and delete account JWTs. It defines the
// subjects and the reply format, and leaves the JWTs to the ClaimsStore. Every server sends its own
// reply.

import { utf8Text } from "../base/bytes.ts";
import type { PassingMessage } from "../broker/message.ts";
import type { SystemParts } from "./replies.ts";

/** The result of a request. */
export interface ClaimsResponse {
  readonly isDone: boolean;
  /** "" if the request was not about a single account. */
  readonly account: string;
  readonly text: string;
}

export interface ClaimsStore {
  /** `account` is the one named in the subject, or null. */
  update(account: string | null, token: string): Promise<ClaimsResponse>;
  /** The request is itself a JWT, signed by the operator. */
  remove(request: string): Promise<ClaimsResponse>;
  /** False if the resolver only accepts updates and cannot list, delete or serve JWTs. */
  readonly storesJwts: boolean;
  /**
   * Whether the resolver stores all JWTs, so that other servers may request any account from it.
   */
  readonly knowsAll: boolean;
  /** Returns null for an unknown account. */
  lookup(account: string): string | null;
  list(): readonly string[];
  /** A digest over all JWTs; servers with the same JWTs have the same digest. */
  digest(): Uint8Array;
  /** Interval at which newer JWTs are requested from other servers. */
  readonly catchUpMillis: number;
  /** Stores a JWT received from another server, if it is newer than the local one. */
  merge(account: string, token: string): void;
  /** The accounts for which `deletionOf` or `undoneDeletionOf` may return a request. */
  listDeleted(): readonly string[];
  /**
   * The operator's request that deleted the account, or null if the account exists or no request is
   * stored.
   */
  deletionOf(account: string): string | null;
  /** The latest request that was received without `hard_delete`, or null. */
  softDeletionOf(account: string): string | null;
  /** Applies a deletion that another server has stored, unless the account's JWT is newer. */
  mergeDeletion(account: string, request: string, isHard: boolean): void;
  /** The request of a hard delete after which the account was restored, or null. */
  undoneDeletionOf(account: string): string | null;
  /** Like `merge`, for a JWT that another server has stored after it applied this hard delete. */
  mergeRestored(account: string, token: string, request: string): void;
}

export interface ClaimsRequestDeps extends Pick<SystemParts, "channel" | "replies"> {
  readonly store: ClaimsStore;
}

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
      this.#serveLookups(store);
    }
  }

  #serveLookups(store: ClaimsStore): void {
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

  /** The reply is sent after the message's buffer is no longer valid, so the request is copied. */
  #answer({ reply }: PassingMessage, answer: Promise<ClaimsResponse>): void {
    const request = { reply, headers: new Uint8Array(0) };
    void answer.then(({ isDone, account, text }) => {
      const accountField = account === "" ? {} : { account };
      if (reply === "") {
        return;
      }
      this.#deps.replies.send(
        request,
        isDone
          ? { data: { ...accountField, code: done, message: text } }
          : { error: { ...accountField, code: failed, description: text } },
      );
    });
  }

  #list(message: PassingMessage): void {
    if (message.reply !== "") {
      this.#deps.replies.send(message, { data: this.#deps.store.list() });
    }
  }
}

function tokenOf({ subject }: PassingMessage, position: number): string {
  return subject.split(".")[position] ?? "";
}

function textOf({ body }: PassingMessage): string {
  return utf8Text(body).trim();
}
