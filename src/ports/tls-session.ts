// Describes an established TLS session and the peer's certificate.

export interface PeerCertificate {
  readonly der: Uint8Array;
  /** Hex SHA-256 digests of the whole certificate and of its SubjectPublicKeyInfo. */
  readonly digest: string;
  readonly publicKeyDigest: string;
  /** The subject's RDNs, such as "CN=ann", in certificate order. */
  readonly subject: readonly string[];
  /**
   * The subject alternative names in OpenSSL's format, "DNS:a.example, email:ann@example.com", or
   * "" if there are none.
   */
  readonly alternativeNames: string;
}

export interface TlsSession {
  /** For example "1.3". */
  readonly version: string;
  /** The IANA name, for example "TLS_AES_128_GCM_SHA256". */
  readonly cipher: string;
  /** The server name (SNI) that the client sent, if any. */
  readonly serverName: string | null;
  /** Null if no certificate was requested or presented. */
  readonly peerCertificate: PeerCertificate | null;
  /**
   * Returns the DER certificates from the peer's up to a trusted CA. The result is empty if no
   * certificate was verified or the connection has closed.
   */
  readonly verifiedChain: () => readonly Uint8Array[];
  /**
   * Whether the current `pinned_certs` of the listener or remote still allow the peer. Added after
   * the handshake.
   */
  readonly matchesPins?: () => boolean;
}
