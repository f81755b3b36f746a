// Defines the options of a tls block: certificates, client verification and handshake behaviour.

import type { OcspPeerOptions } from "./ocsp-options.ts";

export interface CertificateFiles {
  readonly certificate: string;
  readonly key: string;
}

export interface TlsOptions {
  /**
   * file:line:column of the block, for errors found when its files are read. Null if the options
   * came from flags.
   */
  readonly location: string | null;
  /**
   * The first certificate is used if the client sends no server name (SNI) or one that no
   * certificate matches.
   */
  readonly certificates: readonly CertificateFiles[];
  /** The CA file for verifying peers. Null selects the system's trust store. */
  readonly authorityFile: string | null;
  /** Require clients to present a valid certificate. */
  readonly verifiesClients: boolean;
  /** Request a certificate from clients and verify it, but also accept clients without one. */
  readonly verifiesIfGiven: boolean;
  /** Map each client's certificate to a user. */
  readonly mapsUsers: boolean;
  /** Hex SHA-256 digests of public keys. If the list is not empty, the peer's key must be in it. */
  readonly pinnedKeys: readonly string[];
  /** Null if peers' certificates are not checked for revocation. */
  readonly ocspPeer: OcspPeerOptions | null;
  readonly minVersion: "1.2" | "1.3";
  /** OpenSSL cipher suite names. If empty, the runtime chooses. */
  readonly ciphers: readonly string[];
  /** OpenSSL curve names. If empty, the runtime chooses. */
  readonly curves: readonly string[];
  /** 0 selects the default. */
  readonly timeoutMillis: number;
  /** The maximum number of new handshakes per second; 0 means no limit. */
  readonly connectionRateLimit: number;
  /** Clients start with the TLS handshake and receive INFO after it. */
  readonly handshakeFirst: boolean;
  /**
   * With `handshakeFirst`, a client that has not started the handshake in this time gets a
   * plaintext INFO. 0 disables this.
   */
  readonly fallbackMillis: number;
}

export const defaultTlsOptions: TlsOptions = {
  location: null,
  certificates: [],
  authorityFile: null,
  verifiesClients: false,
  verifiesIfGiven: false,
  mapsUsers: false,
  pinnedKeys: [],
  ocspPeer: null,
  minVersion: "1.2",
  ciphers: [],
  curves: [],
  timeoutMillis: 0,
  connectionRateLimit: 0,
  handshakeFirst: false,
  fallbackMillis: 0,
};

const defaultTimeoutMillis = 2000;

export function tlsTimeoutMillis(tls: TlsOptions | null): number {
  return tls?.timeoutMillis || defaultTimeoutMillis;
}
