// Decodes account JWTs and reads their claims. A push, its validation and the account's first login
// read the same text, so the last result is reused.

import { type AccountClaims, readAccountClaims } from "../auth/jwt/account-claims.ts";
import { decodeJwtOf, type IssuerKeys, isMlDsa, type Jwt, previewJwt } from "../auth/jwt/jwt.ts";
import { accepted, type Result } from "../base/result.ts";
import type { Crypto } from "../ports/crypto.ts";

interface ReadJwt {
  readonly text: string;
  readonly jwt: Jwt;
  claims: Result<AccountClaims, string> | null;
}

/** It reuses only results that follow from the text. The caller checks the issuer and the times. */
export class AccountJwtReader {
  readonly #crypto: Crypto;
  /** Never an ML-DSA JWT, whose validity depends on the keys that are known. */
  #last: ReadJwt | null = null;

  constructor(crypto: Crypto) {
    this.#crypto = crypto;
  }

  /** Like `previewJwt`. */
  preview(text: string): Result<Jwt, string> {
    return this.#reusing(text, () => previewJwt("account", text, this.#crypto));
  }

  /** Like `decodeJwtOf`. */
  decode(text: string, keys: IssuerKeys): Result<Jwt, string> {
    return this.#reusing(text, () => decodeJwtOf("account", text, this.#crypto, keys));
  }

  /** Like `readAccountClaims`. */
  claimsOf(jwt: Jwt): Result<AccountClaims, string> {
    const last = this.#last;
    if (last?.jwt !== jwt) {
      return readAccountClaims(jwt, this.#crypto);
    }
    last.claims ??= readAccountClaims(jwt, this.#crypto);
    return last.claims;
  }

  #reusing(text: string, decode: () => Result<Jwt, string>): Result<Jwt, string> {
    if (this.#last?.text === text) {
      return accepted(this.#last.jwt);
    }
    const jwt = decode();
    if (jwt.ok && !isMlDsa(jwt.value.algorithm)) {
      this.#last = { text, jwt: jwt.value, claims: null };
    }
    return jwt;
  }
}
