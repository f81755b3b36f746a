// Checks a whole configuration and reports all its errors at once, with warnings for valid settings
// that are probably mistakes.

import { atOnce } from "../../base/gradual.ts";
import { pushAll } from "../../base/lists.ts";
import { nearestWord } from "../../base/nearest-word.ts";
import { ConfigError } from "../config-error.ts";
import { applyFlags, type Flags } from "../flags.ts";
import { type ConfigPorts, draftOf, optionsOf } from "../load.ts";
import type { Options } from "../options/options.ts";
import { Diagnostics, type FoundError } from "../sections/diagnostics.ts";
import type { Draft } from "../sections/draft.ts";
import { ConfigSources } from "../syntax/include.ts";
import { parseFile } from "../syntax/parser.ts";
import { type ConfigEntries, type ConfigNode, locationOf } from "../syntax/tree.ts";
import { checkImportsAndExports, errorsIn } from "../validate.ts";
import { type ConfigDiagnostic, diagnosticAt, diagnosticIn } from "./diagnostic.ts";
import { nodeOf, warningsIn } from "./warnings.ts";

export interface CheckedConfig {
  readonly remarks: readonly ConfigDiagnostic[];
  /** Null if there are errors. */
  readonly options: Options | null;
  /**
   * The location for errors that are only detected when the accounts are built. Null if there is no
   * accounts block.
   */
  readonly accountsLocation: string | null;
  /** The file's entries, for locating further diagnostics. */
  readonly entries: ConfigEntries;
}

/** Checks the file that the flags name, with the flags applied on top of it. */
export function checkConfig(
  flags: Flags & { readonly config: string },
  ports: ConfigPorts,
): CheckedConfig {
  const diagnostics: ConfigDiagnostic[] = [];
  const path = flags.config;
  try {
    const { options, ...rest } = examine(flags, ports, diagnostics);
    const isWrong = diagnostics.some(({ severity }) => severity === "error");
    return { remarks: diagnostics, options: isWrong ? null : options, ...rest };
  } catch (failure) {
    if (!(failure instanceof ConfigError)) {
      throw failure;
    }
    // This error stopped the check, so nothing after it was examined.
    diagnostics.push(diagnosticIn("error", failure.message, path));
    return { remarks: diagnostics, options: null, accountsLocation: null, entries: [] };
  }
}

function examine(
  flags: Flags & { readonly config: string },
  ports: ConfigPorts,
  diagnostics: ConfigDiagnostic[],
): Omit<CheckedConfig, "remarks"> {
  const path = flags.config;
  const entries = parsed(path, ports, diagnostics);
  const collected = new Diagnostics();
  const draft = atOnce(draftOf(entries, collected, ports));
  diagnostics.push(
    ...[...collected.warnings, ...collected.notes].map((text) =>
      diagnosticIn("warning", text, path),
    ),
  );
  pushAll(diagnostics, collected.errors.map(diagnosticOf));
  // Skip the rules that depend on a value that could not be decoded, because they would report
  // false errors.
  const accountsLocation = draft.accountsNode && locationOf(draft.accountsNode);
  const unread = unreadKeys(entries, collected);
  if (collected.hasErrors && !unread.has("accounts")) {
    pushAll(diagnostics, importExportErrors(draft));
  }
  const options = applyFlags(atOnce(optionsOf(path, entries, draft, ports)), flags);
  for (const { keys, error } of errorsIn(options, unread)) {
    const node = keys.map((key) => nodeOf(entries, key)).find((one) => one !== null) ?? null;
    diagnostics.push(diagnosticAt("error", node, error));
  }
  pushAll(diagnostics, warningsIn(options, entries, unread));
  return { options, accountsLocation, entries };
}

function diagnosticOf({ node, reason, spelling }: FoundError): ConfigDiagnostic {
  const meant = spelling && nearestWord(spelling.written, spelling.known);
  return diagnosticAt("error", node, reason, meant);
}

/** Checks imports and exports, which the loader skips if it has found other errors. */
function importExportErrors(draft: Draft): readonly ConfigDiagnostic[] {
  const collected = new Diagnostics();
  atOnce(checkImportsAndExports(draft, collected));
  return collected.errors.map(diagnosticOf);
}

/**
 * Returns the top-level keys that contain a value that could not be decoded. Rules would report
 * false errors for them.
 */
function unreadKeys(entries: ConfigEntries, collected: Diagnostics): ReadonlySet<string> {
  const lost = new Set(
    collected.errors.filter(({ isUnknownKey }) => !isUnknownKey).map(({ node }) => node),
  );
  const hasLost = (node: ConfigNode): boolean => {
    const { content } = node;
    const inside = content.kind === "map" ? content.entries : [];
    return lost.has(node) || (content.kind === "array" ? content.items : inside).some(hasLost);
  };
  return new Set(entries.filter(hasLost).map(({ key }) => key.toLowerCase()));
}

/**
 * Parses the file, and warns about each key that overrides an earlier definition. Notes the
 * environment variables that nats-server reads differently. Throws ConfigError.
 */
function parsed(path: string, ports: ConfigPorts, diagnostics: ConfigDiagnostic[]): ConfigEntries {
  const sources = new ConfigSources(ports.disk, ports.environment);
  sources.onVariable = (content, name): void => {
    const isUnquoted =
      content.kind === "string" && content.text === ports.environment(name)?.trim();
    if (isUnquoted && /[,;\s]/.test(content.text)) {
      const reason = `the whole value of $${name} is used, whereas nats-server truncates it at a comma, semicolon or space: if clients use the truncated value, shorten the variable`;
      diagnostics.push(diagnosticIn("note", reason, path));
    }
  };
  sources.onValue = (node, former): void => {
    if (former !== undefined && former.source === node.source && !former.isUsedVariable) {
      const reason = `"${node.key}" is defined twice: this definition overrides the first`;
      diagnostics.push(diagnosticAt("warning", node, reason));
    }
  };
  return atOnce(parseFile(path, sources));
}
