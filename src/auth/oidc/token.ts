// Reads an OpenID Connect token and checks everything except its signature: the algorithm, issuer,
// audience and times. The reasons that it returns are logged, so they quote single values and never
// the token.

import { accepted, type Result, refused } from "../../base/result.ts";
import type { OidcIssuerOptions } from "../../config/options/oidc-options.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { goTime } from "../../formats/go-time.ts";
import { type JsonObject, parseJsonObject } from "../../formats/json-fields.ts";

/** Nothing in it can be trusted before the signature has been verified. */
export interface UnverifiedToken {
  readonly text: string;
  readonly header: JsonObject;
  readonly claims: JsonObject;
}

/** What a connection keeps of its token. It lacks the signature, so it cannot be used to log in. */
export interface TokenClaims {
  readonly issuer: string;
  readonly subject: string;
  readonly expiresAtMillis: number;
  readonly claims: JsonObject;
}

export interface TokenRefusal {
  readonly reason: string;
  /** The token may be valid, but cannot be checked now. */
  readonly isTemporary: boolean;
}

/** Only asymmetric algorithms: with a symmetric one, a public key could serve as the secret. */
export const signatureAlgorithms: readonly string[] = [
  ...["RS", "PS", "ES"].flatMap((family) => [256, 384, 512].map((bits) => `${family}${bits}`)),
  "EdDSA",
  "Ed25519",
];

export const maxTokenBytes: number = 64 * 1024;
/**
 * How far the provider's clock may be ahead, so that a token that has just been issued is accepted.
 */
const maxClockSkewMillis = 5000;
const maxQuotedLength = 128;
/** The end of the year 9999. Later times are treated as this one. */
const latestSeconds = 253_402_300_799;

const compactForm = /^([\w-]+)\.([\w-]+)\.[\w-]*$/;
/** Invalid UTF-8 is an error, because replacing it would make different claims equal. */
const decoder: TextDecoder = new TextDecoder("utf-8", { fatal: true });

/** Whitespace around the token, such as the end of a file's line, is ignored. */
export function readToken(given: string): Result<UnverifiedToken, string> {
  if (given.length > maxTokenBytes) {
    return refused(`it is longer than ${maxTokenBytes} bytes`);
  }
  const text = given.trim();
  const [, encodedHeader = "", encodedClaims = ""] = compactForm.exec(text) ?? [];
  const header = objectIn(encodedHeader);
  const claims = header && objectIn(encodedClaims);
  return header === null || claims === null
    ? refused("it is not a signed JWT; opaque and encrypted tokens are not supported")
    : accepted({ text, header, claims });
}

function objectIn(segment: string): JsonObject | null {
  try {
    const bytes = Uint8Array.fromBase64(segment, { alphabet: "base64url" });
    const text = decoder.decode(bytes);
    // JSON.parse keeps lone surrogates, so that the rules reject such claims instead of merging
    // them.
    return parseJsonObject(text).ok ? JSON.parse(text) : null;
  } catch {
    return null;
  }
}

/**
 * The access tokens of Amazon Cognito have no audience, and name their application in `client_id`.
 */
export function lacksAudience({ aud }: JsonObject): boolean {
  return aud === undefined;
}

/**
 * Finds the first configuration entry that has the token's issuer and one of its audiences. The
 * `client_id` of a token without an audience takes its place; only a rule that matches on that
 * claim admits such a token.
 */
export function entryFor(
  claims: JsonObject,
  entries: readonly OidcIssuerOptions[],
): Result<OidcIssuerOptions, string> {
  const { iss, aud, client_id: clientId } = claims;
  const ofIssuer = entries.filter(({ issuer }) => issuer === iss);
  if (ofIssuer.length === 0) {
    return refused(`its issuer ${quoted(iss)} is not configured`);
  }
  const named: readonly unknown[] = Array.isArray(aud)
    ? aud
    : [lacksAudience(claims) ? clientId : aud];
  const entry = ofIssuer.find(({ audiences }) => audiences.some((one) => named.includes(one)));
  if (entry === undefined) {
    const expected = ofIssuer.flatMap(({ audiences }) => audiences.map(goQuote)).join(" or ");
    return refused(
      lacksAudience(claims) && clientId !== undefined
        ? `it has no audience, and its client_id is ${quoted(clientId)}, not ${expected}`
        : `its audience is ${quoted(aud)}, not ${expected}`,
    );
  }
  return accepted(entry);
}

export function headerError({ alg, crit }: JsonObject): string | null {
  if (typeof alg !== "string" || !signatureAlgorithms.includes(alg)) {
    return `its algorithm ${quoted(alg)} is not allowed`;
  }
  return crit === undefined ? null : "its header has critical extensions, which are not supported";
}

export function checkClaims(
  claims: JsonObject,
  issuer: string,
  nowMillis: number,
): Result<TokenClaims, string> {
  const { sub, exp, nbf = 0 } = claims;
  if (typeof exp !== "number") {
    return refused('it has no expiry: the "exp" claim must be a number');
  }
  if (typeof nbf !== "number") {
    return refused('its "nbf" claim is not a number');
  }
  if (millisOf(exp) <= nowMillis) {
    return refused(`it expired at ${timeText(millisOf(exp))}`);
  }
  if (millisOf(nbf) > nowMillis + maxClockSkewMillis) {
    return refused(`it is not valid before ${timeText(millisOf(nbf))}`);
  }
  const subject = claimText(sub);
  return subject === null
    ? refused('it has no subject: the "sub" claim is missing or empty')
    : accepted({ issuer, subject, expiresAtMillis: millisOf(exp), claims });
}

/**
 * Returns null for a value that does not identify anything. Large numbers are among those, because
 * parsing has rounded them.
 */
export function claimText(value: unknown): string | null {
  if (typeof value === "string") {
    return value !== "" && value.isWellFormed() ? value : null;
  }
  return typeof value === "boolean" || Number.isSafeInteger(value) ? String(value) : null;
}

function millisOf(seconds: number): number {
  return Math.floor(Math.min(Math.max(seconds, 0), latestSeconds) * 1000);
}

export function timeText(millis: number): string {
  return goTime(BigInt(millis) * 1_000_000n);
}

/** Formats a value that a client or a provider chose, for a message. */
export function quoted(value: unknown): string {
  const json = JSON.stringify(value) ?? "(missing)";
  const shown = json
    .slice(0, maxQuotedLength)
    .toWellFormed()
    .replace(/\p{Cc}/gu, "?");
  return json.length > maxQuotedLength ? `${shown}...` : shown;
}
