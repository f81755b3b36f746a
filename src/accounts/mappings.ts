// Implements an account's weighted subject mappings: it selects the destination subject for each
// publish. The caller delivers the message and supplies the random source and the cluster name.

import { minOf } from "../base/lists.ts";
import { accepted, type Result, refused } from "../base/result.ts";
import type { MappingDestination, MappingOptions } from "../config/options/options.ts";
import type { Random } from "../ports/random.ts";
import { ListIndex } from "../subjects/list-index.ts";
import { collide, isSubset } from "../subjects/overlap.ts";
import { PatternTrie } from "../subjects/pattern-trie.ts";
import { hasWildcard, isValidSubject } from "../subjects/subject.ts";
import { tokensOf } from "../subjects/tokens.ts";
import { SubjectTransform, withPlaceholders } from "../subjects/transform.ts";

const wholeWeight = 100;

/** The result for a message that a mapping drops on purpose. */
export const lost: unique symbol = Symbol("lost");

interface Choice {
  readonly transform: SubjectTransform;
  /** The cumulative weight of this choice and those before it. */
  readonly below: number;
}

interface Mapping {
  readonly source: string;
  readonly everywhere: readonly Choice[];
  readonly inCluster: ReadonlyMap<string, readonly Choice[]>;
}

/** A subject that matches a wildcard source. */
interface Match {
  readonly owner: symbol;
  readonly mapping: Mapping;
  readonly tokens: readonly string[];
  /** The destination subjects so far, except those that depend on chance. */
  readonly results: Map<SubjectTransform, string>;
}

const maxRecentMatches = 1024;
const maxRecentSubjectLength = 128;
/** One in this many matches is remembered, so that subjects that never repeat cost little more. */
const rememberInterval = 16;
/** By subject. All accounts share it, so that its size does not grow with their number. */
const recentMatches: Map<string, Match> = new Map();

const sourceIndex: ListIndex<Mapping> = new ListIndex(({ source }) => source);

export class Mappings {
  readonly #mappings: readonly Mapping[];
  /**
   * Maps sources to positions in the list, so that lookup cost depends on the subject's tokens, not
   * on the number of mappings.
   */
  readonly #positions: PatternTrie<number> = new PatternTrie();
  /** For each source without wildcards, the mapping that applies to that subject. */
  readonly #byLiteral: Map<string, Mapping | undefined> = new Map();
  readonly #random: Random;
  /** Marks its recent matches, without keeping all mappings alive after a reload. */
  readonly #identity: symbol = Symbol();
  #unremembered = 0;

  private constructor(mappings: readonly Mapping[], random: Random) {
    this.#mappings = mappings;
    this.#random = random;
    for (const [position, { source }] of mappings.entries()) {
      this.#positions.add(source, position);
      // Later mappings cannot take precedence.
      if (!hasWildcard(source)) {
        this.#byLiteral.set(source, this.#mappingOf(source));
      }
    }
  }

  /**
   * On failure, returns an error message for the operator. Of two mappings with the same source,
   * the later one wins.
   */
  static compile(options: readonly MappingOptions[], random: Random): Result<Mappings, string> {
    const bySource = new Map<string, Mapping>();
    for (const option of options) {
      const mapping = compileMapping(option, random);
      if (!mapping.ok) {
        return mapping;
      }
      bySource.set(option.source, mapping.value);
    }
    return accepted(new Mappings([...bySource.values()], random));
  }

  get isEmpty(): boolean {
    return this.#mappings.length === 0;
  }

  /** The source patterns. A publish that matches one must go through `select`. */
  get sources(): readonly string[] {
    return this.#mappings.map((mapping) => mapping.source);
  }

  /** Whether any mapping matches the subject, even one that maps it to itself. */
  maps(subject: string): boolean {
    return this.#mappingOf(subject) !== undefined;
  }

  /** The subject to publish to instead, the same subject when no mapping matches, or `lost`. */
  select(subject: string, cluster = ""): string | typeof lost {
    if (this.isEmpty) {
      return subject;
    }
    const literal = this.#byLiteral.get(subject);
    if (literal !== undefined) {
      return this.#choose(literal, cluster)?.rewrite(subject) ?? lost;
    }
    const recent = recentMatches.get(subject);
    if (recent?.owner === this.#identity) {
      const transform = this.#choose(recent.mapping, cluster);
      return transform === null ? lost : resultOf(recent, transform, subject);
    }
    const tokens = tokensOf(subject);
    const mapping = this.#firstOf(this.#positions.matchTokens(tokens));
    if (mapping === undefined) {
      return subject;
    }
    this.#remember(subject, mapping, tokens);
    return this.#choose(mapping, cluster)?.rewrite(subject, tokens) ?? lost;
  }

  #remember(subject: string, mapping: Mapping, tokens: readonly string[]): void {
    this.#unremembered = (this.#unremembered + 1) % rememberInterval;
    if (this.#unremembered === 0 && subject.length <= maxRecentSubjectLength) {
      if (recentMatches.size >= maxRecentMatches) {
        recentMatches.clear();
      }
      recentMatches.set(subject, { owner: this.#identity, mapping, tokens, results: new Map() });
    }
  }

  /** Returns every subject that `select` may return in any cluster. */
  destinationsOf(subject: string): readonly string[] {
    const mapping = this.#mappingOf(subject);
    const choices = mapping && [mapping.everywhere, ...mapping.inCluster.values()].flat();
    return choices?.map(({ transform }) => transform.rewrite(subject)) ?? [subject];
  }

  /**
   * Returns the transform that always applies to every subject of the pattern, or null if there is
   * no such single transform.
   */
  fixedTransformOf(pattern: string): SubjectTransform | null {
    const first = sourceIndex
      .candidates(this.#mappings, pattern)
      .find(({ source }) => collide(source, pattern));
    if (first === undefined || !isSubset(pattern, first.source) || first.inCluster.size > 0) {
      return null;
    }
    const [choice] = first.everywhere;
    return choice?.below === wholeWeight ? choice.transform : null;
  }

  #mappingOf(subject: string): Mapping | undefined {
    return this.#firstOf(this.#positions.match(subject));
  }

  /** If several mappings match, the first one configured wins. */
  #firstOf(positions: readonly number[]): Mapping | undefined {
    return positions.length === 0 ? undefined : this.#mappings[minOf(positions, positions[0])];
  }

  /** Returns null if the message is dropped. */
  #choose({ inCluster, everywhere }: Mapping, cluster: string): SubjectTransform | null {
    const choices = inCluster.size === 0 ? everywhere : (inCluster.get(cluster) ?? everywhere);
    const first = choices[0];
    const drawn = first?.below === wholeWeight ? 0 : this.#random.below(wholeWeight);
    for (const choice of choices) {
      if (drawn < choice.below) {
        return choice.transform;
      }
    }
    return null;
  }
}

function resultOf(match: Match, transform: SubjectTransform, subject: string): string {
  const { tokens, results } = match;
  let result = results.get(transform);
  if (result === undefined) {
    result = transform.rewrite(subject, tokens);
    if (!transform.isRandom) {
      results.set(transform, result);
    }
  }
  return result;
}

/** Returns the message with which `Mappings.compile` would reject this mapping, or null. */
export function mappingError(option: MappingOptions, random: Random): string | null {
  const mapping = compileMapping(option, random);
  return mapping.ok ? null : mapping.refusal;
}

function compileMapping(option: MappingOptions, random: Random): Result<Mapping, string> {
  const { source, destinations } = option;
  if (!isValidSubject(source)) {
    return refused(`Subject ${JSON.stringify(source)} is not a valid subject`);
  }
  const error = weightError(destinations);
  if (error !== null) {
    return refused(`${introduction(option)} : ${error}`);
  }
  const transforms = new Map<string, SubjectTransform>();
  for (const { destination } of destinations) {
    const transform = SubjectTransform.parseMapping(source, destination, random);
    if (!transform.ok) {
      return refused(`${introduction(option)} : ${transform.refusal}`);
    }
    transforms.set(destination, transform.value);
  }
  const byCluster = Map.groupBy(destinations, (destination) => destination.cluster ?? "");
  const inCluster = new Map<string, readonly Choice[]>();
  for (const [cluster, members] of byCluster) {
    inCluster.set(cluster, choicesOf(source, members, transforms));
  }
  const everywhere = inCluster.get("") ?? choicesOf(source, [], transforms);
  inCluster.delete("");
  return accepted({ source, everywhere, inCluster });
}

/**
 * Returns the prefix of an error message. The short form `source: destination` arrives as a single
 * destination with weight 100.
 */
function introduction({ source, destinations }: MappingOptions): string {
  const [only, ...more] = destinations;
  const isShort = more.length === 0 && only?.weight === wholeWeight && only.cluster === null;
  const from = `Error adding mapping for ${JSON.stringify(source)}`;
  return isShort ? `${from} to ${JSON.stringify(only.destination)}` : from;
}

function weightError(destinations: readonly MappingDestination[]): string | null {
  const seen = new Set<string>();
  const totals = new Map<string, number>();
  for (const { destination, weight, cluster } of destinations) {
    if (seen.has(destination)) {
      return `duplicate entry for ${JSON.stringify(destination)}`;
    }
    seen.add(destination);
    if (weight > wholeWeight) {
      return "individual weights need to be <= 100";
    }
    const total = (totals.get(cluster ?? "") ?? 0) + weight;
    totals.set(cluster ?? "", total);
    if (total > wholeWeight) {
      return "total weight needs to be <= 100";
    }
  }
  return null;
}

/**
 * If the weights add up to less than 100, the remainder keeps the source subject. If the source is
 * itself listed as a destination (for any cluster), the remainder is dropped instead.
 */
function choicesOf(
  source: string,
  destinations: readonly MappingDestination[],
  transforms: ReadonlyMap<string, SubjectTransform>,
): readonly Choice[] {
  const weighted = destinations.flatMap(({ destination, weight }) => {
    const transform = transforms.get(destination);
    return transform === undefined ? [] : [{ transform, weight }];
  });
  const total = weighted.reduce((sum, { weight }) => sum + weight, 0);
  if (total !== wholeWeight && !transforms.has(source)) {
    const unchanged = SubjectTransform.parse(source, withPlaceholders(source));
    if (unchanged.ok) {
      weighted.push({ transform: unchanged.value, weight: wholeWeight - total });
    }
  }
  weighted.sort((one, other) => one.weight - other.weight);
  let below = 0;
  return weighted.map(({ transform, weight }) => {
    below += weight;
    return { transform, below };
  });
}
