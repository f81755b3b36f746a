// What a configuration says of operators: whose tokens define accounts and users, and where these tokens come from.

import type { DialTlsOptions } from "./link-options.ts";

/** Where the tokens of accounts come from. */
export type ResolverOptions =
  | { readonly kind: "memory" }
  | {
      /** Every account has a file there, and can be pushed. */
      readonly kind: "full";
      readonly directory: string;
      readonly deletion: "refused" | "renames" | "removes";
      /** Of accounts; 0 is none. */
      readonly limit: number;
      readonly intervalMillis: number;
      readonly timeoutMillis: number;
    }
  | {
      /** Accounts that were asked for are kept for a while. */
      readonly kind: "cache";
      readonly directory: string;
      readonly limit: number;
      readonly ttlMillis: number;
      readonly timeoutMillis: number;
    }
  | { readonly kind: "url"; readonly url: string };

/** Accounts and users say who they are by tokens; the file defines neither. */
export interface OperatorModeOptions {
  /** Tokens, as text. */
  readonly operators: readonly string[];
  /** O..., in place of operators. */
  readonly trustedKeys: readonly string[];
  readonly resolver: ResolverOptions | null;
  /** Of requests to an account server; null leaves it to the host. */
  readonly resolverTls: DialTlsOptions | null;
  /** Tokens of accounts by their public keys. */
  readonly preload: Readonly<Record<string, string>>;
  /** Only users of these may come; null is everybody. */
  readonly pinnedAccounts: readonly string[] | null;
  /** The token of whoever brings none. */
  readonly defaultSentinel: string | null;
}

export const defaultOperatorMode: OperatorModeOptions = {
  operators: [],
  trustedKeys: [],
  resolver: null,
  resolverTls: null,
  preload: {},
  pinnedAccounts: null,
  defaultSentinel: null,
};
