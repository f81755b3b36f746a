// Builds the chain from a peer's certificate to a trusted CA. Bun reports only the certificates
// that the peer sent, including unrelated ones, and not the chain that the TLS library verified.

import { X509Certificate } from "node:crypto";
import type { DetailedPeerCertificate } from "node:tls";
import type { TlsSettings } from "../../ports/tls.ts";
import { trustedPem } from "./bun-tls-context.ts";

/** Limits both the certificates read from a peer and the length of a chain. */
const maxChainLength = 16;
const pemStart = "-----BEGIN CERTIFICATE-----";

interface CertificateFields {
  readonly signatureAlgorithm: string;
  readonly present: ReadonlySet<string>;
  readonly critical: ReadonlySet<string>;
  /** How many intermediate CAs may follow this one in a chain; Infinity without a limit. */
  readonly maxPathLength: number;
  /** Null if the certificate does not restrict its use. */
  readonly extendedKeyUsages: readonly string[] | null;
}

const oid = {
  keyUsage: "2.5.29.15",
  subjectAltName: "2.5.29.17",
  basicConstraints: "2.5.29.19",
  nameConstraints: "2.5.29.30",
  certificatePolicies: "2.5.29.32",
  policyConstraints: "2.5.29.36",
  extendedKeyUsage: "2.5.29.37",
  anyUsage: "2.5.29.37.0",
  serverAuth: "1.3.6.1.5.5.7.3.1",
  clientAuth: "1.3.6.1.5.5.7.3.2",
} as const;

const understoodWhenCritical: ReadonlySet<string> = new Set([
  oid.keyUsage,
  oid.subjectAltName,
  oid.basicConstraints,
  oid.certificatePolicies,
  oid.extendedKeyUsage,
]);

/** RSA (two IDs) and ECDSA with SHA-1. BoringSSL verifies them, but nats-server rejects them. */
const sha1Signatures: ReadonlySet<string> = new Set([
  "1.2.840.113549.1.1.5",
  "1.3.14.3.2.29",
  "1.2.840.10045.4.1",
]);

const trustedBySettings: WeakMap<TlsSettings, readonly X509Certificate[]> = new WeakMap();

/** The certificates that the peer sent, its own first. */
export function presentedCertificates(
  peer: DetailedPeerCertificate | undefined,
): readonly X509Certificate[] {
  const found: X509Certificate[] = [];
  let last = peer;
  while (last?.raw !== undefined && found.length < maxChainLength) {
    found.push(new X509Certificate(last.raw));
    // A self-signed certificate is its own issuer.
    const next: DetailedPeerCertificate | undefined = last.issuerCertificate;
    last = next === last ? undefined : next;
  }
  return found;
}

/**
 * From the peer's certificate to a trusted one, each signed by the next. Empty if there is no such
 * chain.
 */
export function chainToTrusted(
  presented: readonly X509Certificate[],
  settings: TlsSettings,
): readonly X509Certificate[] {
  const trusted = trustedCertificates(settings);
  const chain: X509Certificate[] = [];
  let next = presented[0];
  while (next !== undefined) {
    const last = next;
    chain.push(last);
    if (trusted.some(({ raw }) => raw.equals(last.raw))) {
      return chain;
    }
    const unused = presented.filter((certificate) => !chain.includes(certificate));
    next = issuerOf(last, [...trusted, ...unused]);
  }
  return [];
}

/**
 * Whether a chain from `chainToTrusted` is valid, and of a kind that BoringSSL rejects although
 * nats-server accepts it. Either it has the extended key usage "any", or a certificate has its
 * issuer's subject, which BoringSSL takes for self-signed unless key identifiers tell them apart.
 * BoringSSL reports only one error, which may hide others, so every rule is checked again here.
 * Constraints are not evaluated: name constraints fail either kind, policy constraints the second.
 */
export function isWronglyRejected(
  chain: readonly X509Certificate[],
  usage: "serverAuth" | "clientAuth",
): boolean {
  const links = chain.map((certificate) => ({ certificate, ...readFields(certificate.raw) }));
  const hasAnyUsage = links.some((link) => link.extendedKeyUsages?.includes(oid.anyUsage));
  const looksSelfSigned = chain.slice(0, -1).some(({ subject, issuer }) => subject === issuer);
  const isWeakOrConstrained = links
    .slice(0, -1)
    .some(
      (link) =>
        sha1Signatures.has(link.signatureAlgorithm) || link.present.has(oid.policyConstraints),
    );
  return (
    (looksSelfSigned ? !isWeakOrConstrained : hasAnyUsage) &&
    links.every(
      ({ certificate, present, critical, maxPathLength, extendedKeyUsages }, depth) =>
        isCurrent(certificate) &&
        (depth === 0 || (certificate.ca && depth - 1 <= maxPathLength)) &&
        critical.isSubsetOf(understoodWhenCritical) &&
        !present.has(oid.nameConstraints) &&
        (extendedKeyUsages?.some((id) => id === oid.anyUsage || id === oid[usage]) ?? true),
    )
  );
}

export function isCurrent({ validFrom, validTo }: X509Certificate): boolean {
  const now = Date.now();
  return Date.parse(validFrom) <= now && now <= Date.parse(validTo);
}

/**
 * A renewed CA may be listed together with its expired predecessor, so a current one is preferred.
 */
function issuerOf(
  certificate: X509Certificate,
  candidates: readonly X509Certificate[],
): X509Certificate | undefined {
  const issuers = candidates.filter(
    (other) => certificate.checkIssued(other) && certificate.verify(other.publicKey),
  );
  return issuers.find(isCurrent) ?? issuers[0];
}

function trustedCertificates(settings: TlsSettings): readonly X509Certificate[] {
  let known = trustedBySettings.get(settings);
  if (known === undefined) {
    const blocks = trustedPem(settings).split(pemStart).slice(1);
    known = blocks.flatMap((block) => {
      try {
        return new X509Certificate(pemStart + block);
      } catch {
        return [];
      }
    });
    trustedBySettings.set(settings, known);
  }
  return known;
}

/**
 * Reads what node:crypto does not expose of a certificate. Throws if an extension is malformed or
 * repeated.
 */
function readFields(certificate: Uint8Array): CertificateFields {
  // Loading the parser takes tens of milliseconds and several megabytes, and few servers ever need
  // it.
  const { AsnConvert }: typeof import("@peculiar/asn1-schema") = require("@peculiar/asn1-schema");
  const x509: typeof import("@peculiar/asn1-x509") = require("@peculiar/asn1-x509");
  const { tbsCertificate } = AsnConvert.parse(certificate, x509.Certificate);
  const extensions = [...(tbsCertificate.extensions ?? [])];
  const values = new Map(extensions.map((one) => [one.extnID, one.extnValue]));
  if (values.size < extensions.length) {
    throw new RangeError("repeated certificate extension");
  }
  const constraints = values.get(oid.basicConstraints);
  const limit =
    constraints && AsnConvert.parse(constraints, x509.BasicConstraints).pathLenConstraint;
  const usages = values.get(oid.extendedKeyUsage);
  return {
    signatureAlgorithm: tbsCertificate.signature.algorithm,
    present: new Set(values.keys()),
    critical: new Set(extensions.filter((one) => one.critical).map((one) => one.extnID)),
    maxPathLength: limit ?? Number.POSITIVE_INFINITY,
    extendedKeyUsages:
      usages === undefined ? null : AsnConvert.parse(usages, x509.ExtendedKeyUsage),
  };
}
