// The token of clients that bring none: it must let in whoever has it, since they can sign nothing.

import type { Crypto } from "../../ports/crypto.ts";
import { decodeJwtOf } from "./jwt.ts";
import { readUserClaims } from "./user-claims.ts";
import { isUnspecified } from "./user-grants.ts";

/** The text for whoever wrote the configuration; null when it will do. */
export function sentinelError(text: string, crypto: Crypto): string | null {
  const jwt = decodeJwtOf("user", text, crypto);
  const claims = jwt.ok ? readUserClaims(jwt.value) : jwt;
  if (!jwt.ok || !claims.ok) {
    return "default sentinel JWT not valid";
  }
  // What a signing key lets its users do is not known before their account is.
  const isScoped = jwt.value.issuerAccount !== "" && isUnspecified(claims.value.grants);
  return claims.value.grants.isBearer || isScoped
    ? null
    : "default sentinel must be a bearer token";
}
