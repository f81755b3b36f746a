// Provides shorthand builders of account, import and export definitions for tests.

import { AccountRegistry } from "../../../src/accounts/account-registry.ts";
import {
  type AccountOptions,
  defaultOptions,
  type ExportOptions,
  emptyAccount,
  type ImportOptions,
  type Options,
} from "../../../src/config/options/options.ts";
import type { Random } from "../../../src/ports/random.ts";

export function account(name: string, parts: Partial<AccountOptions> = {}): AccountOptions {
  return { ...emptyAccount(name), ...parts };
}

export function service(subject: string, parts: Partial<ExportOptions> = {}): ExportOptions {
  return {
    kind: "service",
    subject,
    accounts: [],
    accountTokenPosition: 0,
    responseType: "single",
    thresholdMillis: null,
    latency: null,
    allowTrace: false,
    ...parts,
  };
}

export function stream(subject: string, parts: Partial<ExportOptions> = {}): ExportOptions {
  return { ...service(subject, parts), kind: "stream" };
}

export function takesService(
  from: string,
  subject: string,
  parts: Partial<ImportOptions> = {},
): ImportOptions {
  return {
    kind: "service",
    account: from,
    subject,
    to: null,
    prefix: null,
    share: false,
    allowTrace: false,
    ...parts,
  };
}

export function takesStream(
  from: string,
  subject: string,
  parts: Partial<ImportOptions> = {},
): ImportOptions {
  return { ...takesService(from, subject, parts), kind: "stream" };
}

export function withAccounts(
  accounts: readonly AccountOptions[],
  parts: Partial<Options> = {},
): Options {
  return { ...defaultOptions, accounts, ...parts };
}

/** Returns a deterministic random source, or one that always returns `fixed`. */
export function seededRandom(fixed?: number): Random {
  let state = 0x2545f491;
  const below = (bound: number): number => {
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    return fixed === undefined ? (state >>> 0) % bound : fixed % bound;
  };
  return { below, bytes: (length) => Uint8Array.from({ length }, () => below(256)) };
}

export function registryOf(
  accounts: readonly AccountOptions[],
  parts: Partial<Options> = {},
): AccountRegistry {
  const built = AccountRegistry.build(withAccounts(accounts, parts), seededRandom());
  if (!built.ok) {
    throw new Error(built.refusal.join("; "));
  }
  return built.value;
}

/** Returns the names in alphabetical order. */
export function names(accounts: readonly { readonly name: string }[] = []): readonly string[] {
  return accounts.map(({ name }) => name).sort();
}
