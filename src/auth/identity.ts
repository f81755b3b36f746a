// The result of authentication: the account of a connection, its user, and the permissions, limits
// and expiry that apply to it.

import type { AccountLimits } from "../config/options/options.ts";
import type { RateLimits } from "../config/options/rate-limit-options.ts";
import type { ConnectionType, PermissionOptions } from "../config/options/user-options.ts";
import type { Claim } from "./claim.ts";
import type { UserClaims } from "./jwt/user-claims.ts";
import type { TokenClaims } from "./oidc/token.ts";

/** How a connection proved its identity. */
export type Proof =
  /** No proof was required, so the identity that the client claims is unverified. */
  | "none"
  /**
   * The client got the user for connections without credentials: no_auth_user, default_sentinel, or
   * the choice of an auth callout.
   */
  | "default"
  /** The client named a user that has no password. */
  | "name"
  /** A password, a token, a signature or a bearer JWT. */
  | "secret"
  | "certificate";

/** The user JWT from which an identity was derived. */
export interface JwtGrant {
  readonly user: UserClaims;
  /** The JWT is the reply of an auth callout. */
  readonly isByCallout: boolean;
  /** The JWT alone is enough to log in, by its own claims or by those of its signing key. */
  readonly isBearer: boolean;
  /** The name in the account's JWT. */
  readonly accountName: string;
}

/** The limits of a user. -1 is no limit. */
export interface UserLimits extends Pick<AccountLimits, "maxPayload" | "maxSubscriptions"> {
  /** Overrides the rates that the account and the server set for connections and users. */
  readonly rates?: RateLimits;
  /**
   * Connections of one account with the same key share the user's rates. By default, the identity's
   * claim is the key.
   */
  readonly rateKey?: string;
}

export interface Identity {
  readonly account: string;
  readonly proof: Proof;
  readonly claim: Claim;
  /** As monitoring shows it: a name, a public key, a placeholder for a token, or "". */
  readonly user: string;
  readonly nkey: string | null;
  /** Null allows everything. The defaults of the account or the server are already applied. */
  readonly permissions: PermissionOptions | null;
  /** The user's own limits, in addition to those of the account and the server. */
  readonly limits: UserLimits | null;
  /** The wall time at which the connection is closed; 0 is never. */
  readonly expiresAtMillis: number;
  /** Empty allows every type. */
  readonly allowedConnectionTypes: readonly ConnectionType[];
  /** The connection must come through a trusted proxy. */
  readonly needsProxy: boolean;
  /** The client logged in as a local cluster's system user. */
  readonly isSystemLogin?: true;
  /** Null unless the identity comes from a NATS user JWT. */
  readonly token: JwtGrant | null;
  /** The verified OpenID Connect token that the identity comes from, if any. */
  readonly oidc?: TokenClaims;
  /** The patterns of the client ids that the user may choose in MQTT. Absent allows every id. */
  readonly mqttClientIds?: readonly string[];
}

/**
 * The limits of a user who has none except for rates. Pass `rateKey` if the claim does not identify
 * the user.
 */
export function rateLimitsOnly(rates: RateLimits, rateKey?: string): UserLimits {
  return { maxPayload: -1, maxSubscriptions: -1, rates, ...(rateKey ? { rateKey } : {}) };
}

/**
 * Identifies a user within an account, on every server and across logins. The name beside a bearer
 * JWT is not verified.
 */
export function userKeyOf(identity: Identity | null): string {
  return identity?.oidc === undefined
    ? (identity?.nkey ?? identity?.claim.name ?? "")
    : JSON.stringify([identity.oidc.issuer, identity.oidc.subject]);
}

/**
 * Whether an auth callout has left the user's name to the client, so that several users can have
 * the same key.
 */
export function isUnnamed(identity: Identity | null): boolean {
  return identity?.token?.isByCallout === true && identity.token.user.name === "";
}

export function hasSecret({ proof }: Identity): boolean {
  return proof === "secret" || proof === "certificate";
}

/** An empty list allows every type. */
export function isConnectionTypeAllowed(
  allowed: readonly ConnectionType[],
  type: ConnectionType,
): boolean {
  return allowed.length === 0 || allowed.includes(type);
}
