// Judges the tokens of accounts that are pushed and deleted over the system account, and answers for what became of them.

import { decodeToken, decodeTokenOf, issueTimeOf, type Token } from "../auth/jwt/token.ts";
import { isPublicNkey } from "../auth/nkey.ts";
import { Fields } from "../base/decode.ts";
import { accepted, type Result, refused } from "../base/result.ts";
import { messageOf } from "../base/server-error.ts";
import type { Host } from "../ports/host.ts";
import type { ClaimsAnswer, ClaimsKeeper } from "../system/claims-requests.ts";
import type { TokenFolder } from "./token-folder.ts";

/** The accounts that tokens define. */
export interface PushTarget {
  readonly systemAccount: string;
  /** Null where tokens are not kept. */
  readonly folder: TokenFolder | null;
  trusts(issuer: string): boolean;
  /** Whether the account is in use. */
  isKnown(publicKey: string): boolean;
  faultOf(publicKey: string, text: string): string | null;
  exchange(publicKey: string, text: string, keep: () => Promise<void>): Promise<string | null>;
  drop(publicKey: string): Promise<void>;
}

/** What the operator asks for, and when it did, in seconds. */
interface Removal {
  readonly names: readonly string[];
  readonly issuedAt: number;
}

/** An older token would undo what was revoked since. */
export const olderTokenFault = "jwt is older than the stored jwt, it must be re-issued";
const deletedTokenFault = "jwt was deleted, it must be re-issued";
const olderRemovalFault = "jwt was re-issued after the delete";

/** Tokens of other servers that wait to be taken; what is more comes again at the next time. */
const mergesMost = 10_000;

export class PushedTokens implements ClaimsKeeper {
  readonly #target: PushTarget;
  readonly #host: Pick<Host, "crypto" | "log">;

  #last: Promise<unknown> = Promise.resolve();
  #merges = 0;

  constructor(target: PushTarget, host: Pick<Host, "crypto" | "log">) {
    this.#target = target;
    this.#host = host;
  }

  get keepsTokens(): boolean {
    return this.#target.folder !== null;
  }

  get knowsAll(): boolean {
    return this.#target.folder?.isComplete ?? false;
  }

  get catchUpMillis(): number {
    return this.#target.folder?.catchUpMillis ?? 0;
  }

  digest(): Uint8Array {
    return this.#target.folder?.digest ?? new Uint8Array(0);
  }

  lookup(account: string): string | null {
    return this.#tolerating(null, () => this.#target.folder?.fetch(account) ?? null);
  }

  list(): readonly string[] {
    return this.#tolerating([], () => this.#target.folder?.names() ?? []);
  }

  /** A folder that cannot be read any more ends nothing but the request. */
  #tolerating<T>(otherwise: T, read: () => T): T {
    try {
      return read();
    } catch (failure) {
      this.#host.log.error(`The account JWT directory cannot be read: ${messageOf(failure)}`);
      return otherwise;
    }
  }

  update(account: string | null, text: string): Promise<ClaimsAnswer> {
    return this.#inTurn(() => this.#update(account, text));
  }

  remove(request: string): Promise<ClaimsAnswer> {
    return this.#inTurn(() => this.#remove(request));
  }

  merge(account: string, text: string): void {
    if (this.#merges < mergesMost) {
      this.#merges += 1;
      void this.#inTurn(() => this.#merge(account, text)).finally(() => {
        this.#merges -= 1;
      });
    }
  }

  async #merge(account: string, text: string): Promise<void> {
    const { folder } = this.#target;
    const there = this.lookup(account);
    const isVain = there === text || folder?.wasJustDeleted(account) === true;
    if (
      folder === null ||
      isVain ||
      !this.#isNewer(text, there) ||
      this.#isDeleted(account, text)
    ) {
      return;
    }
    const unfit = this.#target.faultOf(account, text);
    if (unfit !== null) {
      this.#host.log.debug(`Ignoring a JWT from another server: ${unfit}`);
      return;
    }
    const fault = await this.#target.exchange(account, text, () => folder.save(account, text));
    if (fault !== null) {
      this.#host.log.error(`Cannot store a JWT from another server: ${fault} - ${account}`);
    }
  }

  /** Of two from the same second all servers keep the same one. */
  #isNewer(text: string, there: string | null): boolean {
    const { crypto } = this.#host;
    const later = there === null ? 1 : issueTimeOf(text, crypto) - issueTimeOf(there, crypto);
    return later > 0 || (later === 0 && text > (there ?? ""));
  }

  #isDeleted(account: string, text: string): boolean {
    return this.#tolerating(false, () => this.#target.folder?.isDeleted(account, text) ?? false);
  }

  /** One that nobody believes any more stands in nobody's way; one that ran out does. */
  #keepsLater(account: string, issuedAt: number): boolean {
    const kept = decodeTokenOf("account", this.lookup(account) ?? "", this.#host.crypto);
    return kept.ok && kept.value.issuedAt > issuedAt && this.#target.trusts(kept.value.issuer);
  }

  #staleFault({ subject, issuedAt }: Token, text: string): string | null {
    if (this.#keepsLater(subject, issuedAt)) {
      return olderTokenFault;
    }
    return this.#isDeleted(subject, text) ? deletedTokenFault : null;
  }

  /** The token that came last is the one in force, and the one on disk. */
  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const answer = this.#last.then(work);
    this.#last = answer.catch(() => undefined);
    return answer;
  }

  async #update(account: string | null, text: string): Promise<ClaimsAnswer> {
    const target = this.#target;
    const token = decodeTokenOf("account", text, this.#host.crypto);
    if (!token.ok) {
      return this.#answer("n/a", token.refusal);
    }
    const { subject } = token.value;
    if (account !== null && account !== subject) {
      return this.#answer(account, "subject does not match jwt content");
    }
    const fault = target.faultOf(subject, text);
    if (fault !== null) {
      return this.#answer(subject, fault, "jwt validation failed");
    }
    const { folder } = target;
    if (folder?.isComplete !== true && !target.isKnown(subject)) {
      return { isDone: true, account: subject, text: "jwt update skipped" };
    }
    const keep = async (): Promise<void> => folder?.save(subject, text);
    const stale = this.#staleFault(token.value, text);
    return this.#answer(subject, stale ?? (await target.exchange(subject, text, keep)));
  }

  #answer(
    account: string,
    fault: string | null,
    what = "jwt update resulted in error",
  ): ClaimsAnswer {
    const text = fault === null ? "jwt updated" : `${what} - ${fault}`;
    this.#host.log.debug(`${text} - ${account}`);
    return { isDone: fault === null, account, text };
  }

  async #remove(request: string): Promise<ClaimsAnswer> {
    const wanted = this.#readRemoval(request);
    if (!wanted.ok) {
      const text = `delete accounts request failed - ${wanted.refusal}`;
      return { isDone: false, account: "", text };
    }
    const faults: string[] = [];
    const { names, issuedAt } = wanted.value;
    for (const name of names) {
      if (this.#keepsLater(name, issuedAt)) {
        faults.push(olderRemovalFault);
        continue;
      }
      try {
        await this.#target.folder?.delete(name);
        await this.#target.drop(name);
        await this.#target.folder?.keepDeletion(name, request, issuedAt);
      } catch (failure) {
        faults.push(messageOf(failure));
      }
    }
    const text = `deleted ${names.length - faults.length} accounts`;
    return faults.length === 0
      ? { isDone: true, account: "", text }
      : {
          isDone: false,
          account: "",
          text: `${text}, failed for ${faults.length} - ${faults.join("\n")}`,
        };
  }

  /** Only the operator may ask for it, by a token of its own. */
  #readRemoval(request: string): Result<Removal, string> {
    const { folder, systemAccount } = this.#target;
    if (folder?.mayDelete !== true) {
      return refused("delete must be enabled in server config");
    }
    const token = decodeToken(request, this.#host.crypto);
    if (!token.ok) {
      return token;
    }
    const { subject, issuer, issuedAt, nats } = token.value;
    const fields = new Fields(nats);
    const names = fields.strings("accounts");
    if (subject !== issuer) {
      return refused("not self signed");
    }
    if (!this.#target.trusts(issuer)) {
      return refused("not trusted");
    }
    if (fields.problem !== null || !names.every((name) => isPublicNkey(name, "account"))) {
      return refused("malformed request");
    }
    return names.includes(systemAccount)
      ? refused("not allowed to delete system account")
      : accepted({ names, issuedAt });
  }
}
