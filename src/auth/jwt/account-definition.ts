// Converts the claims of an account JWT to the same definition that a configuration file would
// produce. The result depends on the time, because an activation that is expired or not yet valid
// is ignored.

import { minOf } from "../../base/lists.ts";
import type { AccountOptions, ExportOptions, ImportOptions } from "../../config/options/options.ts";
import type { AccountClaims } from "./account-claims.ts";
import type { ClaimedExport } from "./export-claims.ts";
import type { ClaimedImport } from "./import-claims.ts";
import { isMlDsa } from "./jwt.ts";

export interface TimedDefinition {
  readonly options: AccountOptions;
  /** The Unix time in seconds at which the definition must be recomputed; 0 means never. */
  readonly until: number;
}

/**
 * With `isStrict`, only the account's signing keys may sign activations, not its identity key. An
 * ML-DSA activation counts only if `isSignedBy` verifies it with the exporter's keys.
 */
export function definitionAt(
  claims: AccountClaims,
  isStrict: boolean,
  nowSeconds: number,
  isSignedBy: (exporter: string, activation: string) => boolean = () => false,
): TimedDefinition {
  const { subject, identityKey, exports, imports, fixed } = claims;
  const signers = [identityKey, ...claims.signingKeys.keys()].filter(
    (key) => !isStrict || key !== identityKey,
  );
  const isVerified = ({ option, token }: ClaimedImport): boolean =>
    token === null || !isMlDsa(token.algorithm) || isSignedBy(option.account, token.text);
  const changes = imports
    .flatMap(({ expires, notBefore }) => [expires, notBefore])
    .filter((seconds) => seconds > nowSeconds);
  return {
    options: {
      ...fixed,
      name: subject,
      nkey: subject,
      token: { name: claims.name, issuer: claims.issuer, tags: claims.tags },
      users: [],
      exports: exports.map((one) => exportFrom(one, signers)),
      imports: imports.map((one) => (isVerified(one) ? importAt(one, nowSeconds) : one.option)),
    },
    until: changes.length === 0 ? 0 : minOf(changes),
  };
}

function exportFrom(
  { option, needsActivation, revocations }: ClaimedExport,
  signers: readonly string[],
): ExportOptions {
  return needsActivation ? { ...option, activationRules: { signers, revocations } } : option;
}

function importAt(
  { option, activation, expires, notBefore }: ClaimedImport,
  nowSeconds: number,
): ImportOptions {
  const isInTime = notBefore <= nowSeconds && (expires === 0 || expires > nowSeconds);
  return activation === null || !isInTime ? option : { ...option, activation };
}
