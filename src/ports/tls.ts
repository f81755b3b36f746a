// Defines the interface for upgrading an open connection to TLS, because NATS peers may exchange
// INFO in plaintext first.

import type { Result } from "../base/result.ts";
import type { NetworkError } from "../base/server-error.ts";
import type { Socket, SocketHandlers } from "./network.ts";
import type { Ocsp } from "./ocsp.ts";
import type { TlsSession } from "./tls-session.ts";

/**
 * One side's own certificate and its requirements for the peer. Certificates and keys are
 * PEM-encoded.
 */
export interface TlsSettings {
  /**
   * The certificate chain, leaf first. Null presents no certificate, which fails a server's
   * handshake.
   */
  readonly certificate: string | null;
  readonly key: string | null;
  /** The CA certificates for verifying the peer. Null selects the system's trust store. */
  readonly authorities: string | null;
  /**
   * If true, the peer must present a certificate signed by one of the CAs. Otherwise any
   * certificate, or none, is accepted.
   */
  readonly verifiesPeer: boolean;
  /** With `verifiesPeer`, a server also accepts a client that presents no certificate. */
  readonly isCertificateOptional?: boolean;
  readonly minVersion: "1.2" | "1.3";
  /** The cipher suites allowed below TLS 1.3, by OpenSSL name. If absent, the runtime chooses. */
  readonly ciphers?: readonly string[];
  /** The key exchange groups in order of preference. If absent, safe defaults apply. */
  readonly curves?: readonly string[];
}

/** What the server needs to know about one of its own certificates. */
export interface CertificateInfo {
  readonly expiresAtMillis: number;
  /** Why peers may reject the certificate, and how to reissue it. */
  readonly warning: string | null;
  /** Its extended key usage does not allow it to be presented by the side that dials. */
  readonly lacksClientAuth: boolean;
  isFor(hostName: string): boolean;
}

/** A certificate without the usage clientAuth that the server presents when it dials a link. */
export interface ServerOnlyCertificate {
  readonly link: "route" | "gateway" | "leaf node";
  readonly file: string;
  /** A note if the configuration can work without the usage. */
  readonly severity: "warning" | "note";
  readonly problem: string;
  readonly advice: string;
}

export interface SettingsInfo {
  /** Null if the settings have no certificate. */
  readonly certificate: CertificateInfo | null;
  /** The lines of `authorities` on which damaged certificates begin. Those are not trusted. */
  readonly damagedAuthorityLines: readonly number[];
}

/**
 * Receives the session's `verifiedChain`, and resolves to the reason for rejecting the peer, or to
 * null.
 */
export type PeerCheck = (chain: readonly Uint8Array[]) => Promise<string | null>;

export interface Handshake {
  readonly side: "client" | "server";
  readonly settings: TlsSettings;
  /**
   * For a client, the host name that a verified server certificate must match. Null for a server.
   */
  readonly serverName: string | null;
  /** Bytes of the handshake that were read from the socket already. */
  readonly received: Uint8Array | null;
  readonly timeoutMillis: number;
  /**
   * Runs after the handshake, before any application data is passed on. `timeoutMillis` does not
   * limit it.
   */
  readonly checkPeer?: PeerCheck | null;
}

export interface Tls {
  /**
   * Validates the settings. A refusal describes the problem without revealing key material.
   */
  examine(settings: TlsSettings): Result<SettingsInfo, string>;
  /**
   * Upgrades `socket` to TLS. The connection continues as a new socket; the old one accepts no more
   * writes and emits no more events. The socket must not be paused or have unwritten data. Exactly
   * one callback is called, never before `secure` returns: `open` after a successful handshake, or
   * `fail` after the connection has been closed. Disposing earlier also closes the connection, and
   * neither is called.
   */
  secure(
    socket: Socket,
    handshake: Handshake,
    open: (socket: Socket, session: TlsSession) => SocketHandlers,
    fail: (error: NetworkError) => void,
  ): Disposable;
  loadOcsp(): Promise<Ocsp>;
}
