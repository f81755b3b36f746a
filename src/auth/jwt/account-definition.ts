// From the claims of an account to its definition, as a configuration file would have it. It depends on the time: an
// activation that is not valid yet, or not any more, activates nothing.

import type { AccountOptions, ExportOptions, ImportOptions } from "../../config/options/options.ts";
import type { AccountClaims } from "./account-claims.ts";
import type { ClaimedExport } from "./export-claims.ts";
import type { ClaimedImport } from "./import-claims.ts";

export interface TimedDefinition {
  readonly options: AccountOptions;
  /** In seconds: then it must be worked out again. 0 is never. */
  readonly until: number;
}

/** `isStrict`: the account's own key signs nothing, only its signing keys do. */
export function definitionAt(
  claims: AccountClaims,
  isStrict: boolean,
  nowSeconds: number,
): TimedDefinition {
  const { subject, exports, imports, fixed } = claims;
  const signers = [subject, ...claims.signingKeys.keys()].filter(
    (key) => !isStrict || key !== subject,
  );
  const changes = imports
    .flatMap(({ expires, notBefore }) => [expires, notBefore])
    .filter((seconds) => seconds > nowSeconds);
  return {
    options: {
      ...fixed,
      name: subject,
      nkey: subject,
      token: { name: claims.name, issuer: claims.issuer },
      users: [],
      exports: exports.map((one) => exportFrom(one, signers)),
      imports: imports.map((one) => importAt(one, nowSeconds)),
    },
    until: changes.length === 0 ? 0 : Math.min(...changes),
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
