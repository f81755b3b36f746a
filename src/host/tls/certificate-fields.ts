// Reads the parts of a certificate that node:crypto does not expose.

import type { X509Certificate } from "node:crypto";
import type { GeneralName } from "@peculiar/asn1-x509";

export interface CertificateFields {
  readonly isVersion3: boolean;
  readonly signatureAlgorithm: string;
  /** The two names with the types of their strings, which the printed forms omit. */
  readonly encodedSubject: string;
  readonly encodedIssuer: string;
  /** The IDs of the critical extensions. */
  readonly critical: ReadonlySet<string>;
  /** Null without basic constraints. */
  readonly isCa: boolean | null;
  /** How many intermediate CAs may follow this one in a chain; Infinity without a limit. */
  readonly maxPathLength: number;
  /** False if a key usage lacks keyCertSign. */
  readonly maySignCertificates: boolean;
  /** Null if the certificate does not restrict its use. */
  readonly extendedKeyUsages: readonly string[] | null;
  readonly alternativeNames: readonly GeneralName[];
  readonly nameConstraints: NameConstraints | null;
  readonly policies: PolicyFields;
}

export interface PolicyFields {
  readonly asserted: readonly string[];
  readonly mappings: readonly (readonly [issuerPolicy: string, subjectPolicy: string])[];
  /** How many certificates may follow before each restriction applies; Infinity without it. */
  readonly requireExplicitAfter: number;
  readonly inhibitMappingAfter: number;
  readonly inhibitAnyAfter: number;
}

export interface NameConstraints {
  readonly permitted: readonly GeneralName[];
  readonly excluded: readonly GeneralName[];
}

export const extensionId = {
  keyUsage: "2.5.29.15",
  subjectAltName: "2.5.29.17",
  basicConstraints: "2.5.29.19",
  nameConstraints: "2.5.29.30",
  crlDistributionPoints: "2.5.29.31",
  certificatePolicies: "2.5.29.32",
  policyMappings: "2.5.29.33",
  policyConstraints: "2.5.29.36",
  extendedKeyUsage: "2.5.29.37",
  inhibitAnyPolicy: "2.5.29.54",
} as const;

/** Parsing costs more than a handshake, so the fields of trusted CAs are read only once. */
const known: WeakMap<X509Certificate, CertificateFields> = new WeakMap();

/** Returns null if an extension is malformed or repeated. */
export function fieldsOf(certificate: X509Certificate): CertificateFields | null {
  return unlessMalformed(() => known.getOrInsertComputed(certificate, readFields));
}

function unlessMalformed<Value>(parse: () => Value): Value | null {
  try {
    return parse();
  } catch {
    return null;
  }
}

function readFields({ raw }: X509Certificate): CertificateFields {
  // Loading the parser takes tens of milliseconds and several megabytes, and few servers ever need
  // it.
  const { AsnConvert }: typeof import("@peculiar/asn1-schema") = require("@peculiar/asn1-schema");
  const x509: typeof import("@peculiar/asn1-x509") = require("@peculiar/asn1-x509");
  const { tbsCertificate: signed } = AsnConvert.parse(raw, x509.Certificate);
  const extensions = [...(signed.extensions ?? [])];
  const values = new Map(extensions.map((one) => [one.extnID, one.extnValue]));
  if (values.size < extensions.length) {
    throw new RangeError("repeated certificate extension");
  }
  const read = <Value>(id: string, type: new () => Value): Value | null => {
    const value = values.get(id);
    return value === undefined ? null : AsnConvert.parse(value, type);
  };
  const basic = read(extensionId.basicConstraints, x509.BasicConstraints);
  const usageBits = read(extensionId.keyUsage, x509.KeyUsage)?.toNumber() ?? null;
  const names = read(extensionId.nameConstraints, x509.NameConstraints);
  const subtrees = [...(names?.permittedSubtrees ?? []), ...(names?.excludedSubtrees ?? [])];
  // The parser turns any address mask into a prefix length, even one with gaps.
  if (subtrees.some(({ base }) => base.iPAddress !== undefined)) {
    const original = Buffer.from(
      values.get(extensionId.nameConstraints)?.buffer ?? new ArrayBuffer(0),
    );
    if (!original.equals(Buffer.from(AsnConvert.serialize(names)))) {
      throw new RangeError("invalid IP address constraint");
    }
  }
  const policies = read(extensionId.policyConstraints, x509.PolicyConstraints);
  // nats-server does not parse qualifiers, so malformed ones matter only if a policy is required.
  const asserted =
    unlessMalformed(() => read(extensionId.certificatePolicies, x509.CertificatePolicies)) ?? [];
  const mappings = read(extensionId.policyMappings, x509.PolicyMappings) ?? [];
  return {
    isVersion3: signed.version === x509.Version.v3,
    signatureAlgorithm: signed.signature.algorithm,
    encodedSubject: JSON.stringify(signed.subject),
    encodedIssuer: JSON.stringify(signed.issuer),
    critical: new Set(extensions.filter((one) => one.critical).map((one) => one.extnID)),
    isCa: basic?.cA ?? null,
    maxPathLength: basic?.pathLenConstraint ?? Number.POSITIVE_INFINITY,
    maySignCertificates: usageBits === null || (usageBits & x509.KeyUsageFlags.keyCertSign) !== 0,
    extendedKeyUsages: read(extensionId.extendedKeyUsage, x509.ExtendedKeyUsage),
    alternativeNames: [...(read(extensionId.subjectAltName, x509.SubjectAlternativeName) ?? [])],
    nameConstraints: names && {
      permitted: Array.from(names.permittedSubtrees ?? [], ({ base }) => base),
      excluded: Array.from(names.excludedSubtrees ?? [], ({ base }) => base),
    },
    policies: {
      asserted: Array.from(asserted, (one) => one.policyIdentifier),
      mappings: Array.from(mappings, (one) => [one.issuerDomainPolicy, one.subjectDomainPolicy]),
      requireExplicitAfter: countOf(policies?.requireExplicitPolicy),
      inhibitMappingAfter: countOf(policies?.inhibitPolicyMapping),
      inhibitAnyAfter: countOf(read(extensionId.inhibitAnyPolicy, x509.InhibitAnyPolicy)?.value),
    },
  };
}

/** Decodes the content of an INTEGER. As in nats-server, a negative one restricts nothing. */
function countOf(content: ArrayBuffer | undefined): number {
  const bytes = new Uint8Array(content ?? new ArrayBuffer(0));
  const isRestriction = (bytes[0] ?? 0x80) < 0x80;
  return isRestriction
    ? bytes.reduce((count, byte) => count * 256 + byte, 0)
    : Number.POSITIVE_INFINITY;
}
