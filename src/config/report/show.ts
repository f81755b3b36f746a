// Lists the effective configuration value by value, with the origin of each value and with secrets
// hidden.

import { atOnce } from "../../base/gradual.ts";
import { applyFlags, type Flags, flagDefinitions } from "../flags.ts";
import { type ConfigPorts, draftOf, optionsOf } from "../load.ts";
import { formatPlain } from "../options/key-table.ts";
import { withoutLogin } from "../options/link-url.ts";
import { defaultOptions, type Options } from "../options/options.ts";
import { type ServerValues, serverKeys } from "../options/server-options.ts";
import { Diagnostics } from "../sections/diagnostics.ts";
import { formatValue } from "../sections/expect.ts";
import { ConfigSources } from "../syntax/include.ts";
import { parseFile } from "../syntax/parser.ts";
import {
  type ConfigContent,
  type ConfigEntries,
  type ConfigNode,
  locationOf,
} from "../syntax/tree.ts";
import { validateOptions } from "../validate.ts";

export interface EffectiveValue {
  /** The path of the value, for example accounts.A.users[0].user. */
  readonly key: string;
  readonly value: string;
  readonly from: string;
}

/**
 * A top-level setting that is listed with its effective value, even if the file does not set it.
 */
interface Row {
  /** The keys that set it in a file. The first is the one displayed. */
  readonly names: readonly string[];
  readonly flag: keyof Flags | null;
  readonly valueIn: (options: Options) => string | number | boolean | null;
}

const secretKey =
  /^(?:pass|password|token|key|ek|encryption_key|prev_key|prev_ek|prev_encryption_key|seed|nkey_seed|access_key_id|secret_access_key|session_token|default_sentinel)$/i;
const seed = /^S[A-Z][A-Z2-7]{40,}$/;
const secretFlags: ReadonlySet<keyof Flags> = new Set(["password", "token"]);
export const hidden = "[hidden]";

const rows: readonly Row[] = [
  row("host net listen", "host", ({ client }) => client.host),
  row("port listen", "port", ({ client }) => client.port || -1),
  keyRow("serverName", "serverName"),
  keyRow("clientAdvertise", "clientAdvertise"),
  row("http_port monitor_port http", "httpPort", ({ http }) => http && (http.port || -1)),
  row("https_port https", "httpsPort", ({ https }) => https && (https.port || -1)),
  keyRow("maxConnections"),
  keyRow("maxSubscriptions"),
  keyRow("maxPayload"),
  keyRow("maxPending"),
  keyRow("maxControlLine"),
  keyRow("pingIntervalMillis"),
  keyRow("pingMax"),
  keyRow("writeDeadlineMillis"),
  keyRow("writeTimeout"),
  keyRow("lameDuckDurationMillis"),
  keyRow("lameDuckGraceMillis"),
  row("debug", "debug", ({ log }) => log.isDebug),
  row("trace", "trace", ({ log }) => log.isTrace),
  row("logtime", "logTime", ({ log }) => log.logTime),
  row("logtime_utc", "logTimeUtc", ({ log }) => log.logTimeUtc),
  row("log_file logfile", "logFile", ({ log }) => log.file),
  row("log_size_limit logfile_size_limit", "logSizeLimit", ({ log }) => log.sizeLimit),
  keyRow("pidFile", "pidFile"),
  keyRow("portsFileDir", "portsFileDir"),
  row(serverKeys.systemAccount.names, null, ({ systemAccount }) => systemAccount ?? "$SYS"),
];

function row(names: string, flag: Row["flag"], valueIn: Row["valueIn"]): Row {
  return { names: names.split(" "), flag, valueIn };
}

function keyRow<Field extends keyof ServerValues>(field: Field, flag: Row["flag"] = null): Row {
  const { names, format = formatPlain } = serverKeys[field];
  return row(names, flag, (options: ServerValues) =>
    options[field] === null ? null : format(options[field]),
  );
}

/** Throws ConfigError if the configuration is invalid. */
export function formatConfig(flags: Flags, ports: ConfigPorts): readonly EffectiveValue[] {
  const sources = new ConfigSources(ports.disk, ports.environment);
  const variables = new Map<ConfigContent, string>();
  sources.onVariable = (content, name): void => {
    variables.set(content, name);
  };
  const { config: path = "" } = flags;
  const entries = path === "" ? [] : atOnce(parseFile(path, sources));
  const options = applyFlags(path === "" ? defaultOptions : optionsIn(path, entries, ports), flags);
  validateOptions(options);
  const rest = entries.filter(({ key }) => !rows.some(({ names }) => isOneOf(names, key)));
  return [
    ...rows.flatMap((one) => formatRow(one, options, flags, entries, variables)),
    ...rest
      .filter(({ isUsedVariable }) => !isUsedVariable)
      .flatMap((node) => [...leaves(node, node.key, variables)]),
    ...formatFlags(flags),
  ];
}

function optionsIn(path: string, entries: ConfigEntries, ports: ConfigPorts): Options {
  const diagnostics = new Diagnostics();
  const draft = atOnce(draftOf(entries, diagnostics, ports));
  diagnostics.throwIfErrors();
  return atOnce(optionsOf(path, entries, draft, ports));
}

function isOneOf(names: readonly string[], key: string): boolean {
  return names.includes(key.toLowerCase());
}

function formatRow(
  { names, flag, valueIn }: Row,
  options: Options,
  flags: Flags,
  entries: ConfigEntries,
  variables: ReadonlyMap<ConfigContent, string>,
): readonly EffectiveValue[] {
  const [key = ""] = names;
  const value = valueIn(options);
  const node = entries.findLast((one) => isOneOf(names, one.key));
  const isFlag = flag !== null && flags[flag] !== undefined;
  if (value === null && !isFlag && node === undefined) {
    return [];
  }
  // A block or list in the file may contain more than this row shows, so list its values
  // individually.
  const isWhole = node?.content.kind === "map" || node?.content.kind === "array";
  if (node !== undefined && isWhole && !isFlag) {
    return [...leaves(node, node.key, variables)];
  }
  const fallbackOrigin = isFlag ? `flag -${nameOf(flag)}` : "default";
  const from = node === undefined || isFlag ? fallbackOrigin : originOf(node, variables);
  const over = isFlag && node !== undefined ? `, overrides ${lineOf(node)}` : "";
  return [{ key, value: String(value ?? ""), from: `${from}${over}` }];
}

/** Yields the given flags that have no row in the report. */
function* formatFlags(flags: Flags): Iterable<EffectiveValue> {
  const listed = new Set<string>([
    ...rows.flatMap(({ flag }) => flag ?? []),
    "config",
    "unsupported",
  ]);
  for (const [field, value] of Object.entries(flags)) {
    const name = field as keyof Flags;
    if (!listed.has(field) && value !== undefined) {
      const text = secretFlags.has(name) ? hidden : withoutLogin(String(value));
      yield { key: `-${nameOf(name)}`, value: text, from: "command line" };
    }
  }
}

/** Returns the longest name of a flag, which is the most descriptive. */
function nameOf(field: keyof Flags): string {
  const definition = flagDefinitions.find(({ fields }) => fields[0] === field);
  return definition?.names.toSorted((one, other) => other.length - one.length)[0] ?? field;
}

function* leaves(
  node: ConfigNode,
  key: string,
  variables: ReadonlyMap<ConfigContent, string>,
): Iterable<EffectiveValue> {
  const { content } = node;
  if (content.kind === "map" && content.entries.length > 0) {
    for (const entry of content.entries) {
      yield* leaves(entry, `${key}.${entry.key}`, variables);
    }
  } else if (
    content.kind === "array" &&
    content.items.some(({ content: { kind } }) => kind === "map")
  ) {
    for (const [index, item] of content.items.entries()) {
      yield* leaves(item, `${key}[${index}]`, variables);
    }
  } else {
    yield { key, value: textOf(node), from: originOf(node, variables) };
  }
}

function textOf(node: ConfigNode): string {
  const { content } = node;
  if (content.kind === "array") {
    return `[${content.items.map(textOf).join(", ")}]`;
  }
  const text = content.kind === "map" ? "{}" : formatValue(node);
  const isSecret = secretKey.test(node.key) || seed.test(text) || node.isUsedVariable;
  return isSecret ? hidden : withoutLogin(text);
}

function lineOf(node: ConfigNode): string {
  return locationOf(node).replace(/:\d+$/, "");
}

function originOf(node: ConfigNode, variables: ReadonlyMap<ConfigContent, string>): string {
  const variable = variables.get(node.content);
  return variable === undefined ? lineOf(node) : `${lineOf(node)}, environment ${variable}`;
}
