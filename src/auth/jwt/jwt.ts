// Decodes and signs NATS JWTs: three base64url parts, signed with the nkey named as the issuer. A decoded JWT has a valid
// signature. The caller decides whether to trust the issuer and interprets the claims.

import { utf8Bytes, utf8Text } from "../../base/bytes.ts";
import { guardedRead } from "../../base/input-guard.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import {
  Fields,
  isJsonObject,
  type JsonObject,
  parseJsonObject,
} from "../../formats/json-fields.ts";
import { decodePublicNkey, type NkeyRole } from "../../formats/nkey.ts";
import type { Crypto } from "../../ports/crypto.ts";

export type JwtKind =
  | "operator"
  | "account"
  | "user"
  | "activation"
  | "authorization_request"
  | "authorization_response"
  | "generic";

/** Missing strings are "" and missing times are 0. Times are Unix times in seconds. */
export interface Jwt {
  readonly kind: JwtKind;
  /** 1 or 2. Version 1 stores some fields in other places. */
  readonly version: number;
  readonly id: string;
  readonly subject: string;
  readonly issuer: string;
  /** The account on whose behalf a signing key signed the JWT. */
  readonly issuerAccount: string;
  readonly audience: string;
  readonly name: string;
  readonly tags: readonly string[];
  readonly issuedAt: number;
  readonly expires: number;
  readonly notBefore: number;
  /** The claims specific to its kind. */
  readonly nats: JsonObject;
}

/** The maximum size of an encoded JWT. */
export const maxJwtBytes: number = 1024 * 1024;
/** The start of every JWT: `{"` in base64url. */
export const jwtPrefix = "eyJ";
const newestVersion = 2;
const formerAlgorithm = "ed25519";
const signatureBytes = 64;
const wordForm = /^[A-Za-z0-9_-]*$/;

/** The key roles that may sign each kind of JWT; null allows any. */
const signers: Readonly<Record<JwtKind, readonly NkeyRole[] | null>> = {
  operator: ["operator"],
  account: ["account", "operator"],
  user: ["account"],
  activation: ["account", "operator"],
  authorization_request: ["server"],
  authorization_response: ["account"],
  generic: null,
};

/** On failure, returns an error message that quotes nothing from the JWT except field names. */
export function decodeJwt(text: string, crypto: Crypto): Result<Jwt, string> {
  return guardedRead(() => verifiedJwt(text, crypto));
}

function verifiedJwt(text: string, crypto: Crypto): Result<Jwt, string> {
  if (text.length > maxJwtBytes) {
    return refused(`token size ${text.length} exceeds maximum of ${maxJwtBytes} bytes`);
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
  const jwt = readClaims(claims.value, algorithm.value === formerAlgorithm ? 1 : newestVersion);
  if (!jwt.ok) {
    return jwt;
  }
  const { issuer, version, kind } = jwt.value;
  const key = decodePublicNkey(issuer);
  const signature = bytesIn(signed);
  const message = utf8Bytes(version === 1 ? body : `${head}.${body}`);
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
    ? jwt
    : refused(`the issuer is not allowed to sign this ${kind} JWT`);
}

/** Like `decodeJwt`, but accepts only one kind. */
export function decodeJwtOf(kind: JwtKind, text: string, crypto: Crypto): Result<Jwt, string> {
  const jwt = decodeJwt(text, crypto);
  return jwt.ok && jwt.value.kind !== kind ? refused(`not ${kind} claim`) : jwt;
}

/** Returns the issue time of an account JWT in seconds, or -1 if the text is not a valid account JWT. */
export function issueTimeOf(text: string, crypto: Crypto): number {
  const jwt = decodeJwtOf("account", text, crypto);
  return jwt.ok ? jwt.value.issuedAt : -1;
}

/** Returns an error if the JWT is expired or not yet valid, otherwise null. */
export function timeError(jwt: Jwt, nowSeconds: number): string | null {
  if (jwt.expires > 0 && nowSeconds >= jwt.expires) {
    return "claim is expired";
  }
  return jwt.notBefore > nowSeconds ? "claim is not yet valid" : null;
}

function algorithmOf(header: JsonObject): Result<string, string> {
  const fields = new Fields(header);
  const algorithm = fields.string("alg", "").toLowerCase();
  if (fields.string("typ", "").toUpperCase() !== "JWT") {
    return refused("not supported type");
  }
  if (algorithm.startsWith("ml-dsa-")) {
    return refused("post-quantum JWTs (ML-DSA) are not supported");
  }
  return algorithm === formerAlgorithm || algorithm === `${formerAlgorithm}-nkey`
    ? accepted(algorithm)
    : refused("unexpected algorithm");
}

/** Generic JWTs have no version field, so they take the version implied by the header. */
function readClaims(object: JsonObject, headerVersion: number): Result<Jwt, string> {
  const fields = new Fields(object);
  const nats = fields.object("nats") ?? {};
  const inner = new Fields(nats);
  // Version 1 has the type at the top level rather than inside `nats`.
  const formerKind = fields.string("type", "");
  const version = formerKind === "" ? inner.integer("version", 0) : 1;
  const kind = kindOf(formerKind || inner.string("type", ""));
  const moved = version === 1 ? fields : inner;
  const jwt: Jwt = {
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
  return jwt.version < 1
    ? refused(`supports version 1 and ${newestVersion}, received ${version}`)
    : accepted(jwt);
}

function kindOf(name: string): JwtKind {
  return isJwtKind(name) ? name : "generic";
}

function isJwtKind(name: string): name is JwtKind {
  return Object.hasOwn(signers, name);
}

function objectIn(part: string): Result<JsonObject, string> {
  const bytes = bytesIn(part);
  if (bytes === null) {
    return refused("illegal base64 data");
  }
  const parsed = parseJsonObject(utf8Text(bytes));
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

/** Encodes claims as a JWT and signs it with an nkey seed. */
export function signClaims(
  crypto: Crypto,
  seed: Uint8Array,
  claims: Readonly<Record<string, unknown>>,
): string {
  // The JWT ID is a hash of all other claims.
  const jti = crypto.sha256(utf8Bytes(JSON.stringify(claims))).toHex();
  const header = encoded(utf8Bytes('{"typ":"JWT","alg":"ed25519-nkey"}'));
  const text = `${header}.${encoded(utf8Bytes(JSON.stringify({ ...claims, jti })))}`;
  return `${text}.${encoded(crypto.signEd25519(seed, utf8Bytes(text)))}`;
}

function encoded(bytes: Uint8Array): string {
  return bytes.toBase64({ alphabet: "base64url", omitPadding: true });
}
