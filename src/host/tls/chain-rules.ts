// Validates a chain of signed certificates by the rules of nats-server. BoringSSL rejects some
// chains that are valid by those rules, and reports only one error, which may hide others, so every
// rule is checked here. A chain that needs a rule that is not implemented is invalid.

import type { X509Certificate } from "node:crypto";
import { type CertificateFields, extensionId, fieldsOf } from "./certificate-fields.ts";
import { satisfiesPolicies } from "./certificate-policies.ts";
import { allowsUsage, type Usage, usageId } from "./extended-key-usage.ts";
import { isKnownKind, satisfiesConstraints } from "./name-constraints.ts";

export interface ChainRules {
  /** The extended key usage that the peer needs. */
  readonly usage: Usage;
  /**
   * BoringSSL objected only to the usage. It accepts SHA-1 signatures in other chains, so the usage
   * "any" is not a reason to reject them.
   */
  readonly hasOnlyUsageError?: boolean;
}

const understoodWhenCritical: ReadonlySet<string> = new Set(Object.values(extensionId));

/** RSA and ECDSA with SHA-256, SHA-384 and SHA-512, RSA-PSS, and Ed25519. */
const strongSignatures: ReadonlySet<string> = new Set([
  "1.2.840.113549.1.1.11",
  "1.2.840.113549.1.1.12",
  "1.2.840.113549.1.1.13",
  "1.2.840.10045.4.3.2",
  "1.2.840.10045.4.3.3",
  "1.2.840.10045.4.3.4",
  "1.2.840.113549.1.1.10",
  "1.3.101.112",
]);
/** RSA (two IDs) and ECDSA with SHA-1. */
const sha1Signatures: ReadonlySet<string> = new Set([
  "1.2.840.113549.1.1.5",
  "1.3.14.3.2.29",
  "1.2.840.10045.4.1",
]);
/** The largest RSA key in a certificate chain, as in nats-server. */
const maxRsaBits = 8192;
/** A shorter RSA key can be factored. nats-server has the same limit. */
export const minRsaBits = 1024;

/** `chain` leads from the peer's certificate to a trusted one, each signed by the next. */
export function isValidChain(chain: readonly X509Certificate[], rules: ChainRules): boolean {
  if (!chain.every((certificate) => isCurrent(certificate) && hasUsableKey(certificate))) {
    return false;
  }
  const links = chain.map(fieldsOf);
  if (!links.every((link) => link !== null) || !satisfiesPolicies(links.slice(0, -1))) {
    return false;
  }
  const allowsSha1 =
    rules.hasOnlyUsageError === true &&
    links.some((link) => link.extendedKeyUsages?.includes(usageId.any)) &&
    links.every((link) => link.nameConstraints === null);
  return links.every((link, depth) => {
    const issuer = links[depth + 1];
    const isSignedWell =
      strongSignatures.has(link.signatureAlgorithm) ||
      (allowsSha1 && sha1Signatures.has(link.signatureAlgorithm));
    return (
      isUsableFor(link, rules.usage) &&
      (depth === 0 || mayIssue(link, links.slice(0, depth), issuer === undefined)) &&
      // The signature of the trusted certificate does not count.
      (issuer === undefined || (isSignedWell && link.encodedIssuer === issuer.encodedSubject))
    );
  });
}

export function isCurrent({ validFrom, validTo }: X509Certificate): boolean {
  const now = Date.now();
  return Date.parse(validFrom) <= now && now <= Date.parse(validTo);
}

export function hasWeakKey(certificate: X509Certificate): boolean {
  try {
    return (certificate.publicKey.asymmetricKeyDetails?.modulusLength ?? minRsaBits) < minRsaBits;
  } catch {
    // A CA file may contain keys that BoringSSL cannot decode, such as Ed448.
    return false;
  }
}

function hasUsableKey({ publicKey }: X509Certificate): boolean {
  const { asymmetricKeyType: type, asymmetricKeyDetails: details } = publicKey;
  return type === "rsa"
    ? (details?.modulusLength ?? 0) <= maxRsaBits
    : type === "ec" || type === "ed25519";
}

function isUsableFor(link: CertificateFields, usage: ChainRules["usage"]): boolean {
  const { critical, alternativeNames, extendedKeyUsages } = link;
  return (
    critical.isSubsetOf(understoodWhenCritical) &&
    (!critical.has(extensionId.subjectAltName) || alternativeNames.some(isKnownKind)) &&
    allowsUsage(extendedKeyUsages, usage)
  );
}

/** `below` are the certificates that depend on the CA, beginning with the peer's. */
function mayIssue(
  ca: CertificateFields,
  below: readonly CertificateFields[],
  isTrusted: boolean,
): boolean {
  const names = below.flatMap((link) => link.alternativeNames);
  return (
    // A root from before version 3 cannot have extensions.
    (ca.isCa ?? (isTrusted && !ca.isVersion3)) &&
    ca.maySignCertificates &&
    below.length - 1 <= ca.maxPathLength &&
    (ca.nameConstraints === null || satisfiesConstraints(names, ca.nameConstraints))
  );
}
