// Looks up the account of a login in operator mode. It applies the list of pinned accounts, and
// provides a stand-in for a system account whose JWT has not arrived.

import type { ServiceResult } from "../auth/auth-result.ts";
import { claimsWithoutJwt } from "../auth/jwt/account-claims.ts";
import type { TrustedAccount, TrustedAccounts } from "../auth/jwt/jwt-users.ts";
import { accepted, refused } from "../base/result.ts";
import type { OperatorModeOptions } from "../config/options/operator-mode-options.ts";
import type { LoadFailures } from "./load-failures.ts";

import type { LoadedAccounts } from "./loaded-accounts.ts";

export const accountMissing = "account missing";

export type Lookup = ServiceResult<TrustedAccount>;

export interface LoginAccountsDeps {
  readonly systemAccount: string;
  readonly failures: LoadFailures;
  options(): OperatorModeOptions;
  load(publicKey: string): Promise<Lookup>;
  /** Without `issuer`, returns an error only if all operators have expired. */
  expiryError(issuer: string | null): string | null;
  allows(algorithm: string): boolean;
  hasCompleteDirectory(): boolean;
  hasStrictOperator(): boolean;
}

export class LoginAccounts implements TrustedAccounts {
  readonly #loaded: LoadedAccounts;
  readonly #deps: LoginAccountsDeps;
  /** The number of lookups rejected because the account is not pinned. */
  pinnedFailures = 0;

  constructor(loaded: LoadedAccounts, deps: LoginAccountsDeps) {
    this.#loaded = loaded;
    this.#deps = deps;
  }

  expiryError(issuer: string): string | null {
    return this.#deps.expiryError(issuer);
  }

  /** Whether the list of pinned accounts, if there is one, allows this account. */
  isPinned(publicKey: string): boolean {
    const { pinnedAccounts } = this.#deps.options();
    return (
      pinnedAccounts === null ||
      pinnedAccounts.includes(publicKey) ||
      publicKey === this.#deps.systemAccount
    );
  }

  find(publicKey: string): Lookup | Promise<Lookup> {
    if (!this.isPinned(publicKey)) {
      this.pinnedFailures += 1;
      return refused("not listed as operator pinned account");
    }
    const known = this.#loaded.byKey.get(publicKey);
    return known !== undefined && !this.#loaded.hasExpired(known)
      ? accepted(known)
      : this.#deps.load(publicKey).then((found) => {
          const isMissing = !found.ok && found.refusal === accountMissing;
          const standIn = isMissing ? this.standInFor(publicKey) : null;
          return standIn === null ? found : accepted(standIn);
        });
  }

  /**
   * A full resolver receives its JWTs from a user of the system account, so that account needs a
   * stand-in until its own JWT arrives. A JWT that was found but is not acceptable rules that out.
   */
  standInFor(publicKey: string): TrustedAccount | null {
    const isAwaited =
      publicKey === this.#deps.systemAccount &&
      this.#deps.hasCompleteDirectory() &&
      !this.#loaded.byKey.has(publicKey) &&
      !this.#deps.failures.has(publicKey);
    return isAwaited && this.#deps.expiryError(null) === null
      ? { claims: claimsWithoutJwt(publicKey), isStrict: this.#deps.hasStrictOperator() }
      : null;
  }

  allows(algorithm: string): boolean {
    return this.#deps.allows(algorithm);
  }

  loaded(publicKey: string): TrustedAccount | null {
    return this.#loaded.byKey.get(publicKey) ?? null;
  }
}
