// Builds the output of --help_tls: an example tls block, and the cipher suites and curves that this runtime supports.

import { cipherSuites, curves, tls13Suites } from "../config/options/cipher-suites.ts";

const example = `
TLS is configured in a block of the configuration file:

    tls {
        cert_file: "./certs/server-cert.pem"
        key_file:  "./certs/server-key.pem"
        # Require client certificates signed by one of these CAs:
        ca_file:   "./certs/ca.pem"
        verify:    true
        # Map each client certificate to a user:
        verify_and_map: true

        min_version: "1.2"
        cipher_suites: ["TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"]
        curve_preferences: ["X25519", "CurveP256"]
    }
`;

export function tlsHelp(): string {
  const suites = [...cipherSuites].filter(([, { openssl }]) => openssl !== null);
  const safe = suites.filter(([, { isSafe }]) => isSafe).map(([name]) => name);
  const weak = suites.filter(([, { isSafe }]) => !isSafe).map(([name]) => name);
  const usable = [...curves].filter(([, openssl]) => openssl !== null).map(([name]) => name);
  return [
    example,
    listed("Cipher suites (the TLS 1.3 suites are always enabled):", [...tls13Suites, ...safe]),
    listed("Additional suites with allow_insecure_cipher_suites: true:", weak),
    listed("Curves:", usable),
  ].join("\n");
}

function listed(title: string, names: readonly string[]): string {
  return `${title}\n${names.map((name) => `    ${name}\n`).join("")}`;
}
