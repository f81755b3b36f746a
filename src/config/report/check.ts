// Looks at a whole configuration and says all that is wrong with it at once, and what is legal but was hardly meant.

import { atOnce } from "../../base/gradual.ts";
import { nearestWord } from "../../base/nearest-word.ts";
import { ConfigError } from "../config-error.ts";
import { Findings, type FoundError } from "../findings.ts";
import { applyFlags, type Flags } from "../flags.ts";
import { ConfigSources } from "../include.ts";
import { type ConfigPorts, draftOf, optionsOf } from "../load.ts";
import type { Options } from "../options.ts";
import { parseFile } from "../parser.ts";
import type { Draft } from "../sections/draft.ts";
import { type ConfigEntries, type ConfigNode, placeOf } from "../tree.ts";
import { checkImportsAndExports, faultsIn } from "../validate.ts";
import { doubtsIn } from "./doubts.ts";
import { nodeOf } from "./nodes.ts";
import { type Remark, remarkAt, remarkIn } from "./remark.ts";

export interface CheckedConfig {
  readonly remarks: readonly Remark[];
  /** Null: there are errors. */
  readonly options: Options | null;
  /** For faults that only building the accounts finds; null without accounts. */
  readonly accountsPlace: string | null;
}

/** Of the file that the flags name, with them over it. */
export function checkConfig(
  flags: Flags & { readonly config: string },
  ports: ConfigPorts,
): CheckedConfig {
  const remarks: Remark[] = [];
  const path = flags.config;
  try {
    const { options, accountsPlace } = examine(flags, ports, remarks);
    const isWrong = remarks.some(({ severity }) => severity === "error");
    return { remarks, options: isWrong ? null : options, accountsPlace };
  } catch (failure) {
    if (!(failure instanceof ConfigError)) {
      throw failure;
    }
    // Nothing behind it was read.
    remarks.push(remarkIn("error", failure.message, path));
    return { remarks, options: null, accountsPlace: null };
  }
}

function examine(
  flags: Flags & { readonly config: string },
  ports: ConfigPorts,
  remarks: Remark[],
): Omit<CheckedConfig, "remarks"> {
  const path = flags.config;
  const entries = parsed(path, ports, remarks);
  const findings = new Findings();
  const draft = atOnce(draftOf(entries, findings, ports));
  remarks.push(
    ...[...findings.warnings, ...findings.notes].map((text) => remarkIn("warning", text, path)),
  );
  remarks.push(...findings.errors.map(remarkOf));
  // Behind a value that could not be read, rules would find faults that are none.
  const accountsPlace = draft.accountsNode && placeOf(draft.accountsNode);
  const unread = unreadKeys(entries, findings);
  if (findings.hasErrors && !unread.has("accounts")) {
    remarks.push(...tradeErrors(draft));
  }
  const options = applyFlags(atOnce(optionsOf(path, entries, draft, ports)), flags);
  for (const { keys, fault } of faultsIn(options, unread)) {
    const node = keys.map((key) => nodeOf(entries, key)).find((one) => one !== null) ?? null;
    remarks.push(remarkAt("error", node, fault));
  }
  remarks.push(...doubtsIn(options, entries, unread));
  return { options, accountsPlace };
}

function remarkOf({ node, reason, spelling }: FoundError): Remark {
  const meant = spelling && nearestWord(spelling.written, spelling.known);
  return remarkAt("error", node, reason, meant);
}

/** The loader asks for them only when it found nothing else. */
function tradeErrors(draft: Draft): readonly Remark[] {
  const findings = new Findings();
  atOnce(checkImportsAndExports(draft, findings));
  return findings.errors.map(remarkOf);
}

/** Keys of the top level with a value in them that could not be read: rules would find faults there that are none. */
function unreadKeys(entries: ConfigEntries, findings: Findings): ReadonlySet<string> {
  const lost = new Set(
    findings.errors.filter(({ isUnknownKey }) => !isUnknownKey).map(({ node }) => node),
  );
  const hasLost = (node: ConfigNode): boolean => {
    const { content } = node;
    const inside = content.kind === "map" ? content.entries : [];
    return lost.has(node) || (content.kind === "array" ? content.items : inside).some(hasLost);
  };
  return new Set(entries.filter(hasLost).map(({ key }) => key.toLowerCase()));
}

/** Throws ConfigError. Warns of values that another one under the same key takes the place of. */
function parsed(path: string, ports: ConfigPorts, remarks: Remark[]): ConfigEntries {
  const sources = new ConfigSources(ports.disk, ports.environment);
  sources.onValue = (node, former): void => {
    if (former !== undefined && former.source === node.source && !former.isUsedVariable) {
      const reason = `"${node.key}" is defined twice: this definition overrides the first`;
      remarks.push(remarkAt("warning", node, reason));
    }
  };
  return atOnce(parseFile(path, sources));
}
