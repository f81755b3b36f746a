// A service of the operator's own says who clients are.

export interface AuthCalloutOptions {
  /** A...: who signs its answers. */
  readonly issuer: string;
  /** Where it listens. */
  readonly account: string;
  /** Names or public keys of users that are let in without it, the service itself among them. */
  readonly users: readonly string[];
  /** X...; null asks in the clear. */
  readonly xkey: string | null;
  /** Whose users it is asked about, beside those without an account; empty is all. */
  readonly accounts: readonly string[];
}
