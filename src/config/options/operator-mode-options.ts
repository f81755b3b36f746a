// Defines the options for operator mode: the trusted operators, and the resolver that supplies
// account JWTs.

import type { DialTlsOptions } from "./link-options.ts";

/** The source of account JWTs. */
export type ResolverOptions =
  | { readonly kind: "memory" }
  | {
      /** Stores every account's JWT in a file, and accepts pushed updates. */
      readonly kind: "full";
      readonly directory: string;
      readonly deletion: "refused" | "renames" | "removes";
      /** The maximum number of accounts; 0 means no limit. */
      readonly limit: number;
      readonly intervalMillis: number;
      readonly timeoutMillis: number;
    }
  | {
      /** Caches the JWTs of requested accounts for a limited time. */
      readonly kind: "cache";
      readonly directory: string;
      readonly limit: number;
      readonly ttlMillis: number;
      readonly timeoutMillis: number;
    }
  | { readonly kind: "url"; readonly url: string };

/** In operator mode, accounts and users are defined by JWTs instead of the configuration file. */
export interface OperatorModeOptions {
  /** The encoded operator JWTs. */
  readonly operators: readonly string[];
  /** Operator public keys (O...), as an alternative to `operators`. */
  readonly trustedKeys: readonly string[];
  readonly resolver: ResolverOptions | null;
  /** TLS options for requests to an account server. Null selects the host's defaults. */
  readonly resolverTls: DialTlsOptions | null;
  /** Account JWTs, keyed by account public key. */
  readonly preload: Readonly<Record<string, string>>;
  /** Only users of these accounts may connect. Null allows all accounts. */
  readonly pinnedAccounts: readonly string[] | null;
  /** The user JWT applied to clients that present none. */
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
