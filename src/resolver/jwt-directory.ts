// Manages a resolver's directory, with one file per account (`A....jwt`), the layout that
// nats-server and its tools use. A JWT is synced to disk before its push is acknowledged.

import type { AccountResolver } from "../auth/jwt/account-resolver.ts";
import { issueTimeOf, previewJwt } from "../auth/jwt/jwt.ts";
import { utf8Bytes } from "../base/text.ts";
import type { ResolverOptions } from "../config/options/operator-mode-options.ts";
import { isNkeyId } from "../formats/ml-dsa-nkey.ts";
import type { Crypto } from "../ports/crypto.ts";
import type { Disk } from "../ports/disk.ts";
import type { Host } from "../ports/host.ts";

export type JwtDirectoryOptions = Extract<ResolverOptions, { readonly kind: "full" | "cache" }>;

const ending = ".jwt";
/**
 * Suffixes added to an account's file name, for the JWT it had when deleted and for the request
 * that deleted it.
 */
const deletedEnding = ".deleted";
const requestEnding = ".deletion";
/**
 * Replaces `requestEnding` with `hard_delete`. Releases before 1.10 would take that file for a soft
 * delete, and reject the push that restores the account.
 */
const hardRequestEnding = ".removal";
/** How long after a deletion other servers may still have the JWT. */
const deletionMillis = 10_000;
/** Readable by owner and group. */
const fileMode = 0o640;
const directoryMode = 0o750;

const digestBytes = 32;

export class JwtDirectory implements AccountResolver {
  readonly #disk: Disk;
  readonly #options: JwtDirectoryOptions;
  readonly #crypto: Host["crypto"];
  readonly #clock: Host["clock"];
  #digest: JwtDigest;
  /** The times of recent deletions, oldest first. */
  readonly #deleted: Map<string, number> = new Map();
  /**
   * For a cache, the time when each JWT was stored, least recently used first. JWTs that a scan of
   * the directory finds count as just stored.
   */
  readonly #cached: Map<string, number> = new Map();
  /** Serializes changes to the directory. */
  #changes: Promise<unknown> = Promise.resolve();
  #count = 0;
  /** JWTs saved before the directory was opened. Null once it is open. */
  #early: Map<string, string> | null = new Map();

  constructor(
    { disk, crypto, clock }: Pick<Host, "disk" | "crypto" | "clock">,
    options: JwtDirectoryOptions,
  ) {
    this.#disk = disk;
    this.#clock = clock;
    this.#options = options;
    this.#crypto = crypto;
    this.#digest = new JwtDigest(crypto);
  }

  /**
   * Nothing is written before this call, so that a configuration check leaves no files behind.
   * Throws DiskError.
   */
  open(): void {
    const { directory } = this.#options;
    const early = this.#early ?? [];
    this.#early = null;
    if (!this.#disk.exists(directory)) {
      this.#disk.makeDirectory(directory, directoryMode);
    }
    this.recount();
    for (const [publicKey, jwt] of early) {
      this.saveNow(publicKey, jwt);
    }
  }

  /**
   * Rescans the directory, because files may have been added or removed by hand. Throws DiskError.
   */
  recount(): void {
    const names = this.names();
    this.#count = names.length;
    this.#digest = new JwtDigest(this.#crypto);
    this.#cached.clear();
    for (const name of names) {
      if (this.isComplete) {
        this.#digest.set(name, this.fetch(name));
      }
      this.#noteUse(name);
    }
  }

  get mayDelete(): boolean {
    return this.#options.kind === "cache" || this.#options.deletion !== "refused";
  }

  /** The digest of all JWTs in the directory. */
  get digest(): Uint8Array {
    return this.#digest.value;
  }

  /** The interval at which newer JWTs are requested from other servers; 0 means never. */
  get catchUpMillis(): number {
    return this.#options.kind === "full" ? this.#options.intervalMillis : 0;
  }

  /**
   * Whether the directory is meant to store all accounts (full resolver) rather than a cached
   * subset.
   */
  get isComplete(): boolean {
    return this.#options.kind === "full";
  }

  names(): readonly string[] {
    return [...new Set([...this.#namesWith(ending), ...(this.#early?.keys() ?? [])])];
  }

  /** The accounts for which a delete request is stored. Some may have been issued again since. */
  deletedNames(): readonly string[] {
    const suffixes = [requestEnding, hardRequestEnding];
    return [...new Set(suffixes.flatMap((suffix) => this.#namesWith(`${ending}${suffix}`)))];
  }

  /** The stored request that deleted the account, or null. Throws DiskError. */
  deletionOf(publicKey: string): string | null {
    const path = this.#requestPathOf(publicKey);
    return this.#disk.exists(path) ? this.#disk.readText(path).trim() : null;
  }

  /** The latest stored request that was received without `hard_delete`. Throws DiskError. */
  softDeletionOf(publicKey: string): string | null {
    const path = `${this.#pathOf(publicKey)}${requestEnding}`;
    return this.#disk.exists(path) ? this.#disk.readText(path).trim() : null;
  }

  /** The file of the latest delete request. There can be two if `hard_delete` was changed. */
  #requestPathOf(publicKey: string): string {
    const path = this.#pathOf(publicKey);
    const [soft, hard] = [`${path}${requestEnding}`, `${path}${hardRequestEnding}`];
    // A request can list thousands of accounts, so it is decoded only if there is a choice.
    const isHard =
      this.#disk.exists(hard) &&
      (!this.#disk.exists(soft) || this.#issueTimeIn(hard) > this.#issueTimeIn(soft));
    return isHard ? hard : soft;
  }

  #namesWith(suffix: string): readonly string[] {
    const { directory } = this.#options;
    const isMissing = this.#early !== null && !this.#disk.exists(directory);
    return (isMissing ? [] : this.#disk.list(directory))
      .filter((file) => file.endsWith(suffix))
      .map((file) => file.slice(0, -suffix.length))
      .filter((name) => isNkeyId(name, "account"));
  }

  fetch(publicKey: string): string | null {
    const early = this.#early?.get(publicKey);
    if (early !== undefined) {
      return early;
    }
    const path = this.#pathOf(publicKey);
    return isNkeyId(publicKey, "account") && this.#disk.exists(path)
      ? this.#disk.readText(path).trim()
      : null;
  }

  /** Like `fetch`, but null if the JWT has been cached for `ttlMillis`, unless that is 0. */
  fetchCached(publicKey: string, ttlMillis: number): string | null {
    const now = this.#clock.monotonicMillis();
    const storedAt = this.#cached.get(publicKey) ?? now;
    const jwt = ttlMillis > 0 && now - storedAt >= ttlMillis ? null : this.fetch(publicKey);
    if (jwt !== null) {
      this.#noteUse(publicKey, storedAt);
    }
    return jwt;
  }

  #noteUse(publicKey: string, storedAt: number = this.#clock.monotonicMillis()): void {
    if (!this.isComplete) {
      this.#cached.delete(publicKey);
      this.#cached.set(publicKey, storedAt);
    }
  }

  /**
   * Rejects if the write fails, or if a full resolver has reached its limit. A cache evicts the
   * least recently used JWT instead.
   */
  save(publicKey: string, jwt: string): Promise<void> {
    return this.#inTurn(() => this.#write(publicKey, jwt));
  }

  /**
   * Stores a JWT from another server unless one is already stored. Returns the stored JWT, or null
   * if the account was deleted.
   */
  async add(publicKey: string, jwt: string): Promise<string | null> {
    await this.#inTurn(async () => {
      const isDeleted = this.wasJustDeleted(publicKey) || this.isDeleted(publicKey, jwt);
      if (this.fetch(publicKey) === null && !isDeleted) {
        await this.#write(publicKey, jwt);
      }
    });
    return this.fetch(publicKey);
  }

  /**
   * Whether the account was deleted and this JWT is not newer than the deletion. Throws DiskError.
   */
  isDeleted(publicKey: string, jwt: string): boolean {
    return this.#isDeletedBy(() => this.#requestPathOf(publicKey), publicKey, jwt);
  }

  /**
   * Like `isDeleted`, for a JWT that the operator pushes or preloads. With `hard_delete` that
   * restores the account, unless it was deleted before the option was set. Throws DiskError.
   */
  mustBeReissued(publicKey: string, jwt: string): boolean {
    return this.isHardDelete
      ? this.#isDeletedBy(() => `${this.#pathOf(publicKey)}${requestEnding}`, publicKey, jwt)
      : this.isDeleted(publicKey, jwt);
  }

  #isDeletedBy(requestPath: () => string, publicKey: string, jwt: string): boolean {
    const path = this.#pathOf(publicKey);
    if (!isNkeyId(publicKey, "account") || this.#early?.has(publicKey) || this.#disk.exists(path)) {
      return false;
    }
    const deletedAt = Math.max(
      this.#issueTimeIn(`${path}${deletedEnding}`),
      this.#issueTimeIn(requestPath()),
    );
    return deletedAt >= 0 && issueTimeOf(jwt, this.#crypto) <= deletedAt;
  }

  /**
   * Returns the issue time of the JWT in a file, or -1. Any kind is accepted, because other servers
   * store the delete request in place of the deleted JWT.
   */
  #issueTimeIn(path: string): number {
    if (!this.#disk.exists(path)) {
      return -1;
    }
    const jwt = previewJwt(null, this.#disk.readText(path).trim(), this.#crypto);
    return jwt.ok ? jwt.value.issuedAt : -1;
  }

  /**
   * Whether the account was deleted so recently that a JWT from another server may predate the
   * deletion.
   */
  wasJustDeleted(publicKey: string): boolean {
    const now = this.#clock.monotonicMillis();
    for (const [name, at] of this.#deleted) {
      if (now - at < deletionMillis) {
        break;
      }
      this.#deleted.delete(name);
    }
    return this.#deleted.has(publicKey);
  }

  /** Ends the period of `wasJustDeleted` early. */
  forgetRecentDeletion(publicKey: string): void {
    this.#deleted.delete(publicKey);
  }

  /** Saves a JWT synchronously; used for JWTs preloaded in the configuration. Throws DiskError. */
  saveNow(publicKey: string, jwt: string): void {
    if (this.#early !== null) {
      this.#early.set(publicKey, jwt);
      return;
    }
    const path = this.#pathOf(publicKey);
    this.#count += this.#disk.exists(path) ? 0 : 1;
    const aside = this.#writeAside(path, jwt);
    const file = this.#disk.openFile(aside, "update");
    try {
      file.syncNow();
    } finally {
      file[Symbol.dispose]();
    }
    this.#disk.rename(aside, path);
    this.#digest.set(publicKey, jwt);
    this.#noteUse(publicKey);
    this.#disk.syncDirectoryNow(this.#options.directory);
  }

  /**
   * Deletes the account and, for `deletionMillis`, ignores copies of its JWT from other servers.
   */
  delete(publicKey: string): Promise<void> {
    this.#deleted.delete(publicKey);
    this.#deleted.set(publicKey, this.#clock.monotonicMillis());
    return this.remove(publicKey);
  }

  /**
   * Stores the request that deleted an account, unless a later one is stored or the resolver does
   * not record deletions. `isHard` is the setting of the server that received the request.
   */
  keepDeletion(
    publicKey: string,
    request: string,
    issuedAt: number,
    isHard: boolean = this.isHardDelete,
  ): Promise<void> {
    return this.#inTurn(async () => {
      const suffix = isHard ? hardRequestEnding : requestEnding;
      const path = `${this.#pathOf(publicKey)}${suffix}`;
      if (this.recordsDeletions && !this.hasAppliedDeletion(publicKey, issuedAt, isHard)) {
        await this.#replace(path, request);
        await this.#syncDirectory();
      }
    });
  }

  /**
   * Whether a delete request with this issue time or a later one is stored. It stays when the
   * account is restored. A hard delete can be undone, so it does not count for a soft one.
   * Throws DiskError.
   */
  hasAppliedDeletion(publicKey: string, issuedAt: number, isHard: boolean): boolean {
    const path = isHard
      ? this.#requestPathOf(publicKey)
      : `${this.#pathOf(publicKey)}${requestEnding}`;
    return this.#issueTimeIn(path) >= issuedAt;
  }

  /** Whether the requests that deleted accounts are kept. */
  get recordsDeletions(): boolean {
    return this.#options.kind === "full" && this.#options.deletion !== "refused";
  }

  /** Whether `hard_delete` is set, so that the JWT of a deleted account is not kept. */
  get isHardDelete(): boolean {
    return this.#options.kind === "full" && this.#options.deletion === "removes";
  }

  /** Removes the JWT from this directory without marking the account as recently deleted. */
  remove(publicKey: string): Promise<void> {
    return this.#inTurn(async () => {
      if (this.#unlink(publicKey)) {
        await this.#syncDirectory();
      }
    });
  }

  /** Returns false if there was no file. The caller syncs the directory. */
  #unlink(publicKey: string): boolean {
    const path = this.#pathOf(publicKey);
    this.#cached.delete(publicKey);
    if (!this.#disk.exists(path)) {
      return false;
    }
    if (this.recordsDeletions && !this.isHardDelete) {
      this.#disk.rename(path, `${path}${deletedEnding}`);
    } else {
      this.#disk.remove(path);
    }
    this.#count -= 1;
    this.#digest.set(publicKey, null);
    return true;
  }

  /**
   * Makes room for another JWT, or throws. A cache that preloaded JWTs have taken beyond its limit
   * keeps that size.
   */
  #makeRoom(limit: number): void {
    if (this.isComplete && this.#count >= limit) {
      throw new Error("jwt store is full");
    }
    const [oldest] = this.#cached.keys();
    if (oldest !== undefined && this.#cached.size >= limit) {
      this.#unlink(oldest);
    }
  }

  #inTurn(work: () => Promise<void>): Promise<void> {
    const done = this.#changes.then(work);
    this.#changes = done.catch(() => undefined);
    return done;
  }

  async #write(publicKey: string, jwt: string): Promise<void> {
    const { limit } = this.#options;
    const path = this.#pathOf(publicKey);
    const isNew = !this.#disk.exists(path);
    if (isNew && limit > 0) {
      this.#makeRoom(limit);
    }
    await this.#replace(path, jwt);
    this.#digest.set(publicKey, jwt);
    this.#noteUse(publicKey);
    this.#deleted.delete(publicKey);
    this.#count += isNew ? 1 : 0;
    await this.#syncDirectory();
  }

  async #replace(path: string, jwt: string): Promise<void> {
    const aside = this.#writeAside(path, jwt);
    const file = this.#disk.openFile(aside, "update");
    await new Promise<void>((resolve, reject) => {
      file.sync((failure) => (failure === null ? resolve() : reject(failure)));
    }).finally(() => file[Symbol.dispose]());
    this.#disk.rename(aside, path);
  }

  #writeAside(path: string, jwt: string): string {
    const aside = `${path}.tmp`;
    this.#disk.writeText(aside, jwt, fileMode);
    return aside;
  }

  #syncDirectory(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#disk.syncDirectory(this.#options.directory, (failure) =>
        failure === null ? resolve() : reject(failure),
      );
    });
  }

  #pathOf(publicKey: string): string {
    return `${this.#options.directory}/${publicKey}${ending}`;
  }
}

/**
 * Computes the digest with which servers compare their sets of JWTs. It is the XOR of the SHA-256
 * of each JWT, so order does not matter and removing a JWT is the same operation as adding it.
 */
class JwtDigest {
  readonly #crypto: Pick<Crypto, "sha256">;
  readonly #digests: Map<string, Uint8Array> = new Map();
  readonly #mixed: Uint8Array = new Uint8Array(digestBytes);

  constructor(crypto: Pick<Crypto, "sha256">) {
    this.#crypto = crypto;
  }

  /** All zeros if there are no JWTs. */
  get value(): Uint8Array {
    return this.#mixed.slice();
  }

  /** Records the current JWT of an account; null removes it. */
  set(account: string, jwt: string | null): void {
    this.#mix(this.#digests.get(account));
    this.#digests.delete(account);
    if (jwt !== null) {
      const digest = this.#crypto.sha256(utf8Bytes(jwt));
      this.#digests.set(account, digest);
      this.#mix(digest);
    }
  }

  #mix(digest: Uint8Array | undefined): void {
    for (const [index, byte] of (digest ?? []).entries()) {
      this.#mixed[index] = (this.#mixed[index] ?? 0) ^ byte;
    }
  }
}
