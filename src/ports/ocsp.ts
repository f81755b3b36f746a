// Defines the interface for requesting and verifying OCSP responses (RFC 6960). Certificates and
// responses are DER-encoded.

import type { Result } from "../base/result.ts";

export interface OcspCertificate {
  readonly der: Uint8Array;
  /** The base64 SHA-256 digest of the certificate. */
  readonly fingerprint: string;
  readonly subject: string;
  readonly issuer: string;
  readonly isCa: boolean;
  /** The HTTP and HTTPS URLs of the responders that the certificate names. */
  readonly responders: readonly string[];
}

export interface ChainLink {
  readonly certificate: OcspCertificate;
  readonly issuer: OcspCertificate;
}

export type OcspStatus = "good" | "revoked" | "unknown";

/** What a correctly signed response says about one certificate. */
export interface OcspAssertion {
  readonly status: OcspStatus;
  readonly thisUpdateMillis: number;
  readonly nextUpdateMillis: number | null;
}

export type OcspError =
  | { readonly kind: "invalid"; readonly message: string }
  /**
   * The CA issued the signer's certificate, but that has expired or is not for signing responses.
   */
  | { readonly kind: "delegation" };

/** The number of cached responses of each status, and the results of lookups. */
export interface OcspCacheStats extends Readonly<Record<OcspStatus, number>> {
  readonly hits: number;
  readonly misses: number;
}

export interface Ocsp {
  /** Throws if the certificate is malformed. */
  describe(certificate: Uint8Array): OcspCertificate;
  /** Returns the responder's unverified response, or the reason why there is none. */
  request(
    responder: string,
    link: ChainLink,
    timeoutMillis: number,
  ): Promise<Result<Uint8Array, string>>;
  /**
   * Checks that the issuer or its delegate signed the response, and that it covers the certificate.
   * The caller checks its age.
   */
  verify(response: Uint8Array, link: ChainLink): Promise<Result<OcspAssertion, OcspError>>;
}
