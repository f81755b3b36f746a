// TLS over connections that are open already: peers of this protocol greet each other in clear first, or may.

import type { Result } from "../base/result.ts";
import type { NetworkError } from "../base/server-error.ts";
import type { Socket, SocketHandlers } from "./network.ts";

/** What one side shows, and what it asks of the other. Certificates and keys are in PEM. */
export interface TlsSettings {
  /** With those that signed it, its own first; null shows none, which only a client may. */
  readonly certificate: string | null;
  readonly key: string | null;
  /** Who may have signed the peer's; null are those that the system trusts. */
  readonly authorities: string | null;
  /** Only a peer with a certificate that one of them signed is let in. Else any will do, or none. */
  readonly verifiesPeer: boolean;
  readonly minVersion: "1.2" | "1.3";
  /** What may be agreed on below TLS 1.3, by OpenSSL's names. Without them, whatever is safe. */
  readonly ciphers?: readonly string[];
  /** The groups for exchanging keys, the best first. Without them, whatever is safe. */
  readonly curves?: readonly string[];
}

/** What a certificate says of itself. */
export interface CertificateInfo {
  readonly expiresAtMillis: number;
  isFor(hostName: string): boolean;
}

export interface Handshake {
  readonly side: "client" | "server";
  readonly settings: TlsSettings;
  /** Whom a client means, which the certificate must say if it is verified; a server gives null. */
  readonly serverName: string | null;
  /** Bytes of the handshake that were read from the socket already. */
  readonly received: Uint8Array | null;
  readonly timeoutMillis: number;
}

export interface PeerCertificate {
  readonly der: Uint8Array;
  /** SHA-256 of all of it, and of its public key with the algorithm, in hex. */
  readonly digest: string;
  readonly publicKeyDigest: string;
  /** Each part as "CN=ann", in the order of the certificate. */
  readonly subject: readonly string[];
  /** As OpenSSL writes them: "DNS:a.example, email:ann@example.com"; "" without any. */
  readonly alternativeNames: string;
}

export interface TlsSession {
  /** "1.3" */
  readonly version: string;
  /** By its name in the standards: "TLS_AES_128_GCM_SHA256" */
  readonly cipher: string;
  /** Whom the client meant, if it said so. */
  readonly serverName: string | null;
  /** Null: none was asked for, or shown. */
  readonly peerCertificate: PeerCertificate | null;
  /**
   * In DER, the peer's certificate, who signed it, and so on up to one that is trusted. Empty unless a certificate was
   * verified, and when the connection is over.
   */
  readonly verifiedChain: () => readonly Uint8Array[];
  /** Whether the current `pinned_certs` of the listener or remote still allow the peer. Added after the handshake. */
  readonly matchesPins?: () => boolean;
}

export interface Tls {
  /**
   * Whether connections can be secured with them, and the facts of the certificate if there is one. A refusal says what is
   * wrong, and shows nothing of a key.
   */
  examine(settings: TlsSettings): Result<CertificateInfo | null, string>;
  /**
   * The connection of `socket` goes on encrypted, as another socket; the old one takes and tells nothing more. It must not be
   * paused, and everything written to it must have been taken. Once, and not before this returns, either `open` is called
   * when both sides agree, or `fail` with why they do not; the connection has ended then. Disposing before that ends it too,
   * and none is called.
   */
  secure(
    socket: Socket,
    handshake: Handshake,
    open: (socket: Socket, session: TlsSession) => SocketHandlers,
    fail: (error: NetworkError) => void,
  ): Disposable;
}
