// Decodes a tls block. The files that it names are read later, at start-up and on each reload.

import { goQuote } from "../../formats/go-quote.ts";
import { cipherSuites, curves, tls13Suites } from "../options/cipher-suites.ts";
import type { DialTlsOptions } from "../options/link-options.ts";
import {
  type CertificateFiles,
  defaultTlsOptions,
  type TlsOptions,
} from "../options/tls-options.ts";
import { parseDuration } from "../syntax/quantity.ts";
import { type ConfigNode, locationOf } from "../syntax/tree.ts";
import {
  aliases,
  type BlockKey,
  type BlockKeys,
  field,
  readBlock,
  readEntries,
  type Writable,
} from "./block-keys.ts";
import type { Diagnostics } from "./diagnostics.ts";
import {
  booleanOf,
  entriesOf,
  integerOf,
  itemsOf,
  secondsOf,
  stringOf,
  stringOrNull,
} from "./expect.ts";
import { decodeOcspPeer } from "./ocsp.ts";
import { isOff } from "./unsupported.ts";

/**
 * The peers that a block applies to: incoming clients, HTTP callers, servers in both directions, or
 * only outgoing connections.
 */
type TlsPeers = "clients" | "http" | "servers" | "dialled";

type Reading = Writable<TlsOptions> & {
  readonly peers: TlsPeers;
  isInsecure: boolean;
  checksKnownUrls: boolean;
  certificateFile: string;
  keyFile: string;
  allowsWeakCiphers: boolean;
  weakCiphers: readonly string[];
  onlyLaterCiphers: boolean;
};

type TlsKey = BlockKey<Reading>;

/**
 * The wait for a client's ClientHello before falling back to a plaintext INFO, with
 * `handshake_first: auto`.
 */
const autoFallbackMillis = 50;
const pinnedKey = /^[0-9a-f]{64}$/;
export const ocspPeerScope = "only clients and leaf nodes are checked for revocation";
export const missingCertificate = "missing 'cert_file' and 'key_file' in TLS configuration";
const storeReason = "is not supported: the certificate store is specific to Windows";

/** The keys that do not apply to each kind of block, and why. */
const ignoredKeys: Readonly<Record<TlsPeers, readonly [keys: readonly string[], reason: string]>> =
  {
    clients: [["insecure"], "it applies only to outgoing connections"],
    http: [
      [
        "insecure",
        "ca_file",
        "timeout",
        "connection_rate_limit",
        "handshake_first",
        "first",
        "immediate",
      ],
      "it does not apply to the HTTP gateway",
    ],
    servers: [
      ["handshake_first", "first", "immediate"],
      "routes and gateways always begin with the TLS handshake",
    ],
    dialled: [
      ["verify_and_map", "connection_rate_limit"],
      "it applies only to incoming connections",
    ],
  };

const handshakeFirst: TlsKey = (reading, node, diagnostics) => {
  const fallback = fallbackOf(node);
  if (fallback === undefined) {
    diagnostics.wrongValue(node, 'true, false, "auto" or a duration like "300ms"');
    return;
  }
  reading.handshakeFirst = fallback !== null;
  reading.fallbackMillis = fallback ?? 0;
};

const certificates: TlsKey = (reading, node, diagnostics) => {
  reading.certificates = itemsOf(node).map((pair) => pairOf(pair, diagnostics));
};

const noStore: TlsKey = (_, node, diagnostics) => {
  diagnostics.error(node, `${goQuote(node.key)} ${storeReason}`);
};

const readers: BlockKeys<Reading> = {
  cert_file: field("certificateFile", stringOf),
  key_file: field("keyFile", stringOf),
  ca_file: field("authorityFile", stringOrNull),
  certs: certificates,
  certificates,
  insecure: field("isInsecure", booleanOf),
  verify: (reading, node) => {
    const { content } = node;
    reading.verifiesIfGiven = content.kind === "string" && /^optional$/i.test(content.text);
    reading.verifiesClients = !reading.verifiesIfGiven && booleanOf(node);
  },
  verify_and_map: field("mapsUsers", booleanOf),
  verify_cert_and_check_known_urls: (reading, node, diagnostics) => {
    reading.checksKnownUrls = booleanOf(node);
    if (reading.checksKnownUrls && reading.peers !== "servers") {
      diagnostics.error(node, "verify_cert_and_check_known_urls not supported in this context");
    }
  },
  allow_insecure_cipher_suites: field("allowsWeakCiphers", booleanOf),
  cipher_suites: readCiphers,
  curve_preferences: (reading, node, diagnostics) => {
    reading.curves = namesIn(node, diagnostics).flatMap((item) =>
      curveOf(item, stringOf(item), diagnostics),
    );
  },
  timeout: field("timeoutMillis", (node) => secondsOf(node) * 1000),
  connection_rate_limit: field("connectionRateLimit", (node) => Math.max(0, integerOf(node))),
  pinned_certs: (reading, node, diagnostics) => {
    reading.pinnedKeys = itemsOf(node).map((item) => {
      const text = stringOf(item).toLowerCase();
      if (!pinnedKey.test(text)) {
        diagnostics.error(item, `'pinned_certs' key ${text} ${pinnedForm}`);
      }
      return text;
    });
  },
  min_version: (reading, node, diagnostics) => {
    const text = node.content.kind === "string" ? node.content.text : "";
    if (text === "1.2" || text === "1.3") {
      reading.minVersion = text;
    } else {
      diagnostics.error(node, '"min_version" takes "1.2" or "1.3", in quotes');
    }
  },
  ...aliases("handshake_first first immediate", handshakeFirst),
  ...aliases("cert_store cert_match_by cert_match ca_certs_match cert_match_skip_invalid", noStore),
  ocsp_peer: (reading, node, diagnostics) => {
    const options = decodeOcspPeer(node, diagnostics);
    if (options !== null && reading.peers === "servers") {
      diagnostics.noEffect(node, ocspPeerScope);
    } else {
      reading.ocspPeer = options;
    }
  },
};

const pinnedForm =
  "does not look like hex-encoded sha256 of DER encoded SubjectPublicKeyInfo" as const;

/**
 * Decodes the block of a listener for incoming clients. Records an error and returns null if it is
 * unusable.
 */
export function decodeTls(node: ConfigNode, diagnostics: Diagnostics): TlsOptions | null {
  const reading = readTls(node, "clients", diagnostics);
  return reading && finished(reading);
}

/**
 * Like `decodeTls`, where other settings decide whether the block needs a certificate. validate.ts
 * checks that.
 */
export function decodeTlsWithOptionalCertificate(
  node: ConfigNode,
  diagnostics: Diagnostics,
): TlsOptions | null {
  const reading = readTls(node, "clients", diagnostics, false);
  return reading && finished(reading);
}

export function decodeHttpTls(node: ConfigNode, diagnostics: Diagnostics): TlsOptions | null {
  const reading = readTls(node, "http", diagnostics);
  return reading && finished(reading);
}

export interface LinkTls {
  readonly tls: DialTlsOptions;
  readonly checksKnownUrls: boolean;
}

/**
 * Decodes the block of a link between servers. Both sides present a certificate, so verification is
 * always enabled.
 */
export function decodeLinkTls(
  node: ConfigNode,
  peers: "servers" | "dialled",
  diagnostics: Diagnostics,
): LinkTls | null {
  const reading = readTls(node, peers, diagnostics);
  if (reading === null) {
    return null;
  }
  const { isInsecure, checksKnownUrls } = reading;
  const always = { verifiesClients: true, verifiesIfGiven: false };
  return { tls: { ...finished(reading), ...always, isInsecure }, checksKnownUrls };
}

function readTls(
  node: ConfigNode,
  peers: TlsPeers,
  diagnostics: Diagnostics,
  needsCertificate = peers !== "dialled",
): Reading | null {
  const reading: Reading = {
    ...defaultTlsOptions,
    location: locationOf(node),
    peers,
    isInsecure: false,
    checksKnownUrls: false,
    certificateFile: "",
    keyFile: "",
    allowsWeakCiphers: false,
    weakCiphers: [],
    onlyLaterCiphers: false,
  };
  readBlock(node, readers, reading, diagnostics);
  for (const entry of entriesOf(node).filter((one) => !isOff(one))) {
    const [keys, reason] = ignoredKeys[peers];
    if (keys.includes(entry.key.toLowerCase())) {
      diagnostics.noEffect(entry, reason);
    }
  }
  const error = errorOf(reading, needsCertificate);
  if (error !== null) {
    diagnostics.error(node, error);
    return null;
  }
  return reading;
}

function errorOf(reading: Reading, needsCertificate: boolean): string | null {
  const { certificateFile, keyFile, weakCiphers } = reading;
  if (reading.certificates.length > 0 && certificateFile !== "") {
    return "error parsing tls config, cannot combine 'cert_file' option with 'certs' option";
  }
  if (reading.verifiesIfGiven && (reading.mapsUsers || reading.checksKnownUrls)) {
    return "error parsing tls config, cannot combine 'verify: optional' with options requiring client certificates";
  }
  const requiresCertificate = reading.verifiesClients || reading.mapsUsers;
  const isIncoming = reading.peers === "clients" || reading.peers === "http";
  if (reading.ocspPeer !== null && isIncoming && !requiresCertificate) {
    return "OCSP peer verification for client connections requires TLS verify (mTLS) to be enabled";
  }
  if (!reading.allowsWeakCiphers && weakCiphers.length > 0) {
    return `insecure cipher suites configured without 'allow_insecure_cipher_suites' option set: ${weakCiphers.join(", ")}`;
  }
  if (!needsCertificate && keyFile === "" && certificateFile === "") {
    return null;
  }
  if (keyFile === "" && (certificateFile !== "" || reading.certificates.length === 0)) {
    return certificateFile === "" ? missingCertificate : "missing 'key_file' in TLS configuration";
  }
  return certificateFile === "" && keyFile !== ""
    ? "missing 'cert_file' in TLS configuration"
    : null;
}

function finished(reading: Reading): TlsOptions {
  const { certificateFile, keyFile, allowsWeakCiphers, weakCiphers, ...rest } = reading;
  const { onlyLaterCiphers, peers, isInsecure, checksKnownUrls, ...options } = rest;
  return {
    ...options,
    certificates:
      certificateFile === ""
        ? options.certificates
        : [{ certificate: certificateFile, key: keyFile }],
    verifiesClients: options.verifiesClients || options.mapsUsers,
    minVersion: onlyLaterCiphers ? "1.3" : options.minVersion,
  };
}

function readCiphers(reading: Reading, node: ConfigNode, diagnostics: Diagnostics): void {
  const names = namesIn(node, diagnostics).map((item) => {
    const name = stringOf(item);
    const suite = cipherSuites.get(name);
    if (suite === undefined && !tls13Suites.has(name)) {
      diagnostics.error(item, `unrecognized cipher ${name}`);
    } else if (suite?.openssl === null) {
      diagnostics.error(item, `cipher ${name} is not supported by this runtime`);
    }
    return name;
  });
  const known = names.flatMap((name) => cipherSuites.get(name) ?? []);
  reading.ciphers = known.flatMap(({ openssl }) => openssl ?? []);
  reading.weakCiphers = names.filter((name) => cipherSuites.get(name)?.isSafe === false);
  reading.onlyLaterCiphers = known.length === 0;
}

function curveOf(item: ConfigNode, name: string, diagnostics: Diagnostics): readonly string[] {
  const curve = curves.get(name);
  if (curve === undefined) {
    diagnostics.error(item, `unrecognized curve preference ${name}`);
  } else if (curve === null) {
    diagnostics.error(item, `curve ${name} is not supported by this runtime`);
  }
  return curve ? [curve] : [];
}

function namesIn(node: ConfigNode, diagnostics: Diagnostics): readonly ConfigNode[] {
  const items = itemsOf(node);
  if (items.length === 0) {
    diagnostics.error(node, `error parsing tls config, '${node.key}' cannot be empty`);
  }
  return items;
}

const pairKeys: BlockKeys<CertificateFiles> = {
  cert_file: field("certificate", stringOf),
  key_file: field("key", stringOf),
};

function pairOf(node: ConfigNode, diagnostics: Diagnostics): CertificateFiles {
  const files = readEntries(entriesOf(node), pairKeys, { certificate: "", key: "" }, diagnostics);
  if (files.certificate === "" || files.key === "") {
    diagnostics.error(node, "each certificate requires both 'cert_file' and 'key_file'");
  }
  return files;
}

/**
 * Reads handshake_first: null if INFO is sent first, 0 if there is no fallback, else the fallback
 * delay. Undefined if invalid.
 */
function fallbackOf({ content }: ConfigNode): number | null | undefined {
  if (content.kind === "boolean") {
    return content.value ? 0 : null;
  }
  if (content.kind !== "string") {
    return undefined;
  }
  switch (content.text.toLowerCase()) {
    case "true":
    case "on":
      return 0;
    case "false":
    case "off":
      return null;
    case "auto":
    case "auto_fallback":
      return autoFallbackMillis;
    default: {
      const duration = parseDuration(content.text);
      return duration.ok ? duration.value : undefined;
    }
  }
}
