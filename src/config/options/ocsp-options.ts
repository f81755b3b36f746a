// Defines the options for checking peers' certificates with OCSP, and for the cache of responses.

export interface OcspPeerOptions {
  /** The time allowed for each responder. */
  readonly responderTimeoutMillis: number;
  readonly clockSkewMillis: number;
  /** How long a response that names no next update is valid. */
  readonly defaultLifetimeMillis: number;
  readonly onlyWarns: boolean;
  readonly allowsUnknown: boolean;
  /** A peer is accepted if no responder replies, unless a revocation is cached. */
  readonly allowsUnreachable: boolean;
}

export const defaultOcspPeerOptions: OcspPeerOptions = {
  responderTimeoutMillis: 2000,
  clockSkewMillis: 30_000,
  defaultLifetimeMillis: 3_600_000,
  onlyWarns: false,
  allowsUnknown: false,
  allowsUnreachable: false,
};

export interface OcspCacheOptions {
  readonly type: "local" | "none";
  readonly directory: string;
  /** A revocation stays cached after its response has expired. */
  readonly preservesRevoked: boolean;
  readonly saveIntervalMillis: number;
}

export const defaultOcspCacheOptions: OcspCacheOptions = {
  type: "local",
  directory: "_rc_",
  preservesRevoked: false,
  saveIntervalMillis: 300_000,
};
