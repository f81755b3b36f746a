// Validates default_sentinel, the JWT used for clients that present none. It must be a bearer JWT, because those clients cannot
// sign the nonce.

import type { Crypto } from "../../ports/crypto.ts";
import { decodeJwtOf } from "./jwt.ts";
import { readUserClaims } from "./user-claims.ts";
import { isUnspecified } from "./user-grants.ts";

/** Returns a configuration error, or null if the JWT is usable. */
export function sentinelError(text: string, crypto: Crypto): string | null {
  const jwt = decodeJwtOf("user", text, crypto);
  const claims = jwt.ok ? readUserClaims(jwt.value) : jwt;
  if (!jwt.ok || !claims.ok) {
    return "default sentinel JWT not valid";
  }
  // The permissions of a scoped user are unknown until its account is loaded.
  const isScoped = jwt.value.issuerAccount !== "" && isUnspecified(claims.value.grants);
  return claims.value.grants.isBearer || isScoped
    ? null
    : "default sentinel must be a bearer token";
}
