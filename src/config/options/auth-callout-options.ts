// Defines the options for auth callout, in which an external service authenticates clients.

export interface AuthCalloutOptions {
  /** The account public key (A...) that signs the service's responses. */
  readonly issuer: string;
  /** The account in which the service subscribes. */
  readonly account: string;
  /** The names or public keys of the users that bypass the callout, including the service's own user. */
  readonly users: readonly string[];
  /** The public xkey (X...) for encrypting requests. Null sends them in plaintext. */
  readonly xkey: string | null;
  /** The accounts whose users go through the callout, in addition to users without an account. Empty means all accounts. */
  readonly accounts: readonly string[];
}
