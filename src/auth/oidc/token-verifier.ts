// Verifies OpenID Connect tokens. It keeps the keys of the configured issuers across reloads, and
// spreads the signature checks of many simultaneous logins over turns.

import { type Result, refused } from "../../base/result.ts";
import type { OidcIssuerOptions, OidcKeySource } from "../../config/options/oidc-options.ts";
import { goQuote } from "../../formats/go-quote.ts";
import type { JwkSet, JwtSignature } from "../../ports/crypto.ts";
import { IssuerKeys, type IssuerKeysDeps, type IssuerStatus } from "./issuer-keys.ts";
import { keyFilesError } from "./key-source.ts";
import { SavedKeys } from "./saved-keys.ts";
import {
  checkClaims,
  headerError,
  type TokenClaims,
  type TokenRefusal,
  type UnverifiedToken,
} from "./token.ts";

/**
 * The signature checks that run at once. Further checks start only at the end of a turn, after
 * other connections were served.
 */
const maxRunningChecks = 16;
const maxQueuedChecks = 16_384;

export class TokenVerifier implements Disposable {
  readonly #deps: IssuerKeysDeps;
  /** By `sourceId`. */
  #keys: ReadonlyMap<string, IssuerKeys> = new Map();
  /** Each function starts one check. Oldest first. */
  readonly #queued: Set<() => void> = new Set();
  #running = 0;
  #isAwake = false;

  constructor(deps: IssuerKeysDeps) {
    this.#deps = deps;
  }

  /** Returns what is wrong with the files that the entries name, or null. */
  filesError(entries: readonly OidcIssuerOptions[]): string | null {
    for (const entry of entries) {
      const error = keyFilesError(entry, this.#deps);
      if (error !== null) {
        return `oidc issuer ${goQuote(entry.issuer)}: ${error}`;
      }
    }
    return null;
  }

  /**
   * Starts to load the keys of these entries. Cached keys are kept if their source is unchanged.
   * The keys of an entry without a `cache_dir` are saved in `defaultCacheDirectory`, if there is
   * one.
   */
  load(entries: readonly OidcIssuerOptions[], defaultCacheDirectory: string | null = null): void {
    const former = this.#keys;
    const keys = new Map<string, IssuerKeys>();
    for (const entry of entries) {
      keys.getOrInsertComputed(sourceId(entry), (id) => {
        const issuerKeys = former.get(id) ?? new IssuerKeys(entry, this.#deps);
        const directory =
          entry.jwksFile === null ? (entry.cacheDirectory ?? defaultCacheDirectory) : null;
        issuerKeys.saved = directory === null ? null : new SavedKeys(directory, id, this.#deps);
        return issuerKeys;
      });
    }
    this.#keys = keys;
    for (const [id, issuerKeys] of former) {
      if (!keys.has(id)) {
        issuerKeys[Symbol.dispose]();
      }
    }
    for (const issuerKeys of keys.values()) {
      issuerKeys.refresh();
    }
  }

  /**
   * One entry for each issuer. If an issuer is listed with several key sources, it describes the
   * one in the worst state.
   */
  status(): readonly IssuerStatus[] {
    const rank = ({ keys, error, isLoading }: IssuerStatus): number =>
      isLoading ? 1 : (keys === 0 ? 4 : 0) + (error === null ? 0 : 2);
    const all = Array.from(this.#keys.values(), ({ status }) => status);
    // The last entry of an issuer replaces the earlier ones.
    all.sort((one, other) => rank(one) - rank(other));
    return [...new Map(all.map((status) => [status.issuer, status])).values()];
  }

  /**
   * `entry` is the configuration of the token's issuer and audience. On failure, returns the reason
   * for the log.
   */
  async verify(
    token: UnverifiedToken,
    entry: OidcIssuerOptions,
    signal?: AbortSignal,
  ): Promise<Result<TokenClaims, TokenRefusal>> {
    const check = (): Result<TokenClaims, TokenRefusal> => {
      const reason = headerError(token.header);
      const nowMillis = this.#deps.clock.wallMillis();
      const claims =
        reason === null ? checkClaims(token.claims, entry.issuer, nowMillis) : refused(reason);
      return claims.ok ? claims : refused({ reason: claims.refusal, isTemporary: false });
    };
    const early = check();
    if (!early.ok) {
      return early;
    }
    const keys = this.#keys.get(sourceId(entry));
    if (keys === undefined) {
      return refused({ reason: "the server is starting or stopping", isTemporary: true });
    }
    const error = await keys.signatureError(token, (set) =>
      this.#checkInTurn(set, token.text, signal),
    );
    // The token may have expired while it waited.
    return error === null ? check() : refused(error);
  }

  [Symbol.dispose](): void {
    this.load([]);
  }

  #checkInTurn(keys: JwkSet, token: string, signal?: AbortSignal): Promise<JwtSignature | null> {
    if (this.#queued.size >= maxQueuedChecks) {
      return Promise.resolve(null);
    }
    return new Promise((resolve) => {
      this.#queued.add(() => {
        if (signal?.aborted) {
          resolve(null);
          return;
        }
        this.#running++;
        resolve(
          keys.verify(token).finally(() => {
            this.#running--;
            this.#wake();
          }),
        );
      });
      this.#wake();
    });
  }

  #wake(): void {
    if (this.#isAwake || this.#queued.size === 0) {
      return;
    }
    this.#isAwake = true;
    this.#deps.timers.endOfTurn(() => {
      this.#isAwake = false;
      for (const start of this.#queued) {
        if (this.#running >= maxRunningChecks) {
          return;
        }
        this.#queued.delete(start);
        start();
      }
    });
  }
}

function sourceId({ issuer, jwksUrl, jwksFile, caFile }: OidcKeySource): string {
  return JSON.stringify([issuer, jwksUrl, jwksFile, caFile]);
}
