// Builds the chain from a peer's certificate to a trusted CA. Bun reports only the certificates that the peer sent,
// including unrelated ones, and not the chain that the TLS library verified.

import { X509Certificate } from "node:crypto";
import type { DetailedPeerCertificate } from "node:tls";
import type { TlsSettings } from "../ports/tls.ts";
import { trustedPem } from "./bun-tls-context.ts";

/** Limits both the certificates read from a peer and the length of a chain. */
const maxChainLength = 16;
const pemStart = "-----BEGIN CERTIFICATE-----";

interface DerElement {
  readonly tag: number;
  readonly content: Uint8Array;
}

interface CertificateExtensions {
  /** Object identifiers are given as the hex of their DER content. */
  readonly present: ReadonlySet<string>;
  readonly critical: ReadonlySet<string>;
  /** How many intermediate CAs may follow this one in a chain; Infinity without a limit. */
  readonly maxPathLength: number;
  /** Null if the certificate does not restrict its use. */
  readonly extendedKeyUsages: readonly string[] | null;
}

const oid = {
  keyUsage: "551d0f",
  subjectAltName: "551d11",
  basicConstraints: "551d13",
  nameConstraints: "551d1e",
  certificatePolicies: "551d20",
  extendedKeyUsage: "551d25",
  anyUsage: "551d2500",
  serverAuth: "2b06010505070301",
  clientAuth: "2b06010505070302",
} as const;

const booleanTag = 0x01;
const integerTag = 0x02;
const extensionsTag = 0xa3;
const longLengthFlag = 0x80;

const understoodWhenCritical: ReadonlySet<string> = new Set([
  oid.keyUsage,
  oid.subjectAltName,
  oid.basicConstraints,
  oid.certificatePolicies,
  oid.extendedKeyUsage,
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

/** From the peer's certificate to a trusted one, each signed by the next. Empty if there is no such chain. */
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
 * Whether a chain from `chainToTrusted` is valid when the extended key usage "any" stands for every usage. BoringSSL
 * rejects such a chain, and reports only one error, which may hide others. So every rule is checked again here. A chain
 * with name constraints fails, because they are not evaluated.
 */
export function isValidWithAnyUsage(
  chain: readonly X509Certificate[],
  usage: "serverAuth" | "clientAuth",
): boolean {
  const links = chain.map((certificate) => ({ certificate, ...readExtensions(certificate.raw) }));
  return (
    links.some(({ extendedKeyUsages }) => extendedKeyUsages?.includes(oid.anyUsage)) &&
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

/** A renewed CA may be listed together with its expired predecessor, so a current one is preferred. */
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
 * Reads the X.509 extensions that node:crypto does not expose: which ones are critical, the path length limit and the extended
 * key usages. The input is DER that the TLS library has already parsed as a certificate. Throws RangeError if the DER is
 * malformed.
 */
function readExtensions(certificate: Uint8Array): CertificateExtensions {
  const [signedPart] = membersOf(certificate);
  const block = elementsIn(signedPart?.content).find(({ tag }) => tag === extensionsTag);
  const values = new Map<string, Uint8Array>();
  const critical = new Set<string>();
  for (const extension of membersOf(block?.content)) {
    const [id, second, value = second] = elementsIn(extension.content);
    if (id === undefined || value === undefined || values.has(id.content.toHex())) {
      throw new RangeError("malformed or repeated certificate extension");
    }
    values.set(id.content.toHex(), value.content);
    if (second?.tag === booleanTag && second.content[0] !== 0) {
      critical.add(id.content.toHex());
    }
  }
  const limit = membersOf(values.get(oid.basicConstraints)).find(({ tag }) => tag === integerTag);
  const usages = values.get(oid.extendedKeyUsage);
  return {
    present: new Set(values.keys()),
    critical,
    maxPathLength: limit === undefined ? Number.POSITIVE_INFINITY : unsigned(limit.content),
    extendedKeyUsages:
      usages === undefined ? null : membersOf(usages).map(({ content }) => content.toHex()),
  };
}

/** The members of the sequence that `der` encodes. */
function membersOf(der: Uint8Array | undefined): readonly DerElement[] {
  return elementsIn(elementsIn(der)[0]?.content);
}

function elementsIn(der: Uint8Array = new Uint8Array(0)): readonly DerElement[] {
  const elements: DerElement[] = [];
  for (let at = 0; at < der.length; ) {
    const first = der[at + 1] ?? 0;
    const start = at + 2 + (first < longLengthFlag ? 0 : first - longLengthFlag);
    const end = start + (first < longLengthFlag ? first : unsigned(der.subarray(at + 2, start)));
    if (end > der.length) {
      throw new RangeError("truncated DER element");
    }
    elements.push({ tag: der[at] ?? 0, content: der.subarray(start, end) });
    at = end;
  }
  return elements;
}

function unsigned(bytes: Uint8Array): number {
  return bytes.reduce((sum, byte) => sum * 256 + byte, 0);
}
