// Builds the help texts from the tables of commands and flags, and the text of --help_tls.

import { flagDefinitions, flagSections } from "../config/flags.ts";
import { cipherSuites, curves, tls13Suites } from "../config/options/cipher-suites.ts";
import { allFlagsOf, type Command } from "./command.ts";
import { dashed, type Flag } from "./flag-scanner.ts";

const firstColumnWidth = 32;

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

export function usage(program: string, commands: readonly Command[]): string {
  return [
    `\nUsage: ${program} [flags]\n       ${program} COMMAND [--help]\n`,
    listed(
      "Commands",
      commands.map(({ name, summary }) => row(name, summary)),
    ),
    ...Object.entries(flagSections).map(([title, flags]) => listed(title, flags.map(flagRow))),
  ].join("\n");
}

export function synopsis(program: string, { name, forms }: Command): string {
  return `Usage: ${forms.map((form) => `${program} ${name} ${form}`).join("\n       ")}\n`;
}

/** Does not repeat the server's flags for a command that accepts them. */
export function commandHelp(program: string, command: Command): string {
  const own = allFlagsOf(command).filter((flag) => !flagDefinitions.some((one) => one === flag));
  return `${synopsis(program, command)}\n${command.description}\n\n${listed("Flags", own.map(flagRow))}`;
}

function flagRow({ names, value, word, help }: Flag): string {
  const suffix = (value ? ` ${value}` : "") + (word ? `[=${word}]` : "");
  return row(names.map(dashed).join(", ") + suffix, help);
}

function row(name: string, text: string): string {
  return `${name.padEnd(firstColumnWidth)} ${text}`;
}

/**
 * Builds the output of --help_tls: an example tls block, and the cipher suites and curves that this
 * runtime supports.
 */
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
