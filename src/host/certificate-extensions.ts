// Reads the X.509 extensions that node:crypto does not expose: which ones are critical, the path length limit and the
// extended key usages. The input is DER that the TLS library has already parsed as a certificate.

interface DerElement {
  readonly tag: number;
  readonly content: Uint8Array;
}

export interface CertificateExtensions {
  /** Object identifiers are given as the hex of their DER content. */
  readonly present: ReadonlySet<string>;
  readonly critical: ReadonlySet<string>;
  /** How many intermediate CAs may follow this one in a chain; Infinity without a limit. */
  readonly maxPathLength: number;
  /** Null if the certificate does not restrict its use. */
  readonly extendedKeyUsages: readonly string[] | null;
}

export const oid = {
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

/** Throws RangeError if the DER is malformed. */
export function readExtensions(certificate: Uint8Array): CertificateExtensions {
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
