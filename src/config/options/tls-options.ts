// How the connections of a listener are encrypted, and who may come in by a certificate, as a configuration says it.

export interface CertificateFiles {
  readonly certificate: string;
  readonly key: string;
}

export interface TlsOptions {
  /** file:line:column of the block, for faults that only its files show; null when the command line said it. */
  readonly place: string | null;
  /** The first is for clients that name no server, or one that no certificate is for. */
  readonly certificates: readonly CertificateFiles[];
  /** Who signs the certificates of clients; null are those that the system trusts. */
  readonly authorityFile: string | null;
  /** Only clients with a certificate are let in. */
  readonly verifiesClients: boolean;
  /** Their certificate says which user they are. */
  readonly mapsUsers: boolean;
  /** SHA-256 of public keys, in hex: if there are any, clients have one of them. */
  readonly pinnedKeys: readonly string[];
  readonly minVersion: "1.2" | "1.3";
  /** As OpenSSL names them; empty leaves the choice to the runtime. */
  readonly ciphers: readonly string[];
  /** The same. */
  readonly curves: readonly string[];
  /** 0 is the default. */
  readonly timeoutMillis: number;
  /** Handshakes that may begin within a second; 0 is no limit. */
  readonly connectionRateLimit: number;
  /** Clients begin with the handshake, and are greeted behind it. */
  readonly handshakeFirst: boolean;
  /** Who has not begun by then is greeted in clear after all; 0 is never. */
  readonly fallbackMillis: number;
}

export const defaultTlsOptions: TlsOptions = {
  place: null,
  certificates: [],
  authorityFile: null,
  verifiesClients: false,
  mapsUsers: false,
  pinnedKeys: [],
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
