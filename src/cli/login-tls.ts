// Reads the TLS files of a command's login, and validates them as a server validates its own.

import { ServerError } from "../base/server-error.ts";
import { normalizedPem } from "../formats/pem-text.ts";
import type { Host } from "../ports/host.ts";
import type { TlsSettings } from "../ports/tls.ts";
import { type FlagValues, printable } from "./command.ts";

/** The key is last, because it is checked against the certificate. */
const files = [
  { flag: "tlsca", field: "authorities", role: "CA", converter: "x509" },
  { flag: "tlscert", field: "certificate", role: "certificate", converter: "x509" },
  { flag: "tlskey", field: "key", role: "key", converter: "pkey" },
] as const;

/** Adds one file at a time, so that a ServerError can name the wrong one. */
export function loginTls(
  { disk, tls }: Pick<Host, "disk" | "tls">,
  settings: FlagValues,
): TlsSettings {
  let read: TlsSettings = {
    certificate: null,
    key: null,
    authorities: null,
    verifiesPeer: true,
    minVersion: "1.2",
  };
  for (const { flag, field, role, converter } of files) {
    const path = settings.get(flag);
    if (path === undefined) {
      continue;
    }
    const text = normalizedPem(disk.readText(path));
    read = { ...read, [field]: text };
    const examined = tls.examine(read);
    if (!examined.ok) {
      const cause = formatErrorOf(text, converter) ?? examined.refusal;
      throw new ServerError("login", printable(`cannot use the ${role} file ${path}: ${cause}`));
    }
  }
  return read;
}

function formatErrorOf(text: string, converter: string): string | null {
  if (text.trim() === "") {
    return "it is empty";
  }
  return text.includes("-----BEGIN ")
    ? null
    : `it is not in PEM format (convert DER with "openssl ${converter} -inform der -in FILE")`;
}
