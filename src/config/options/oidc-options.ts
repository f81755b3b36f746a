// Defines the options of OpenID Connect logins: the trusted issuers, and the rules that map a
// token's claims to an account.

import { isLoopbackHost } from "./listen-options.ts";
import type { RateLimits } from "./rate-limit-options.ts";
import type { ConnectionType, PermissionOptions, StreamGrant } from "./user-options.ts";

export interface OidcIssuerOptions extends OidcKeySource {
  /** A token's `aud` claim must contain one of these. */
  readonly audiences: readonly string[];
  /** Where the fetched keys are saved. Null selects a directory in `store_dir`, if that is set. */
  readonly cacheDirectory: string | null;
  /** The first rule that matches applies. */
  readonly rules: readonly OidcRule[];
}

/** Without `jwksUrl` and `jwksFile`, the keys are found by discovery. */
export interface OidcKeySource {
  /** The exact value of a token's `iss` claim. */
  readonly issuer: string;
  readonly jwksUrl: string | null;
  readonly jwksFile: string | null;
  /** The CA certificates for HTTPS requests. Null selects the system's trust store. */
  readonly caFile: string | null;
}

export type ClaimValue = string | number | boolean;

/** The claim must have one of the values, or be a list that contains one. */
export interface ClaimCondition {
  /** The name of a claim. Dots may separate the levels of a nested claim. */
  readonly claim: string;
  readonly values: readonly ClaimValue[];
}

export interface OidcRule {
  /** All conditions must be met. */
  readonly conditions: readonly ClaimCondition[];
  readonly account: string;
  /** The subjects may contain placeholders. Null selects the account's default permissions. */
  readonly permissions: PermissionOptions | null;
  /**
   * From `buckets` and `streams`. The subjects may contain placeholders. With grants, default
   * permissions do not apply.
   */
  readonly grants?: readonly StreamGrant[];
  /**
   * The patterns of the allowed MQTT client ids, which may contain placeholders. Absent allows
   * every id.
   */
  readonly mqttClientIds?: readonly string[];
  /** -1 is no limit. */
  readonly limits: { readonly maxPayload: number; readonly maxSubscriptions: number };
  readonly rateLimits: RateLimits | null;
  /** Empty allows every type. */
  readonly allowedConnectionTypes: readonly ConnectionType[];
}

/**
 * Matches `{{claim}}` in a subject and captures the claim's name, or `{{key(claim)}}`, whose name
 * is the second capture.
 */
export const claimPlaceholder: RegExp = /\{\{(?:([^{}()\s]+)|key\(([^{}()\s]+)\))\}\}/g;

/** Returns why keys must not be fetched from this URL, or null. */
export function providerUrlError(text: string): string | null {
  const url = URL.parse(text);
  if (url === null || (url.protocol !== "https:" && url.protocol !== "http:")) {
    return "is not an https:// URL";
  }
  if (url.username !== "" || url.password !== "") {
    return "must not contain a user or password";
  }
  return url.protocol === "http:" && !isLoopbackHost(url.hostname)
    ? "must use HTTPS: plain HTTP is allowed only on loopback"
    : null;
}
