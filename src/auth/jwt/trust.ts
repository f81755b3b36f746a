// Keeps the trusted operators, given as operator JWTs or plain keys, and decides which account
// issuers are trusted.

import { accepted, type Result, refused } from "../../base/result.ts";
import { bigNanosPerSecond } from "../../base/time-units.ts";
import type { OperatorModeOptions } from "../../config/options/operator-mode-options.ts";
import { goTime } from "../../formats/go-time.ts";
import { Fields } from "../../formats/json-fields.ts";
import {
  algorithmOfNkey,
  isAlgorithmAllowed,
  isNkeyId,
  isSigningNkey,
  keysById,
  nkeyIdOf,
} from "../../formats/ml-dsa-nkey.ts";
import { isPostQuantumNkey } from "../../formats/nkey.ts";
import type { Crypto } from "../../ports/crypto.ts";
import { decodeJwtOf, type Jwt, timeError } from "./jwt.ts";

interface OperatorClaims {
  readonly text: string;
  readonly subject: string;
  /** Unix time in seconds; 0 means never. */
  readonly expires: number;
  /** The IDs of the signing keys. */
  readonly signingKeys: readonly string[];
  /** The operator's full public key, followed by those of its signing keys. */
  readonly publicKeys: readonly string[];
  /** Only signing keys may sign, for the operator and for its accounts. */
  readonly isStrict: boolean;
  readonly systemAccount: string;
  readonly accountServerUrl: string;
  readonly minVersion: string;
}

export interface TrustContext {
  readonly crypto: Crypto;
  readonly nowSeconds: number;
  readonly serverVersion: string;
  /** If it is absent or empty, all algorithms are allowed. */
  readonly allowedAlgorithms?: readonly string[];
}

const versionForm = /^(\d{1,9})\.(\d{1,9})\.(\d{1,9})$/;

export class Trust {
  readonly #plainKeys: readonly string[];
  readonly #keys: ReadonlySet<string>;
  readonly #strictKeys: ReadonlySet<string>;
  readonly #operators: readonly OperatorClaims[];
  readonly #publicKeys: ReadonlyMap<string, string>;

  private constructor(
    operators: readonly OperatorClaims[],
    keys: readonly string[],
    { crypto, allowedAlgorithms = [] }: TrustContext,
  ) {
    this.#operators = operators;
    this.#plainKeys = keys;
    const ids = [
      ...keys.map((key) => nkeyIdOf(key, crypto.mlDsa)),
      ...operators.flatMap(signersOf),
    ];
    this.#keys = new Set(
      ids.filter((id) => isAlgorithmAllowed(allowedAlgorithms, algorithmOfNkey(id))),
    );
    this.#publicKeys = keysById(
      [...keys, ...operators.flatMap(({ publicKeys }) => publicKeys)],
      crypto.mlDsa,
    );
    const strict = operators.filter(({ isStrict }) => isStrict);
    this.#strictKeys = new Set(strict.flatMap(signersOf));
  }

  /** On failure, returns a configuration error. */
  static open(options: OperatorModeOptions, context: TrustContext): Result<Trust, string> {
    const operators: OperatorClaims[] = [];
    for (const text of options.operators) {
      const read = readOperator(text, context);
      if (!read.ok) {
        return refused(`error parsing operator JWT: ${read.refusal}`);
      }
      operators.push(read.value);
    }
    if (operators.length > 0 && options.trustedKeys.length > 0) {
      return refused("conflicting options for 'TrustedKeys' and 'TrustedOperators'");
    }
    return accepted(new Trust(operators, options.trustedKeys, context));
  }

  /**
   * Returns the trust for renewed JWTs of the same operators, in the same order. A renewal may
   * change the expiry and add signing keys, but not change anything that loaded accounts depend on.
   * An unchanged JWT is accepted even if expired. On failure, returns a configuration error.
   */
  renewed(texts: readonly string[], context: TrustContext): Result<Trust, string> {
    const operators: OperatorClaims[] = [];
    for (const [at, former] of this.#operators.entries()) {
      const text = texts[at] ?? "";
      const read = text === former.text ? accepted(former) : readOperator(text, context);
      if (!read.ok) {
        return refused(`error parsing operator JWT: ${read.refusal}`);
      }
      const change = changeOtherThanRenewal(former, read.value);
      if (change !== null) {
        return refused(`config reload not supported for TrustedOperators: ${change}`);
      }
      operators.push(read.value);
    }
    return accepted(new Trust(operators, this.#plainKeys, context));
  }

  /**
   * Returns an error if all operators have expired or, with `issuer`, all operators that sign with
   * that key. Otherwise null.
   */
  expiryError(nowSeconds: number, issuer: string | null = null): string | null {
    let last: OperatorClaims | null = null;
    for (const operator of this.#operators) {
      if (issuer !== null && !signersOf(operator).includes(issuer)) {
        continue;
      }
      if (operator.expires <= 0 || nowSeconds < operator.expires) {
        return null;
      }
      last = last === null || operator.expires > last.expires ? operator : last;
    }
    return (
      last &&
      `trusted operator "${last.subject}" JWT expired at ${goTime(BigInt(last.expires) * bigNanosPerSecond)}`
    );
  }

  /** Whether this key may sign accounts. Operator expiry is not considered. */
  trusts(issuer: string): boolean {
    return this.#keys.has(issuer);
  }

  /** The ML-DSA public key with this ID. Having one does not imply trust. */
  keyOf(issuer: string): string | undefined {
    return this.#publicKeys.get(issuer);
  }

  /** Whether the users of accounts signed with this key must be signed by a signing key. */
  isStrict(issuer: string): boolean {
    return this.#strictKeys.has(issuer);
  }

  get hasStrictOperator(): boolean {
    return this.#operators.some(({ isStrict }) => isStrict);
  }

  /** The system accounts named in the operator JWTs, in operator order. */
  get systemAccounts(): readonly string[] {
    return this.#operators.map(({ systemAccount }) => systemAccount).filter((name) => name !== "");
  }

  /**
   * The account server URL, if there is exactly one operator and its URL is HTTP or HTTPS.
   * Otherwise null.
   */
  get accountServerUrl(): string | null {
    const [only, ...others] = this.#operators;
    const url = only?.accountServerUrl ?? "";
    return others.length === 0 && /^https?:/i.test(url) ? `${url}/accounts` : null;
  }
}

/** A strict operator's identity key may not sign, even if it is listed among the signing keys. */
function signersOf({ subject, signingKeys, isStrict }: OperatorClaims): readonly string[] {
  return isStrict ? signingKeys.filter((key) => key !== subject) : [subject, ...signingKeys];
}

function changeOtherThanRenewal(former: OperatorClaims, next: OperatorClaims): string | null {
  const signers = signersOf(next);
  const changes = [
    [former.subject !== next.subject, "the operator identity changed"],
    [former.isStrict !== next.isStrict, "strict_signing_key_usage changed"],
    [former.systemAccount !== next.systemAccount, "system_account changed"],
    [former.accountServerUrl !== next.accountServerUrl, "account_server_url changed"],
    [signersOf(former).some((key) => !signers.includes(key)), "a signing key was removed"],
  ] as const;
  return changes.find(([isSo]) => isSo)?.[1] ?? null;
}

function readOperator(text: string, context: TrustContext): Result<OperatorClaims, string> {
  const decoded = decodeJwtOf("operator", text, context.crypto);
  if (!decoded.ok) {
    return decoded;
  }
  const jwt: Jwt = decoded.value;
  const fields = new Fields(jwt.nats);
  const signingKeys = fields.strings("signing_keys");
  const claims: OperatorClaims = {
    text,
    subject: jwt.subject,
    expires: jwt.expires,
    signingKeys: signingKeys.map((key) => nkeyIdOf(key, context.crypto.mlDsa)),
    publicKeys: [jwt.subjectKey, ...signingKeys],
    isStrict: fields.boolean("strict_signing_key_usage", false),
    systemAccount: fields.string("system_account", ""),
    accountServerUrl: fields.string("account_server_url", ""),
    minVersion: fields.string("assert_server_version", ""),
  };
  const error =
    fields.problem ??
    timeError(jwt, context.nowSeconds) ??
    (isAlgorithmAllowed(context.allowedAlgorithms ?? [], jwt.algorithm)
      ? null
      : `algorithm ${jwt.algorithm} is not allowed`) ??
    keysError(claims) ??
    versionError(claims, context.serverVersion);
  return error === null ? accepted(claims) : refused(error);
}

function keysError({ subject, publicKeys, systemAccount }: OperatorClaims): string | null {
  const wrong = publicKeys.find((key) => !isSigningNkey(key, "operator"));
  if (wrong !== undefined) {
    return `${JSON.stringify(wrong.slice(0, 64))} is not an operator public key`;
  }
  if (!isPostQuantumNkey(subject) && publicKeys.some(isPostQuantumNkey)) {
    return "an Ed25519 operator cannot have post-quantum signing keys";
  }
  return systemAccount === "" || isNkeyId(systemAccount, "account")
    ? null
    : "the system account is not an account public key";
}

function versionError({ subject, minVersion }: OperatorClaims, ours: string): string | null {
  if (minVersion === "") {
    return null;
  }
  const wanted = partsOf(minVersion);
  if (wanted === null) {
    return "asserted server version must be of the form <major>.<minor>.<update>";
  }
  const have = partsOf(ours) ?? [];
  const differing = wanted.findIndex((part, at) => part !== have[at]);
  return differing === -1 || (wanted[differing] ?? 0) < (have[differing] ?? 0)
    ? null
    : `operator ${subject} expected version ${minVersion} > server version ${ours}`;
}

function partsOf(version: string): readonly number[] | null {
  return versionForm.exec(version)?.slice(1).map(Number) ?? null;
}
