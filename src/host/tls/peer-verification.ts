// Decides whether a peer's certificate is accepted, by the rules of nats-server. The TLS library
// has verified the chain by then. A chain that it rejected is validated again, and the alert and
// the error message are chosen here.

import { createHash, type X509Certificate } from "node:crypto";
import { loggable } from "../../base/loggable.ts";
import { NetworkError } from "../../base/server-error.ts";
import { subjectText } from "../../formats/distinguished-name.ts";
import type { Handshake, TlsSettings } from "../../ports/tls.ts";
import type { PeerCertificate } from "../../ports/tls-session.ts";
import { codeOf } from "../network/bun-socket.ts";
import { hasValidChain } from "./certificate-chain.ts";
import { hostNameError } from "./certificate-names.ts";
import { type ChainRules, hasWeakKey, isCurrent, minRsaBits } from "./chain-rules.ts";
import { alert } from "./tls-alert.ts";
import { authoritiesOf } from "./trusted-authorities.ts";

export interface Rejection {
  readonly alert: number;
  readonly error: NetworkError;
}

export interface PeerEvidence {
  /** Null if the peer sent none. */
  readonly certificate: X509Certificate | null;
  /** Everything that the peer sent. Reading it is slow, and rarely needed. */
  readonly presented: () => readonly X509Certificate[];
  /** What the TLS library found wrong with the certificate. */
  readonly error: Error | null;
}

const wrongHostCode = "ERR_TLS_CERT_ALTNAME_INVALID";
const wrongUsageCode = "INVALID_PURPOSE";
const unknownAuthority = [alert.unknownCa, "certificate signed by unknown authority"] as const;
const outOfDate = [
  alert.certificateExpired,
  "certificate has expired or is not yet valid",
] as const;

const chainErrors: ReadonlyMap<string, readonly [alert: number, text: string]> = new Map<
  string,
  readonly [number, string]
>([
  ["CERT_HAS_EXPIRED", outOfDate],
  ["CERT_NOT_YET_VALID", outOfDate],
  ["UNABLE_TO_VERIFY_LEAF_SIGNATURE", unknownAuthority],
  ["UNABLE_TO_GET_ISSUER_CERT", unknownAuthority],
  ["UNABLE_TO_GET_ISSUER_CERT_LOCALLY", unknownAuthority],
  ["DEPTH_ZERO_SELF_SIGNED_CERT", unknownAuthority],
  ["SELF_SIGNED_CERT_IN_CHAIN", unknownAuthority],
  ["CERT_SIGNATURE_FAILURE", unknownAuthority],
  [wrongUsageCode, [alert.badCertificate, "certificate specifies an incompatible key usage"]],
]);

/** Null if the peer is accepted. */
export function verifyPeer(handshake: Handshake, peer: PeerEvidence): Rejection | null {
  const { side, settings, serverName } = handshake;
  const { certificate, error } = peer;
  if (certificate === null && side === "server" && settings.isCertificateOptional === true) {
    return null;
  }
  if (certificate === null) {
    const absent = `tls: ${side === "server" ? "client" : "server"} didn't provide a certificate`;
    return { alert: alert.certificateRequired, error: new NetworkError("EPROTO", absent) };
  }
  const rejection = (errorCode: string, toClient: number, reason: string): Rejection => {
    const which = `${loggable(subjectText(subjectOf(certificate)))} SHA-256: ${sha256(certificate.raw)}`;
    const message = `tls: failed to verify certificate: x509: ${loggable(reason)} (${which})`;
    return { alert: toClient, error: new NetworkError(errorCode, message, error ?? undefined) };
  };
  const nameError = side === "client" ? hostNameError(certificate, serverName ?? "") : null;
  const code = error === null ? "" : codeOf(error);
  const rules = { usage: usageOfPeer(handshake), hasOnlyUsageError: code === wrongUsageCode };
  const isChainValid = error === null || hasValidChain(peer.presented(), settings, rules);
  if (nameError !== null && (isChainValid || code === wrongHostCode)) {
    return rejection(wrongHostCode, alert.badCertificate, nameError);
  }
  if (isChainValid) {
    const weakKey = `certificate or its CA has an RSA key of fewer than ${minRsaBits} bits`;
    return dependsOnWeakKey(certificate, peer, settings)
      ? rejection("EPROTO", alert.badCertificate, weakKey)
      : null;
  }
  // Among CAs of one name, the library may have blamed the signature of an expired certificate.
  const known = isCurrent(certificate) ? chainErrors.get(code) : outOfDate;
  const [toSend, text] = known ?? [alert.badCertificate, error.message];
  return rejection(code, toSend, text);
}

/**
 * BoringSSL accepts RSA keys of any size. Only the peer's key and those of the CA file are checked,
 * because reading the other CAs would slow every handshake.
 */
function dependsOnWeakKey(
  certificate: X509Certificate,
  { presented }: PeerEvidence,
  settings: TlsSettings,
): boolean {
  const weakCas = settings.authorities === null ? [] : authoritiesOf(settings).weak;
  return (
    hasWeakKey(certificate) ||
    weakCas.some(({ publicKey }) => presented().some((one) => one.verify(publicKey)))
  );
}

export function usageOfPeer({ side }: Pick<Handshake, "side">): ChainRules["usage"] {
  return side === "server" ? "clientAuth" : "serverAuth";
}

export function describeCertificate(certificate: X509Certificate): PeerCertificate {
  return {
    der: new Uint8Array(certificate.raw),
    digest: sha256(certificate.raw),
    publicKeyDigest: sha256(certificate.publicKey.export({ type: "spki", format: "der" })),
    subject: subjectOf(certificate),
    alternativeNames: certificate.subjectAltName ?? "",
  };
}

/**
 * An empty subject is valid (RFC 5280, 4.1.2.6). node:crypto then gives undefined, although its
 * types say otherwise.
 */
function subjectOf({ subject }: { readonly subject: string | undefined }): readonly string[] {
  return subject ? subject.split("\n") : [];
}

function sha256(bytes: Uint8Array): string {
  return createHash("sha256").update(bytes).digest("hex");
}
