// Reads the CA certificates that TLS settings trust: those of the CA file, or else the system's.

import { X509Certificate } from "node:crypto";
import { normalizedPem } from "../../formats/pem-text.ts";
import type { TlsSettings } from "../../ports/tls.ts";
import { loadNodeTls } from "../libraries.ts";
import { hasWeakKey } from "./chain-rules.ts";

type Trusting = Pick<TlsSettings, "authorities">;

export interface Authorities {
  /** The PEM of the entries that are not damaged. */
  readonly usablePem: string;
  /** Without OpenSSL's "TRUSTED CERTIFICATE" entries, whose rules only the TLS library applies. */
  readonly certificates: readonly X509Certificate[];
  /** The certificates whose keys are too short. */
  readonly weak: readonly X509Certificate[];
  /** The lines on which the damaged entries begin. */
  readonly damagedLines: readonly number[];
}

const certificateStart = /^-----BEGIN (?:TRUSTED |X509 )?CERTIFICATE-----/;
const bySettings: WeakMap<Trusting, Authorities> = new WeakMap();
let systemPem: string | undefined;

/** The CAs to pass to Bun. */
export function trustedPem(settings: Trusting): string {
  if (settings.authorities === null) {
    return readSystemPem();
  }
  // Bun would take an empty text for none, and trust its bundled CAs.
  return authoritiesOf(settings).usablePem || settings.authorities;
}

export function authoritiesOf(settings: Trusting): Authorities {
  return bySettings.getOrInsertComputed(settings, ({ authorities }) =>
    parseAuthorities(authorities ?? readSystemPem()),
  );
}

/** Bun's bundled list is used only on a system that has no CAs at all. */
function readSystemPem(): string {
  if (systemPem === undefined) {
    const system = loadNodeTls().getCACertificates("system");
    const roots = system.length > 0 ? system : loadNodeTls().getCACertificates("bundled");
    systemPem = [...new Set([...roots, ...loadNodeTls().getCACertificates("extra")])].join("\n");
  }
  return systemPem;
}

/** Comments, keys and other kinds of entry are ignored. */
function parseAuthorities(text: string): Authorities {
  const certificates: X509Certificate[] = [];
  const damagedLines: number[] = [];
  let usablePem = "";
  let line = 1;
  for (const entry of normalizedPem(text).split(/^(?=-----BEGIN )/m)) {
    if (certificateStart.test(entry)) {
      const certificate = parseCertificate(entry);
      if (certificate === null) {
        damagedLines.push(line);
      } else {
        usablePem += entry;
        certificates.push(...(entry.startsWith("-----BEGIN TRUSTED") ? [] : [certificate]));
      }
    }
    line += entry.split("\n").length - 1;
  }
  return { usablePem, certificates, weak: certificates.filter(hasWeakKey), damagedLines };
}

function parseCertificate(pem: string): X509Certificate | null {
  try {
    return new X509Certificate(pem);
  } catch {
    return null;
  }
}
