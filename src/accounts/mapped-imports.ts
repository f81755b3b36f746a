// Applies the importing account's own mappings to the subjects of its stream imports. A mapping applies only if it treats all
// subjects of the import alike, because imported messages are not mapped one by one.

import { parseMappingFunction } from "../subjects/mapping-function.ts";
import { hasWildcard } from "../subjects/subject.ts";
import { tokensOf } from "../subjects/tokens.ts";
import { SubjectTransform, withoutPlaceholders, withPlaceholders } from "../subjects/transform.ts";
import type { StreamImport } from "./imports.ts";
import type { Mappings } from "./mappings.ts";

export function mappedImports(
  imports: readonly StreamImport[],
  mappings: Mappings,
): readonly StreamImport[] {
  return mappings.isEmpty ? imports : imports.map((one) => mappedImport(one, mappings));
}

function mappedImport(one: StreamImport, mappings: Mappings): StreamImport {
  const mapping = mappings.onlyWayOf(one.to);
  if (mapping === null || !keepsAll(mapping)) {
    return one;
  }
  const { from } = one;
  const wanted = mapping.rewrite(one.transform?.destination ?? withPlaceholders(one.to));
  if (!hasWildcard(from)) {
    return { ...one, to: wanted };
  }
  const to = withoutPlaceholders(wanted).subject;
  if (wanted === withPlaceholders(from)) {
    return { ...one, to, transform: null };
  }
  const transform = SubjectTransform.parseReversible(from, wanted);
  return transform.ok ? { ...one, to, transform: transform.value } : one;
}

/** Whether the mapping only rearranges tokens reversibly. Subscriptions must be translated back to the exporter's subjects. */
function keepsAll(mapping: SubjectTransform): boolean {
  const isPlain = tokensOf(mapping.destination).every((token) => {
    const step = parseMappingFunction(token);
    return step.ok && (step.value.kind === "literal" || step.value.kind === "wildcard");
  });
  return isPlain && mapping.reversed() !== null;
}
