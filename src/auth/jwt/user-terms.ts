// Records which parts of its account's JWT each identity was derived from. Most updates of an
// account, such as a revocation, leave those parts alone, and then its connected users need not be
// validated again.

import type { Identity } from "../identity.ts";
import type { AccountClaims } from "./account-claims.ts";

interface ValidatedAccount {
  readonly claims: AccountClaims;
  readonly isStrict: boolean;
}

export class UserTerms {
  /** Keyed by the identity's `token`, which copies of the identity share. */
  readonly #ofIdentities: WeakMap<object, string> = new WeakMap();
  /** The terms for each key that has signed a user. */
  readonly #ofAccounts: WeakMap<ValidatedAccount, Map<string, string>> = new WeakMap();

  record({ token }: Identity, account: ValidatedAccount): void {
    if (token !== null) {
      this.#ofIdentities.set(token, this.#termsOf(account, token.user.issuer));
    }
  }

  /** Revocations are not part of the terms, so the caller must still check them. */
  areUnchanged({ token }: Identity, account: ValidatedAccount): boolean {
    return (
      token !== null && this.#ofIdentities.get(token) === this.#termsOf(account, token.user.issuer)
    );
  }

  /** Must cover every claim of the account that `JwtUsers` reads to validate a user. */
  #termsOf(account: ValidatedAccount, issuer: string): string {
    const { claims, isStrict } = account;
    const byIssuer = this.#ofAccounts.getOrInsertComputed(account, () => new Map());
    return byIssuer.getOrInsertComputed(issuer, () =>
      JSON.stringify([
        isStrict,
        claims.identityKey,
        claims.signingKeys.has(issuer),
        claims.signingKeys.get(issuer),
        claims.name,
        claims.tags,
        claims.refusesBearers,
        claims.authorization,
        claims.fixed.defaultPermissions,
      ]),
    );
  }
}
