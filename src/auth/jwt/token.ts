// A NATS JWT: three parts in base64url, signed with the nkey that its issuer names. What is given back was signed by that
// issuer; whether anybody trusts the issuer, and what the claims mean, is for others to say.

import { Fields, isJsonObject, type JsonObject, parseJsonObject } from "../../base/decode.ts";
import { guardedRead } from "../../base/input-guard.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import type { Crypto } from "../../ports/crypto.ts";
import { decodePublicNkey, type NkeyRole } from "../nkey.ts";

export type TokenKind =
  | "operator"
  | "account"
  | "user"
  | "activation"
  | "authorization_request"
  | "authorization_response"
  | "generic";

/** Texts are "" and times, in seconds, 0 where the token says nothing. */
export interface Token {
  readonly kind: TokenKind;
  /** 1 or 2: of the first version some fields stood elsewhere. */
  readonly version: number;
  readonly id: string;
  readonly subject: string;
  readonly issuer: string;
  /** The account for which a signing key has signed. */
  readonly issuerAccount: string;
  readonly audience: string;
  readonly name: string;
  readonly tags: readonly string[];
  readonly issuedAt: number;
  readonly expires: number;
  readonly notBefore: number;
  /** What its kind says. */
  readonly nats: JsonObject;
}

/** Of a token, in bytes. */
export const tokenBytesMax: number = 1024 * 1024;
/** How every token begins: `{"` in base64url. */
export const tokenBeginning = "eyJ";
const newestVersion = 2;
const formerAlgorithm = "ed25519";
const signatureBytes = 64;
const wordForm = /^[A-Za-z0-9_-]*$/;

/** Who may sign what. */
const signers: Readonly<Record<TokenKind, readonly NkeyRole[] | null>> = {
  operator: ["operator"],
  account: ["account", "operator"],
  user: ["account"],
  activation: ["account", "operator"],
  authorization_request: ["server"],
  authorization_response: ["account"],
  generic: null,
};

const encoder: TextEncoder = new TextEncoder();
const decoder: TextDecoder = new TextDecoder();

/** The refusal says what is wrong, and quotes nothing of the token but names of fields. */
export function decodeToken(text: string, crypto: Crypto): Result<Token, string> {
  return guardedRead(() => verifiedToken(text, crypto));
}

function verifiedToken(text: string, crypto: Crypto): Result<Token, string> {
  if (text.length > tokenBytesMax) {
    return refused(`token size ${text.length} exceeds maximum of ${tokenBytesMax} bytes`);
  }
  const [head = "", body = "", signed = "", ...more] = text.split(".");
  if (text.split(".", 3).length < 3 || more.length > 0) {
    return refused("expected 3 chunks");
  }
  const header = objectIn(head);
  const algorithm = header.ok ? algorithmOf(header.value) : header;
  if (!algorithm.ok) {
    return algorithm;
  }
  const claims = objectIn(body);
  if (!claims.ok) {
    return claims;
  }
  const token = readClaims(claims.value, algorithm.value === formerAlgorithm ? 1 : newestVersion);
  if (!token.ok) {
    return token;
  }
  const { issuer, version, kind } = token.value;
  const key = decodePublicNkey(issuer);
  const signature = bytesIn(signed);
  const message = encoder.encode(version === 1 ? body : `${head}.${body}`);
  const isSigned =
    key !== null &&
    key.role !== "curve" &&
    signature?.length === signatureBytes &&
    crypto.verifyEd25519(key.key, message, signature);
  if (!isSigned) {
    return refused(`claim failed V${version} signature verification`);
  }
  const roles = signers[kind];
  return roles === null || roles.includes(key.role)
    ? token
    : refused(`the issuer is not allowed to sign this ${kind} JWT`);
}

/** The same, where only one kind will do. */
export function decodeTokenOf(
  kind: TokenKind,
  text: string,
  crypto: Crypto,
): Result<Token, string> {
  const token = decodeToken(text, crypto);
  return token.ok && token.value.kind !== kind ? refused(`not ${kind} claim`) : token;
}

/** When the token of an account was issued, in seconds; -1 for what is none. */
export function issueTimeOf(text: string, crypto: Crypto): number {
  const token = decodeTokenOf("account", text, crypto);
  return token.ok ? token.value.issuedAt : -1;
}

/** Why it does not hold at this time; null when it does. */
export function timeFault(token: Token, nowSeconds: number): string | null {
  if (token.expires > 0 && nowSeconds >= token.expires) {
    return "claim is expired";
  }
  return token.notBefore > nowSeconds ? "claim is not yet valid" : null;
}

function algorithmOf(header: JsonObject): Result<string, string> {
  const fields = new Fields(header);
  const algorithm = fields.string("alg", "").toLowerCase();
  if (fields.string("typ", "").toUpperCase() !== "JWT") {
    return refused("not supported type");
  }
  return algorithm === formerAlgorithm || algorithm === `${formerAlgorithm}-nkey`
    ? accepted(algorithm)
    : refused("unexpected algorithm");
}

/** Tokens of a kind that nobody defined have no version of their own: it is that of the header. */
function readClaims(object: JsonObject, headerVersion: number): Result<Token, string> {
  const fields = new Fields(object);
  const nats = fields.object("nats") ?? {};
  const inner = new Fields(nats);
  // The first version names the kind beside the claims of its kind, not among them.
  const formerKind = fields.string("type", "");
  const version = formerKind === "" ? inner.integer("version", 0) : 1;
  const kind = kindOf(formerKind || inner.string("type", ""));
  const moved = version === 1 ? fields : inner;
  const token: Token = {
    kind,
    version: kind === "generic" ? headerVersion : version,
    id: fields.string("jti", ""),
    subject: fields.string("sub", ""),
    issuer: fields.string("iss", ""),
    issuerAccount: moved.string("issuer_account", ""),
    audience: fields.string("aud", ""),
    name: fields.string("name", ""),
    tags: moved.strings("tags"),
    issuedAt: fields.integer("iat", 0),
    expires: fields.integer("exp", 0),
    notBefore: fields.integer("nbf", 0),
    nats,
  };
  const problem = fields.problem ?? inner.problem;
  if (problem !== null) {
    return refused(problem);
  }
  if (version > newestVersion) {
    return refused("JWT was generated by a newer version");
  }
  return token.version < 1
    ? refused(`supports version 1 and ${newestVersion}, received ${version}`)
    : accepted(token);
}

function kindOf(name: string): TokenKind {
  return isTokenKind(name) ? name : "generic";
}

function isTokenKind(name: string): name is TokenKind {
  return Object.hasOwn(signers, name);
}

function objectIn(part: string): Result<JsonObject, string> {
  const bytes = bytesIn(part);
  if (bytes === null) {
    return refused("illegal base64 data");
  }
  const parsed = parseJsonObject(decoder.decode(bytes));
  return parsed.ok && isJsonObject(parsed.value) ? parsed : refused("not a JSON object");
}

function bytesIn(part: string): Uint8Array | null {
  if (!wordForm.test(part)) {
    return null;
  }
  try {
    return Uint8Array.fromBase64(part, { alphabet: "base64url" });
  } catch {
    return null;
  }
}
