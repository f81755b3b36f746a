// Declares how a resolver with a directory gets a missing account JWT from other servers.

export interface JwtLookup {
  /** Whether a JWT is valid and may be stored. */
  isGood(publicKey: string, text: string): boolean;
  /** Requests a JWT from other servers. Null if none has it or no request can be sent. */
  ask(publicKey: string, timeoutMillis: number): Promise<string | null> | null;
}
