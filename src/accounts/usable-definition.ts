// Removes the mappings and latency settings that cannot work from an account that a JWT defines.
// In a configuration file they are errors, but a stored JWT must not lock out the account's users.

import type { AccountOptions, ExportOptions, MappingOptions } from "../config/options/options.ts";
import type { Random } from "../ports/random.ts";
import { PatternTrie } from "../subjects/pattern-trie.ts";
import { latencyError } from "./exports.ts";
import { mappingError } from "./mappings.ts";

export interface UsableDefinitionDeps {
  /** The mappings in effect. One of them stays if its replacement is invalid. */
  readonly formerMappings: readonly MappingOptions[];
  readonly hasSystemAccount: boolean;
  readonly random: Random;
  readonly warn: (text: string) => void;
}

export function usableDefinition(
  options: AccountOptions,
  deps: UsableDefinitionDeps,
): AccountOptions {
  return {
    ...options,
    mappings: usableMappings(options.mappings, deps),
    exports: usableExports(options.exports, deps),
  };
}

function usableMappings(
  mappings: readonly MappingOptions[],
  { formerMappings, random, warn }: UsableDefinitionDeps,
): readonly MappingOptions[] {
  const bySource = new Map(formerMappings.map((one) => [one.source, one]));
  return mappings.flatMap((mapping) => {
    const error = mappingError(mapping, random);
    if (error === null) {
      return mapping;
    }
    const former = bySource.get(mapping.source);
    warn(
      `${error}; the ${former ? "previous mapping stays until a restart" : "mapping is ignored"}`,
    );
    return former ?? [];
  });
}

/** As when exports are compiled, the results subject is checked against the earlier services. */
function usableExports(
  exports: readonly ExportOptions[],
  { hasSystemAccount, warn }: UsableDefinitionDeps,
): readonly ExportOptions[] {
  const services = new PatternTrie<ExportOptions>();
  const isService = (subject: string): boolean => services.covering(subject).length > 0;
  return exports.map((offer) => {
    if (offer.kind !== "service") {
      return offer;
    }
    const error = latencyError(offer, { hasSystemAccount, isService });
    services.add(offer.subject, offer);
    if (error === null) {
      return offer;
    }
    warn(`${error}; the service is exported without latency tracking`);
    return { ...offer, latency: null };
  });
}
