// Issues X.509 certificates with any subject, names, dates and extensions, so that tests need
// neither openssl nor fixtures.

import { createPublicKey, generateKeyPairSync, type KeyObject, sign } from "node:crypto";

export interface CertificateRequest {
  /** The issuing CA. If omitted, the certificate is self-signed. */
  readonly issuer?: Issued;
  /**
   * The common name; null gives an empty subject. Bytes are taken as the DER of the whole subject.
   */
  readonly subject: string | Uint8Array | null;
  /** Like "DNS:localhost", "email:ann@example.com", "URI:spiffe://a/b" or "IP:127.0.0.1". */
  readonly names?: readonly string[];
  /** The default key is ECDSA with P-256. */
  readonly hasRsaKey?: boolean;
  /** The default is 2048. */
  readonly rsaBits?: number;
  /** A certificate whose key is reused, as in a renewal. */
  readonly renews?: Issued;
  /** Needs an issuer with an ECDSA key. */
  readonly isSignedWithSha1?: boolean;
  readonly isCa?: boolean;
  readonly maxPathLength?: number;
  readonly usages?: readonly (keyof typeof usageIds)[];
  /** The validity period, starting now. The default is one day. */
  readonly validForMillis?: number;
  /** Additional extensions, built with `extension`. */
  readonly extensions?: readonly Uint8Array[];
}

export interface Issued {
  /** PEM of the certificate, followed by its intermediate CAs. */
  readonly certificate: string;
  /** PEM of the certificate alone. */
  readonly alone: string;
  readonly key: string;
  readonly subject: Uint8Array;
  readonly privateKey: KeyObject;
  readonly isRoot: boolean;
}

export const localNames: readonly string[] = ["DNS:localhost", "IP:127.0.0.1"];

const usageIds = {
  any: "551d2500",
  serverAuth: "2b06010505070301",
  clientAuth: "2b06010505070302",
  ocspSigning: "2b06010505070309",
  codeSigning: "2b06010505070303",
} as const;
const nameTags: Readonly<Record<string, number>> = { email: 0x81, DNS: 0x82, URI: 0x86, IP: 0x87 };
const dayMillis = 86_400_000;
let lastSerial = 0x1000;

export function der(tag: number, ...parts: readonly Uint8Array[]): Uint8Array {
  const content = Buffer.concat(parts);
  const { length } = content;
  const size =
    length < 0x80 ? [length] : length < 0x100 ? [0x81, length] : [0x82, length >> 8, length & 0xff];
  return Buffer.concat([Uint8Array.of(tag, ...size), content]);
}

export function sequence(...parts: readonly Uint8Array[]): Uint8Array {
  return der(0x30, ...parts);
}

export function objectId(hex: string): Uint8Array {
  return der(0x06, Uint8Array.fromHex(hex));
}

const yes: Uint8Array = der(0x01, Uint8Array.of(0xff));

export function extension(id: string, value: Uint8Array, isCritical = false): Uint8Array {
  return sequence(objectId(id), ...(isCritical ? [yes] : []), der(0x04, value));
}

export function issueCertificate(request: CertificateRequest): Issued {
  const { issuer, validForMillis = dayMillis } = request;
  const { privateKey } =
    request.renews ??
    (request.hasRsaKey
      ? generateKeyPairSync("rsa", { modulusLength: request.rsaBits ?? 2048 })
      : generateKeyPairSync("ec", { namedCurve: "P-256" }));
  const publicKey = createPublicKey(privateKey.export({ type: "pkcs8", format: "pem" }));
  const subject = subjectOf(request.subject);
  const [hash, algorithmId] = request.isSignedWithSha1
    ? ["sha1", "2a8648ce3d0401"]
    : ["sha256", "2a8648ce3d040302"];
  const signer = issuer?.privateKey ?? privateKey;
  const algorithm =
    signer.asymmetricKeyType === "rsa"
      ? sequence(objectId("2a864886f70d01010b"), der(0x05))
      : sequence(objectId(algorithmId));
  lastSerial += 1;
  const signed = sequence(
    der(0xa0, der(0x02, Uint8Array.of(2))),
    der(0x02, Uint8Array.of(1, lastSerial >> 16, lastSerial >> 8, lastSerial)),
    algorithm,
    issuer?.subject ?? subject,
    sequence(timeOf(Date.now() - 2 * dayMillis), timeOf(Date.now() + validForMillis)),
    subject,
    publicKey.export({ type: "spki", format: "der" }),
    der(0xa3, sequence(...extensionsOf(request))),
  );
  const signature = sign(hash, signed, signer);
  const whole = sequence(signed, algorithm, der(0x03, Uint8Array.of(0), signature));
  const lines = whole.toBase64().match(/.{1,64}/g) ?? [];
  const alone = `-----BEGIN CERTIFICATE-----\n${lines.join("\n")}\n-----END CERTIFICATE-----\n`;
  return {
    certificate: issuer === undefined || issuer.isRoot ? alone : alone + issuer.certificate,
    alone,
    key: privateKey.export({ type: "pkcs8", format: "pem" }).toString(),
    subject,
    privateKey,
    isRoot: issuer === undefined,
  };
}

function extensionsOf(request: CertificateRequest): readonly Uint8Array[] {
  const { names = [], usages = [], maxPathLength, extensions = [] } = request;
  const constraints = [
    ...(request.isCa === true ? [yes] : []),
    ...(maxPathLength === undefined ? [] : [der(0x02, Uint8Array.of(maxPathLength))]),
  ];
  const usageList = sequence(...usages.map((usage) => objectId(usageIds[usage])));
  return [
    extension("551d13", sequence(...constraints), true),
    ...(names.length === 0
      ? []
      : [extension("551d11", sequence(...names.map(nameOf)), request.subject === null)]),
    ...(usages.length === 0 ? [] : [extension("551d25", usageList)]),
    ...extensions,
  ];
}

function subjectOf(subject: CertificateRequest["subject"]): Uint8Array {
  if (typeof subject === "string") {
    return sequence(der(0x31, sequence(objectId("550403"), der(0x0c, Buffer.from(subject)))));
  }
  return subject ?? sequence();
}

function nameOf(name: string): Uint8Array {
  const kind = name.slice(0, name.indexOf(":"));
  const value = name.slice(kind.length + 1);
  const bytes = kind === "IP" ? Uint8Array.from(value.split("."), Number) : Buffer.from(value);
  return der(nameTags[kind] ?? 0, bytes);
}

function timeOf(millis: number): Uint8Array {
  const digits = new Date(millis).toISOString().replace(/\D/g, "").slice(2, 14);
  return der(0x17, Buffer.from(`${digits}Z`));
}
