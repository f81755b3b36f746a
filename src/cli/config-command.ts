// Implements the `config check`, `config show` and `config schema` commands, which inspect a
// configuration without starting a server.

import { maxOf } from "../base/lists.ts";
import { messageOrRethrow } from "../base/server-error.ts";
import { ConfigError } from "../config/config-error.ts";
import { type Flags, flagDefinitions } from "../config/flags.ts";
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
import { differenceNotes } from "../server/difference-notes.ts";
import { jetStreamObstacles } from "../server/jetstream-obstacles.ts";
import { openListeners } from "../server/open-listeners.ts";
import { Server } from "../server/server.ts";
import { storeLocationOf } from "../server/store-location.ts";
import { serverFlags } from "./arguments.ts";
import { type Command, type CommandDeps, type CommandLine, jsonFlag, operands } from "./command.ts";

/** The text for stdout, and the exit code. */
interface Report {
  readonly text: string;
  readonly code: number;
}

const overrides = flagDefinitions.filter(({ fields }) => fields.length > 0);

export const configCommand: Command = {
  name: "config",
  summary: "validate a configuration, or print its effective settings or the schema",
  forms: [
    "check FILE [--json] [--strict] [server flags]",
    "show FILE [--json] [server flags]",
    "schema",
  ],
  description: `check reports errors and warnings, and notes where nats-server behaves differently. show prints each effective setting and
its origin. Both apply the server's flags to the file. schema prints the JSON schema of the configuration file.`,
  flags: [jsonFlag, { names: ["strict"], help: "with check, also fail on warnings" }],
  actions: { check: overrides, show: overrides, schema: [] },
  run: (line, deps) => {
    const { text, code } = reportFor(line, deps);
    deps.print(text);
    return code;
  },
};

function reportFor(line: CommandLine, deps: CommandDeps): Report {
  if (line.action === "schema") {
    operands(line);
    return { text: json(configSchema()), code: 0 };
  }
  const given = serverFlags(line.given);
  const [config = ""] =
    given.config && line.words.length === 0 ? [given.config] : operands(line, "FILE");
  const flags = { ...given, config };
  const isJson = line.flags.has("json");
  return line.action === "show"
    ? show(flags, isJson, deps)
    : check(flags, isJson, line.flags.has("strict"), deps);
}

function json(value: unknown): string {
  return `${JSON.stringify(value, null, 2)}\n`;
}

function check(
  flags: Flags & { readonly config: string },
  isJson: boolean,
  isStrict: boolean,
  { ports, host }: CommandDeps,
): Report {
  const checked = checkConfig(flags, ports);
  const all = [...checked.remarks, ...checkServer(checked, flags.config, host)].toSorted(
    byLocation,
  );
  const errors = all.filter(({ severity }) => severity === "error").length;
  const warnings = all.filter(({ severity }) => severity === "warning").length;
  const code = errors > 0 || (isStrict && warnings > 0) ? 1 : 0;
  if (isJson) {
    return { text: json({ valid: errors === 0, errors, warnings, remarks: all }), code };
  }
  const sum = `${flags.config}: ${counted(errors, "error")}, ${counted(warnings, "warning")}`;
  const lines = all.map(diagnosticText);
  return { text: [...lines, sum, ""].join("\n"), code };
}

const temporaryStore =
  "streams are stored in the temporary directory of this machine, which the system may clear: set store_dir";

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
    const server = new Server(options, host, null);
    const open = openListeners(options, server.broker.authenticator, host.crypto);
    const isTemporary = options.jetStream.isEnabled && storeLocationOf(options, host).isTemporary;
    return [
      ...(isTemporary
        ? [diagnosticAt("warning", nodeOf(entries, "jetstream"), temporaryStore)]
        : []),
      ...Array.from(open, ({ keys, reason }) =>
        diagnosticAt("warning", nodeOf(entries, keys), reason),
      ),
      ...Array.from(jetStreamObstacles(server), ({ severity, account, reason }) =>
        diagnosticAt(severity, nodeOf(entries, "accounts", account, "jetstream"), reason),
      ),
      ...Array.from(server.tls.diagnostics, ([reason, severity]) =>
        diagnosticIn(severity, reason, file),
      ),
      ...differenceNotes(options, server.accounts.all, entries),
    ];
  } catch (failure) {
    const prefix =
      accountsLocation === null || failure instanceof ConfigError ? "" : `${accountsLocation}: `;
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

function show(flags: Flags, isJson: boolean, { ports }: CommandDeps): Report {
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
