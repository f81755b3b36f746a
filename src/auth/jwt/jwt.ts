// Decodes and signs NATS JWTs: three base64url parts, signed with the nkey named as the issuer. A
// decoded JWT has a valid signature. The caller decides whether to trust the issuer and interprets
// the claims.

import { utf8Text } from "../../base/bytes.ts";
import { guardedRead } from "../../base/input-guard.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import { utf8Bytes } from "../../base/text.ts";
import {
  Fields,
  isJsonObject,
  type JsonObject,
  parseJsonObject,
} from "../../formats/json-fields.ts";
import {
  decodeMlDsaId,
  decodeMlDsaNkey,
  mlDsaAlgorithms,
  nkeyIdOf,
} from "../../formats/ml-dsa-nkey.ts";
import { decodePublicNkey, isPostQuantumNkey, type NkeyRole } from "../../formats/nkey.ts";
import type { Crypto, MlDsaAlgorithm } from "../../ports/crypto.ts";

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
  /** The name in the header; in lower case for Ed25519. */
  readonly algorithm: string;
  readonly id: string;
  readonly subject: string;
  /**
   * The subject's full public key: `public_key` if that is a post-quantum key, otherwise the
   * subject itself.
   */
  readonly subjectKey: string;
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
const expiredError = "claim is expired";
const notYetValidError = "claim is not yet valid";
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

/** Finds the ML-DSA public key that has this ID. */
export type IssuerKeys = (id: string) => string | undefined;

/**
 * With "later", the caller verifies an ML-DSA signature in a second step. With null, ML-DSA is
 * rejected.
 */
type KeySource = IssuerKeys | "later" | null;

/**
 * An ML-DSA JWT names its issuer by ID, so the key must come from `keys`. On failure, returns an
 * error message that quotes nothing from the JWT except field names.
 */
export function decodeJwt(
  text: string,
  crypto: Crypto,
  keys: IssuerKeys | null = null,
): Result<Jwt, string> {
  return guardedRead(() => verifiedJwt(text, crypto, keys));
}

/**
 * Like `decodeJwtOf`, but does not verify an ML-DSA signature. The result serves to find the
 * issuer's key or to compare issue times, and must not grant anything. A `kind` of null accepts any
 * kind.
 */
export function previewJwt(
  kind: JwtKind | null,
  text: string,
  crypto: Crypto,
): Result<Jwt, string> {
  const jwt = guardedRead(() => verifiedJwt(text, crypto, "later"));
  return kind === null ? jwt : ofKind(kind, jwt);
}

export function isMlDsa(algorithm: string): boolean {
  return mlDsaAlgorithms.some((name) => name === algorithm);
}

function verifiedJwt(text: string, crypto: Crypto, keys: KeySource): Result<Jwt, string> {
  if (text.length > maxJwtBytes) {
    return refused(`token size ${text.length} exceeds maximum of ${maxJwtBytes} bytes`);
  }
  const [head = "", body = "", last = "", ...more] = text.split(".");
  // A JWT that was read from a file ends in a line break, which nats-server's decoder skips.
  const signed = last.replace(/[\r\n]/g, "");
  if (text.split(".", 3).length < 3 || more.length > 0) {
    return refused("expected 3 chunks");
  }
  const header = objectIn(head);
  const algorithm = header.ok ? algorithmOf(header.value) : header;
  if (!algorithm.ok) {
    return algorithm;
  }
  const claims = objectIn(body);
  const jwt = claims.ok ? readClaims(claims.value, algorithm.value) : claims;
  if (!jwt.ok) {
    return jwt;
  }
  const { version, kind } = jwt.value;
  const message = utf8Bytes(version === 1 ? body : `${head}.${body}`);
  const role = isMlDsa(algorithm.value)
    ? mlDsaSigner(jwt.value, { message, signed }, crypto, keys)
    : ed25519Signer(jwt.value, { message, signed }, crypto);
  if (!role.ok) {
    return role;
  }
  const error =
    signers[kind]?.includes(role.value) === false
      ? `the issuer is not allowed to sign this ${kind} JWT`
      : subjectKeyError(jwt.value, crypto);
  return error === null ? jwt : refused(error);
}

interface SignedBytes {
  readonly message: Uint8Array;
  /** The signature in base64url. */
  readonly signed: string;
}

/** Returns the issuer's role if the signature is valid. */
function ed25519Signer(
  { issuer, version }: Jwt,
  { message, signed }: SignedBytes,
  crypto: Crypto,
): Result<NkeyRole, string> {
  const key = decodePublicNkey(issuer);
  const signature = bytesIn(signed);
  const isSigned =
    key !== null &&
    key.role !== "curve" &&
    signature?.length === signatureBytes &&
    crypto.verifyEd25519(key.key, message, signature);
  return isSigned ? accepted(key.role) : refused(`claim failed V${version} signature verification`);
}

/**
 * The header, the issuer's ID and the key must all name the same algorithm. An operator's own JWT
 * contains its key.
 */
function mlDsaSigner(
  jwt: Jwt,
  { message, signed }: SignedBytes,
  { mlDsa }: Crypto,
  keys: KeySource,
): Result<NkeyRole, string> {
  const { issuer, algorithm } = jwt;
  const id = decodeMlDsaId(issuer);
  if (id === null || id.algorithm !== algorithm) {
    return refused("the algorithm does not match the issuer");
  }
  if (jwt.version !== newestVersion) {
    return refused(`an ML-DSA JWT must have version ${newestVersion}`);
  }
  if (keys === "later") {
    return accepted(id.role);
  }
  const isOwn = jwt.kind === "operator" && issuer === jwt.subject;
  if (keys === null && !isOwn) {
    return refused("post-quantum JWTs (ML-DSA) are not supported for this purpose");
  }
  const text = (isOwn ? jwt.subjectKey : keys?.(issuer)) ?? "";
  const key = decodeMlDsaNkey(text);
  if (key === null || nkeyIdOf(text, mlDsa) !== issuer) {
    return refused("the issuer is not known");
  }
  const signature = bytesIn(signed);
  const isSigned =
    signature !== null && encoded(signature) === signed && mlDsa.verify(key, message, signature);
  return isSigned ? accepted(key.role) : refused("claim failed V2 signature verification");
}

/**
 * Checks `public_key` against the subject. Only an account can replace its key and keep its
 * subject. Ed25519 cannot vouch for an ML-DSA identity, which would then be only as strong as
 * Ed25519.
 */
function subjectKeyError(
  { kind, algorithm, subject, subjectKey }: Jwt,
  { mlDsa }: Crypto,
): string | null {
  const hasIdentity = kind === "operator" || kind === "account" || kind === "user";
  if (!hasIdentity || !(isPostQuantumNkey(subject) || isPostQuantumNkey(subjectKey))) {
    return null;
  }
  if (!isMlDsa(algorithm)) {
    return `an Ed25519 issuer cannot sign a post-quantum ${kind}`;
  }
  if (decodeMlDsaNkey(subjectKey)?.role !== kind) {
    return `public_key is not a post-quantum ${kind} key`;
  }
  return kind === "account" || nkeyIdOf(subjectKey, mlDsa) === subject
    ? null
    : "public_key does not match the subject";
}

/** Like `decodeJwt`, but accepts only one kind. */
export function decodeJwtOf(
  kind: JwtKind,
  text: string,
  crypto: Crypto,
  keys: IssuerKeys | null = null,
): Result<Jwt, string> {
  return ofKind(kind, decodeJwt(text, crypto, keys));
}

function ofKind(kind: JwtKind, jwt: Result<Jwt, string>): Result<Jwt, string> {
  return jwt.ok && jwt.value.kind !== kind ? refused(`not ${kind} claim`) : jwt;
}

/** Returns the issue time of an account JWT in seconds, or -1 if the text is not an account JWT. */
export function issueTimeOf(text: string, crypto: Crypto): number {
  const jwt = previewJwt("account", text, crypto);
  return jwt.ok ? jwt.value.issuedAt : -1;
}

/** Returns the `issuedAt` that the JWT has if it is valid. It verifies nothing. */
export function claimedIssueTime(text: string): number {
  const [, body = ""] = text.length > maxJwtBytes ? [] : text.split(".", 2);
  const claims = guardedRead(() => objectIn(body));
  return claims.ok ? issueTimeIn(new Fields(claims.value)) : 0;
}

function issueTimeIn(claims: Fields): number {
  return claims.integer("iat", 0);
}

/** Returns an error if the JWT is expired or not yet valid, otherwise null. */
export function timeError(jwt: Jwt, nowSeconds: number): string | null {
  if (jwt.expires > 0 && nowSeconds >= jwt.expires) {
    return expiredError;
  }
  return jwt.notBefore > nowSeconds ? notYetValidError : null;
}

/** Whether `timeError` produced this message. */
export function isTimeError(error: string): boolean {
  return error === expiredError || error === notYetValidError;
}

function algorithmOf(header: JsonObject): Result<string, string> {
  const fields = new Fields(header);
  const name = fields.string("alg", "");
  const algorithm = name.toLowerCase();
  if (fields.string("typ", "").toUpperCase() !== "JWT") {
    return refused("not supported type");
  }
  if (isMlDsa(name)) {
    const isExtended = "crit" in header || (header["b64"] ?? true) !== true;
    return isExtended ? refused("header extensions are not supported") : accepted(name);
  }
  return algorithm === formerAlgorithm || algorithm === `${formerAlgorithm}-nkey`
    ? accepted(algorithm)
    : refused("unexpected algorithm");
}

/**
 * Generic Ed25519 JWTs may have no version field, so they take the version implied by the header.
 */
function readClaims(object: JsonObject, algorithm: string): Result<Jwt, string> {
  const headerVersion = algorithm === formerAlgorithm ? 1 : newestVersion;
  const fields = new Fields(object);
  const nats = fields.object("nats") ?? {};
  const inner = new Fields(nats);
  // Version 1 has the type at the top level rather than inside `nats`.
  const formerKind = fields.string("type", "");
  const version = formerKind === "" ? inner.integer("version", 0) : 1;
  const kind = kindOf(formerKind || inner.string("type", ""));
  const moved = version === 1 ? fields : inner;
  const subject = fields.string("sub", "");
  const key = new Fields(nats).string("public_key", "");
  const jwt: Jwt = {
    kind,
    algorithm,
    version: kind === "generic" && !isMlDsa(algorithm) ? headerVersion : version,
    id: fields.string("jti", ""),
    subject,
    subjectKey: isPostQuantumNkey(key) ? key : subject,
    issuer: fields.string("iss", ""),
    issuerAccount: moved.string("issuer_account", ""),
    audience: fields.string("aud", ""),
    name: fields.string("name", ""),
    tags: moved.strings("tags"),
    issuedAt: issueTimeIn(fields),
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

/**
 * Encodes claims as a JWT and signs it with an nkey seed, which is an Ed25519 seed unless `mlDsa`
 * is given.
 */
export function signClaims(
  crypto: Crypto,
  seed: Uint8Array,
  claims: Readonly<Record<string, unknown>>,
  mlDsa: MlDsaAlgorithm | null = null,
): string {
  // The JWT ID is a hash of all other claims.
  const jti = crypto.sha256(utf8Bytes(JSON.stringify(claims))).toHex();
  const header = encoded(utf8Bytes(JSON.stringify({ typ: "JWT", alg: mlDsa ?? "ed25519-nkey" })));
  const text = `${header}.${encoded(utf8Bytes(JSON.stringify({ ...claims, jti })))}`;
  const bytes = utf8Bytes(text);
  const signature =
    mlDsa === null ? crypto.signEd25519(seed, bytes) : crypto.mlDsa.sign(mlDsa, seed, bytes);
  return `${text}.${encoded(signature)}`;
}

function encoded(bytes: Uint8Array): string {
  return bytes.toBase64({ alphabet: "base64url", omitPadding: true });
}
