// Implements the `config check`, `config show` and `config schema` commands, which inspect a configuration without starting a
// server.

import { maxOf } from "../base/lists.ts";
import { messageOrRethrow } from "../base/server-error.ts";
import { ConfigError } from "../config/config-error.ts";
import type { Flags } from "../config/flags.ts";
import type { ConfigPorts } from "../config/load.ts";
import { type CheckedConfig, checkConfig } from "../config/report/check.ts";
import {
  type ConfigDiagnostic,
  diagnosticAt,
  diagnosticIn,
  diagnosticText,
} from "../config/report/diagnostic.ts";
import { configSchema } from "../config/report/schema.ts";
import { type EffectiveValue, formatConfig } from "../config/report/show.ts";
import { nodeOf } from "../config/report/warnings.ts";
import type { Host } from "../ports/host.ts";
import { openListeners } from "../server/open-listeners.ts";
import { Server } from "../server/server.ts";
import { parseArguments } from "./arguments.ts";

/** The text for stdout, and the exit code. */
export interface CommandOutput {
  readonly text: string;
  readonly code: number;
}

export interface ConfigCommandDeps {
  readonly ports: ConfigPorts;
  readonly host: Host;
}

export const configUsage = `Usage: PROGRAM config check FILE [--json] [--strict] [flags]
       PROGRAM config show FILE [--json] [flags]
       PROGRAM config schema
`;

export function configCommand(args: readonly string[], deps: ConfigCommandDeps): CommandOutput {
  const [command = "", ...rest] = args;
  const options = new Set<string>(rest.filter((word) => word === "--json" || word === "--strict"));
  const words = rest.filter((word) => !options.has(word));
  switch (command) {
    case "schema":
      return words.length === 0 ? { text: json(configSchema()), code: 0 } : misused();
    case "check":
    case "show": {
      const flags = flagsOf(words);
      if (flags === null) {
        return misused();
      }
      if ("text" in flags) {
        return flags;
      }
      const isJson = options.has("--json");
      return command === "show"
        ? show(flags, isJson, deps)
        : check(flags, isJson, options.has("--strict"), deps);
    }
    default:
      return misused();
  }
}

function misused(): CommandOutput {
  return { text: configUsage, code: 1 };
}

function json(value: unknown): string {
  return `${JSON.stringify(value, null, 2)}\n`;
}

/** Returns null if the file is missing or the flags request another command, and the output to print if a flag is invalid. */
function flagsOf(
  words: readonly string[],
): (Flags & { readonly config: string }) | CommandOutput | null {
  const [file = "", ...others] = words;
  if (file === "" || file.startsWith("-")) {
    return null;
  }
  const request = parseArguments(others);
  if (request.kind === "misused" || request.kind === "refused") {
    return { text: `${request.message}\n`, code: 1 };
  }
  return request.kind === "serve" ? { ...request.flags, config: file } : null;
}

function check(
  flags: Flags & { readonly config: string },
  isJson: boolean,
  isStrict: boolean,
  { ports, host }: ConfigCommandDeps,
): CommandOutput {
  const checked = checkConfig(flags, ports);
  const all = [...checked.remarks, ...checkServer(checked, flags.config, host)].toSorted(
    byLocation,
  );
  const errors = all.filter(({ severity }) => severity === "error").length;
  const warnings = all.length - errors;
  const code = errors > 0 || (isStrict && warnings > 0) ? 1 : 0;
  if (isJson) {
    return { text: json({ valid: errors === 0, errors, warnings, remarks: all }), code };
  }
  const sum = `${flags.config}: ${counted(errors, "error")}, ${counted(warnings, "warning")}`;
  const lines = all.map(diagnosticText);
  return { text: [...lines, sum, ""].join("\n"), code };
}

/** Constructs a server without starting it, which reveals further errors and who may connect. */
function checkServer(
  { options, accountsLocation, entries }: CheckedConfig,
  file: string,
  host: Host,
): readonly ConfigDiagnostic[] {
  if (options === null) {
    return [];
  }
  try {
    const { authenticator } = new Server(options, host, null).broker;
    return Array.from(openListeners(options, authenticator, host.crypto), ({ keys, reason }) =>
      diagnosticAt("warning", nodeOf(entries, keys), reason),
    );
  } catch (failure) {
    const prefix = accountsLocation === null ? "" : `${accountsLocation}: `;
    const errors = messageOrRethrow(failure).split("\n");
    return errors.map((error) => diagnosticIn("error", prefix + error, file));
  }
}

function byLocation(one: ConfigDiagnostic, other: ConfigDiagnostic): number {
  return one.file === other.file
    ? one.line - other.line || one.column - other.column
    : Number(one.file > other.file) - 0.5;
}

function counted(count: number, what: string): string {
  return `${count === 0 ? "no" : count} ${what}${count === 1 ? "" : "s"}`;
}

function show(flags: Flags, isJson: boolean, { ports }: ConfigCommandDeps): CommandOutput {
  try {
    const values = formatConfig(flags, ports);
    return { text: isJson ? json(values) : table(values), code: 0 };
  } catch (failure) {
    if (failure instanceof ConfigError) {
      return { text: `${failure.message}\n`, code: 1 };
    }
    throw failure;
  }
}

const longestColumn = 48;

function table(values: readonly EffectiveValue[]): string {
  const lines = values.map(({ key, value, from }) => [`${key}: ${value}`, from] as const);
  const width = Math.min(
    longestColumn,
    maxOf(
      lines.map(([text]) => text.length),
      0,
    ),
  );
  return lines.map(([text, from]) => `${text.padEnd(width)}  # ${from}\n`).join("");
}
