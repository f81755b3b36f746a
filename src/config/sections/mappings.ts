// Decodes subject mappings at the top level or in an account. Destinations may be weighted or
// limited to a cluster.

import { goQuote } from "../../formats/go-quote.ts";
import { isValidSubject } from "../../subjects/subject.ts";
import { SubjectTransform } from "../../subjects/transform.ts";
import { withAnyAccountHash } from "../account-hashes.ts";
import type { MappingDestination, MappingOptions } from "../options/options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { aliases, type BlockKeys, field, readEntries, type Writable } from "./block-keys.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { entriesOf, percentOf, stringOf } from "./expect.ts";

export function decodeMappings(
  node: ConfigNode,
  diagnostics: Diagnostics,
): readonly MappingOptions[] {
  const mappings: MappingOptions[] = [];
  for (const value of entriesOf(node)) {
    const { key: source } = value;
    if (!isValidSubject(source)) {
      diagnostics.error(node, `Subject ${goQuote(source)} is not a valid subject`);
      continue;
    }
    const destinations = decodeDestinations(value, diagnostics);
    const error = destinationsError(source, destinations);
    if (error !== null) {
      const to = value.content.kind === "string" ? ` to ${goQuote(value.content.text)}` : "";
      diagnostics.error(value, `Error adding mapping for ${goQuote(source)}${to} : ${error}`);
      continue;
    }
    mappings.push({ source, destinations });
  }
  return mappings;
}

function decodeDestinations(
  node: ConfigNode,
  diagnostics: Diagnostics,
): readonly MappingDestination[] {
  switch (node.content.kind) {
    case "array":
      return node.content.items.flatMap((item) => decodeDestination(item, diagnostics) ?? []);
    case "map":
      return [decodeDestination(node, diagnostics) ?? []].flat();
    default:
      return [{ destination: stringOf(node), weight: 100, cluster: null }];
  }
}

interface Reading {
  readonly destination: string;
  readonly weight: number | null;
  readonly cluster: string | null;
}

const keys: BlockKeys<Reading> = {
  ...aliases("dest destination", field("destination", stringOf)),
  weight: field("weight", (node) => percentOf(node, 0)),
  cluster: field("cluster", stringOf),
};

/** Records an error and returns null if the destination is invalid. */
function decodeDestination(node: ConfigNode, diagnostics: Diagnostics): MappingDestination | null {
  const reading: Writable<Reading> = { destination: "", weight: null, cluster: null };
  const entries = entriesOf(node, "a block with destination and weight");
  const unknown = (key: string): string => `Unknown field ${goQuote(key)} for mapping destination`;
  readEntries(entries, keys, reading, diagnostics, unknown);
  const unknownEntries = entries.filter(({ key }) => !Object.hasOwn(keys, key.toLowerCase()));
  for (const unknownEntry of unknownEntries.filter(({ isUsedVariable }) => isUsedVariable)) {
    // As in nats-server, an unknown key is an error here even if it is used as a variable.
    diagnostics.error(unknownEntry, unknown(unknownEntry.key));
  }
  if (unknownEntries.length > 0) {
    return null;
  }
  const { destination, weight, cluster } = reading;
  if (weight === null) {
    diagnostics.error(node, `Missing weight for mapping destination ${goQuote(destination)}`);
    return null;
  }
  return { destination, weight, cluster: cluster === "" ? null : cluster };
}

/** Weights are summed separately for each cluster. */
function destinationsError(
  source: string,
  destinations: readonly MappingDestination[],
): string | null {
  const seen = new Set<string>();
  const totals = new Map<string | null, number>();
  for (const { destination, weight, cluster } of destinations) {
    if (seen.has(destination)) {
      return `duplicate entry for ${goQuote(destination)}`;
    }
    seen.add(destination);
    const total = (totals.get(cluster) ?? 0) + weight;
    totals.set(cluster, total);
    if (total > 100) {
      return "total weight needs to be <= 100";
    }
    const transform = SubjectTransform.parseMapping(source, withAnyAccountHash(destination));
    if (!transform.ok) {
      return transform.refusal;
    }
  }
  return null;
}
