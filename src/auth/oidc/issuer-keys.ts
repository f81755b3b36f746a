// Caches the signing keys of one OpenID Connect issuer. It refreshes them periodically, and at a
// bounded rate when a token does not verify. If a refresh fails, the cached keys stay in use; after
// a restart, those that were saved on disk.

import { backoffMillis } from "../../base/backoff.ts";
import { plural } from "../../base/plural.ts";
import type { Result } from "../../base/result.ts";
import { Timer } from "../../base/timer.ts";
import type { OidcKeySource } from "../../config/options/oidc-options.ts";
import { goQuote } from "../../formats/go-quote.ts";
import type { JsonObject } from "../../formats/json-fields.ts";
import type { JwkSet, JwtSignature } from "../../ports/crypto.ts";
import type { Host } from "../../ports/host.ts";
import { fetchKeys, type KeySourceDeps, type LoadedKeys, readKeys } from "./key-source.ts";
import type { SavedKeys } from "./saved-keys.ts";
import { quoted, signatureAlgorithms, type TokenRefusal, type UnverifiedToken } from "./token.ts";

export type IssuerKeysDeps = KeySourceDeps &
  Pick<Host, "clock" | "timers" | "openJwkSet" | "log" | "crypto">;

/** Verifies a token with these keys. Resolves to null if the check was not made. */
export type SignatureCheck = (keys: JwkSet) => Promise<JwtSignature | null>;

export interface IssuerStatus {
  readonly issuer: string;
  /** The number of cached keys. */
  readonly keys: number;
  /** Why the last refresh failed, or null. */
  readonly error: string | null;
  /** Whether the first refresh is still running. */
  readonly isLoading: boolean;
}

/**
 * Without a failure, the keys are refreshed at this interval, so that a withdrawn key stops being
 * accepted.
 */
const maxKeyAgeMillis = 5 * 60 * 1000;
/** After a failure, the delay before the next attempt doubles from one second to this. */
const maxRetryMillis = 30_000;
/**
 * Tokens that do not verify cause this many refreshes at once, and then one per
 * `demandIntervalMillis`.
 */
const maxDemandBurst = 2;
const demandIntervalMillis = 5000;
/** The number of logins that may wait for one refresh. */
const maxLoginsAwaitingKeys = 16_384;
/**
 * A login waits this long for refreshes. It covers discovery and the key set, each at its time
 * limit.
 */
const maxKeyWaitMillis = 11_000;

export class IssuerKeys implements Disposable {
  /** Null if the keys are kept only in memory. */
  saved: SavedKeys | null = null;
  readonly #source: OidcKeySource;
  readonly #deps: IssuerKeysDeps;
  #keys: JwkSet | null = null;
  #keyCount = 0;
  /** The JSON of the cached keys, to recognize a change. */
  #keysJson = "";
  /** The URL of the last successful fetch. A refresh on demand uses it and skips discovery. */
  #jwksUrl: string | null = null;
  /** Why the last refresh failed, or null. */
  #error: string | null = null;
  #failures = 0;
  #refreshing: Promise<void> | null = null;
  #waitingLogins = 0;
  /** Each refresh on demand moves this monotonic time forward by one interval. */
  #demandPaidUntilMillis = 0;
  readonly #timer = new Timer();
  #isDisposed = false;

  constructor(source: OidcKeySource, deps: IssuerKeysDeps) {
    this.#source = source;
    this.#deps = deps;
  }

  get status(): IssuerStatus {
    const isLoading = this.#keys === null && this.#error === null;
    return { issuer: this.#source.issuer, keys: this.#keyCount, error: this.#error, isLoading };
  }

  /** Loads the keys in the background. A file is read before this returns. */
  refresh(knownUrl: string | null = this.#source.jwksUrl): void {
    const { jwksFile } = this.#source;
    if (jwksFile !== null) {
      this.#adopt(readKeys(jwksFile, this.#deps));
      return;
    }
    this.#refreshing ??= fetchKeys(this.#source, knownUrl, this.#deps).then((loaded) => {
      this.#refreshing = null;
      this.#waitingLogins = 0;
      this.#adopt(loaded);
    });
  }

  /**
   * Returns why the token's signature is not accepted, or null. A token that a cached key verifies
   * never waits for the provider.
   */
  async signatureError(
    token: UnverifiedToken,
    check: SignatureCheck,
  ): Promise<TokenRefusal | null> {
    const untilMillis = this.#deps.clock.monotonicMillis() + maxKeyWaitMillis;
    let tried = this.#keys;
    let outcome = tried === null ? "unknownKey" : await check(tried);
    // A refresh that another login started may have begun before a rotation, so one more refresh
    // can follow it.
    for (let refreshes = 0; refreshes < 2 && outcome !== "valid" && outcome !== null; refreshes++) {
      const isOwn = this.#keys === tried && this.#refreshing === null;
      const isWaiting = this.#keys === tried && this.#demandRefresh();
      if (isWaiting && !(await this.#isRefreshedBy(untilMillis))) {
        return { reason: "the issuer's keys are still being fetched", isTemporary: true };
      }
      if (this.#keys !== tried && this.#keys !== null) {
        tried = this.#keys;
        outcome = await check(tried);
      }
      if (outcome === "valid") {
        // Only a real rotation gets here, and it must not use up the refreshes for the next one.
        this.#demandPaidUntilMillis = 0;
      } else if (isOwn) {
        break;
      }
    }
    if (outcome === "valid") {
      return null;
    }
    // While the provider is unreachable, an unknown key may be one that it has added since the last
    // refresh.
    const lacksKey = outcome === "unknownKey" && (this.#keys === null || this.#error !== null);
    return { reason: this.#reasonFor(outcome, token), isTemporary: outcome === null || lacksKey };
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true;
    this.#timer.stop();
  }

  /** Waits for the running refresh, at most until this monotonic time. */
  async #isRefreshedBy(untilMillis: number): Promise<boolean> {
    const { timers, clock } = this.#deps;
    const late = Promise.withResolvers<boolean>();
    const leftMillis = Math.max(0, untilMillis - clock.monotonicMillis());
    using _timer = timers.after(leftMillis, () => late.resolve(false));
    return await Promise.race([this.#refreshing?.then(() => true) ?? true, late.promise]);
  }

  /** Starts a refresh or joins the running one. False if a limit forbids that. */
  #demandRefresh(): boolean {
    if (this.#refreshing !== null) {
      return ++this.#waitingLogins <= maxLoginsAwaitingKeys;
    }
    const now = this.#deps.clock.monotonicMillis();
    const paidUntil = Math.max(this.#demandPaidUntilMillis, now) + demandIntervalMillis;
    if (this.#isDisposed || paidUntil > now + maxDemandBurst * demandIntervalMillis) {
      return false;
    }
    this.#demandPaidUntilMillis = paidUntil;
    this.refresh(this.#jwksUrl ?? this.#source.jwksUrl);
    return true;
  }

  #reasonFor(outcome: Exclude<JwtSignature, "valid"> | null, { header }: UnverifiedToken): string {
    if (outcome === null) {
      return "too many logins are waiting for verification";
    }
    if (this.#keys === null) {
      return `the issuer's keys are unavailable: ${this.#error ?? "they are still being fetched"}`;
    }
    const key = `key ${quoted(header["kid"])} for the algorithm ${quoted(header["alg"])}`;
    const reason = {
      invalid: "its signature is invalid",
      unknownKey: `it names an unknown key: the issuer has no ${key}`,
      unusableKey: `its signature cannot be checked with the ${key}: one of them is malformed, or the key is too short`,
    }[outcome];
    return this.#error === null ? reason : `${reason} (the last refresh failed: ${this.#error})`;
  }

  #adopt(loaded: Result<LoadedKeys, string>): void {
    if (this.#isDisposed) {
      return;
    }
    const { log, timers } = this.#deps;
    const issuer = `OIDC issuer ${goQuote(this.#source.issuer)}`;
    if (loaded.ok) {
      const { keys } = loaded.value;
      if (this.#use(keys) || this.#error !== null) {
        log.notice(`Loaded ${plural(keys.length, "signing key")} of ${issuer}`);
      }
      this.saved?.write(keys);
    } else if (loaded.refusal !== this.#error) {
      // The saved keys are not read before a failure, because the provider may have withdrawn one
      // of them.
      const saved = this.#keys === null ? this.saved?.read() : null;
      if (saved) {
        this.#use(saved);
      }
      const effect =
        this.#keys === null ? "its tokens cannot be checked" : "the cached keys stay in use";
      log.warn(`Cannot load the keys of ${issuer}, so ${effect}: ${loaded.refusal}`);
    }
    this.#jwksUrl = loaded.ok ? loaded.value.jwksUrl : null;
    this.#error = loaded.ok ? null : loaded.refusal;
    const retryMillis = backoffMillis(1000, maxRetryMillis, this.#failures);
    this.#failures = loaded.ok ? 0 : this.#failures + 1;
    this.#timer.start(timers, loaded.ok ? maxKeyAgeMillis : retryMillis, () => this.refresh());
  }

  /** Returns whether the keys differ from those in use. */
  #use(keys: readonly JsonObject[]): boolean {
    const json = JSON.stringify(keys);
    if (json === this.#keysJson) {
      return false;
    }
    this.#keys = this.#deps.openJwkSet(keys, signatureAlgorithms);
    this.#keysJson = json;
    this.#keyCount = keys.length;
    return true;
  }
}
