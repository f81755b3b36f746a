// Determines from the configuration which operators the server trusts, and its system account.

import { previewJwt } from "../auth/jwt/jwt.ts";
import { Trust, type TrustContext } from "../auth/jwt/trust.ts";
import { readUserClaims } from "../auth/jwt/user-claims.ts";
import { isUnspecified } from "../auth/jwt/user-grants.ts";
import { accepted, type Result, refused } from "../base/result.ts";
import type { OperatorModeOptions } from "../config/options/operator-mode-options.ts";
import type { Options } from "../config/options/options.ts";
import type { Crypto } from "../ports/crypto.ts";
import type { Host } from "../ports/host.ts";
import { serverVersion } from "../protocol/version.ts";

export interface OperatorTrust {
  readonly trust: Trust;
  /** "" if there is none. */
  readonly systemAccount: string;
}

export function trustContextOf(
  { crypto, clock }: Pick<Host, "crypto" | "clock">,
  allowedAlgorithms: readonly string[],
): TrustContext {
  return {
    crypto,
    nowSeconds: Math.floor(clock.wallMillis() / 1000),
    serverVersion,
    allowedAlgorithms,
  };
}

/**
 * Determines the trusted operators and the system account. On failure, returns a configuration
 * error.
 */
export function operatorTrustOf(
  mode: OperatorModeOptions,
  { systemAccount: configuredSystem, allowedAlgorithms }: Options,
  host: Pick<Host, "crypto" | "clock">,
): Result<OperatorTrust, string> {
  const trust = Trust.open(mode, trustContextOf(host, allowedAlgorithms));
  if (!trust.ok) {
    return trust;
  }
  if (mode.resolver === null && trust.value.accountServerUrl === null) {
    return refused("operators require an account resolver to be configured");
  }
  const { defaultSentinel: sentinel } = mode;
  const sentinelText = sentinel === null ? null : sentinelError(sentinel, host.crypto);
  if (sentinelText !== null) {
    return refused(sentinelText);
  }
  const named = trust.value.systemAccounts;
  const systemAccount = configuredSystem ?? named[0] ?? "";
  return named.length > 0 && !named.includes(systemAccount)
    ? refused("system_account in config and operator JWT must be identical")
    : accepted({ trust: trust.value, systemAccount });
}

/**
 * Validates default_sentinel, the JWT used for clients that present none. It must be a bearer JWT,
 * because those clients cannot sign the nonce. Returns a configuration error, or null if the JWT is
 * usable.
 */
function sentinelError(text: string, crypto: Crypto): string | null {
  const jwt = previewJwt("user", text, crypto);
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
