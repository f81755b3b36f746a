// Checks a certificate against the host name or IP address that was dialled. Only subject
// alternative names count: Bun falls back to the common name, which RFC 9525 forbids and
// nats-server does not do.

import type { X509Certificate } from "node:crypto";
import { dnsNamesIn, matchesHostName } from "../../formats/alternative-names.ts";
import { loadNodeNet } from "../libraries.ts";

export function isForHost(certificate: X509Certificate, host: string): boolean {
  if (host === "" || host.includes("\0")) {
    return false;
  }
  if (loadNodeNet().isIP(host) !== 0) {
    return certificate.checkIP(host.split("%", 1)[0] ?? "") !== undefined;
  }
  return dnsNamesIn(certificate.subjectAltName ?? "").some((name) => matchesHostName(name, host));
}

/** Null if the certificate is valid for the host. */
export function hostNameError(certificate: X509Certificate, host: string): string | null {
  if (isForHost(certificate, host)) {
    return null;
  }
  const kind = loadNodeNet().isIP(host) === 0 ? "DNS" : "IP Address";
  const names = (certificate.subjectAltName ?? "")
    .split(", ")
    .filter((name) => name.startsWith(`${kind}:`))
    .map((name) => name.slice(kind.length + 1));
  return names.length > 0
    ? `certificate is valid for ${names.join(", ")}, not ${host}`
    : `certificate needs a subject alternative name (SAN) for ${host}: it has no ${kind} SANs, and the Common Name is not used`;
}
