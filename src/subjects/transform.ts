// Implements subject transforms, which rewrite a subject that matches a source pattern into a
// destination with mapping functions. Weighted mappings are handled by the caller.

import { unreachable } from "../base/assert.ts";
import { fnvOfBytes, fnvOfCodeUnits } from "../base/fnv.ts";
import { accepted, type Result, refused } from "../base/result.ts";
import { isAscii, textAt, utf8Bytes } from "../base/text.ts";
import {
  type CutName,
  looksLikeFunction,
  type MappingFunction,
  mappingRefusal,
  parseMappingFunction,
  refusal,
} from "./mapping-function.ts";
import { isSubsetOfTokens } from "./overlap.ts";
import { isValidLiteral } from "./subject.ts";
import { anyTail, anyToken, tokensOf } from "./tokens.ts";

/** The part of the Random port that `{{random(n)}}` needs. */
export interface RandomNumbers {
  /** An integer with 0 <= n < bound. */
  below(bound: number): number;
}

export type TransformResult = Result<SubjectTransform, string>;

interface SubjectShape {
  readonly tokens: readonly string[];
  readonly wildcards: number;
  readonly isOpen: boolean;
}

const invalidSubject = "invalid subject";
const space = /[\t\n\f\r ]/;

export class SubjectTransform {
  readonly source: string;
  readonly destination: string;
  readonly #sourceTokens: readonly string[];
  /** The 0-based token position of each `*` wildcard in the source, in order. */
  readonly #wildcardPositions: readonly number[];
  readonly #steps: readonly MappingFunction[];
  readonly #random: RandomNumbers;
  readonly #isOpen: boolean;
  /** The result for every subject, or null if it depends on the subject or on chance. */
  readonly #constant: string | null;

  private constructor(
    source: string,
    destination: string,
    steps: readonly MappingFunction[],
    random: RandomNumbers,
  ) {
    this.source = source;
    this.destination = destination;
    this.#sourceTokens = tokensOf(source);
    this.#wildcardPositions = wildcardPositionsOf(this.#sourceTokens);
    this.#isOpen = destination === anyTail || destination.endsWith(`.${anyTail}`);
    this.#steps = withJoinedLiterals(this.#isOpen ? steps.slice(0, -1) : steps);
    this.#random = random;
    const isConstant = !this.#isOpen && steps.every(({ kind }) => kind === "literal");
    this.#constant = isConstant ? this.#rewrite([]) : null;
  }

  /** An empty source means `>`. The refusal is the error message for the operator. */
  static parse(
    source: string,
    destination: string,
    random: RandomNumbers = xorshift(),
  ): TransformResult {
    return SubjectTransform.#parse(source, destination, random, false);
  }

  /**
   * Parses an import transform, which must be reversible: it may use only wildcard references, and
   * must use all of them.
   */
  static parseReversible(source: string, destination: string): TransformResult {
    return SubjectTransform.#parse(source, destination, xorshift(), true);
  }

  /** Parses an account mapping, whose destination is subject to stricter syntax checks. */
  static parseMapping(
    source: string,
    destination: string,
    random: RandomNumbers = xorshift(),
  ): TransformResult {
    const error = mappingDestinationError(destination);
    return error === null ? SubjectTransform.parse(source, destination, random) : refused(error);
  }

  static #parse(
    source: string,
    destination: string,
    random: RandomNumbers,
    isReversible: boolean,
  ): TransformResult {
    const from = source === "" ? anyTail : source;
    const sourceShape = shapeOf(from);
    const destinationShape = shapeOf(destination);
    if (
      sourceShape === null ||
      destinationShape === null ||
      destinationShape.wildcards > 0 ||
      sourceShape.isOpen !== destinationShape.isOpen
    ) {
      return refused(invalidSubject);
    }
    const steps = stepsOf(destinationShape, sourceShape, isReversible);
    if (!steps.ok) {
      return steps;
    }
    if (isReversible && wildcardsUsed(steps.value) < sourceShape.wildcards) {
      return refusal(mappingRefusal.notAllWildcards, destination);
    }
    return accepted(new SubjectTransform(from, destination, steps.value, random));
  }

  /** Whether the same subject can have different results. */
  get isRandom(): boolean {
    return this.#steps.some(({ kind }) => kind === "random");
  }

  /** Null when the source does not match, or the subject is not a valid literal. */
  apply(subject: string): string | null {
    if (this.source === anyTail && this.destination === anyTail) {
      return subject;
    }
    const tokens = tokensOf(subject);
    return isValidLiteral(subject) && isSubsetOfTokens(tokens, this.#sourceTokens)
      ? this.#rewrite(tokens)
      : null;
  }

  /**
   * Rewrites a pattern or subject without checking it. The caller must know that the source covers
   * it. A caller that has already split the subject passes its tokens.
   */
  rewrite(subject: string, tokens?: readonly string[]): string {
    return this.#constant ?? this.#rewrite(tokens ?? tokensOf(subject));
  }

  /**
   * Returns the inverse transform, or null if functions other than wildcard references make it
   * irreversible.
   */
  reversed(): SubjectTransform | null {
    const { subject, wildcards } = withoutPlaceholders(this.destination);
    let wildcard = 0;
    const back = this.#sourceTokens.map((token) =>
      token === anyToken ? `$${wildcards.indexOf(++wildcard) + 1}` : token,
    );
    if (back.includes("$0")) {
      return null;
    }
    const reversed = SubjectTransform.parseReversible(subject, back.join("."));
    return reversed.ok ? reversed.value : null;
  }

  #rewrite(tokens: readonly string[]): string {
    let written: string | null = null;
    for (const step of this.#steps) {
      const token = this.#tokenFor(step, tokens);
      written = written === null ? token : `${written}.${token}`;
    }
    const tailStart = this.#sourceTokens.length - 1;
    if (!this.#isOpen || tailStart >= tokens.length) {
      return written ?? "";
    }
    const tail = tokens.slice(tailStart).join(".");
    return written === null ? tail : `${written}.${tail}`;
  }

  #tokenFor(step: MappingFunction, tokens: readonly string[]): string {
    switch (step.kind) {
      case "literal":
        return step.text;
      case "wildcard":
        return this.#wildcard(step.wildcard, tokens);
      case "partition":
        return String(partitionOf(this.#partitionKey(step.wildcards, tokens), step.buckets));
      case "cut":
        return cut(this.#wildcard(step.wildcard, tokens), step.name, step.size);
      case "split":
        return split(this.#wildcard(step.wildcard, tokens), step.delimiter);
      case "random":
        return step.bound === 0 ? "0" : String(this.#random.below(Math.abs(step.bound)));
      default:
        return unreachable(step);
    }
  }

  #partitionKey(wildcards: readonly number[], tokens: readonly string[]): string {
    let key = wildcards.length === 0 ? tokens.join(".") : "";
    for (const wildcard of wildcards) {
      key += this.#wildcard(wildcard, tokens);
    }
    return key;
  }

  /**
   * An index below 1 selects the subject's first token, which existing configurations may rely on.
   */
  #wildcard(wildcard: number, tokens: readonly string[]): string {
    return tokens[this.#wildcardPositions[wildcard - 1] ?? 0] ?? "";
  }
}

/** Makes one step of each run of literal tokens. */
function withJoinedLiterals(steps: readonly MappingFunction[]): readonly MappingFunction[] {
  const joined: MappingFunction[] = [];
  for (const step of steps) {
    const last = joined.at(-1);
    if (step.kind === "literal" && last?.kind === "literal") {
      joined[joined.length - 1] = { kind: "literal", text: `${last.text}.${step.text}` };
    } else {
      joined.push(step);
    }
  }
  return joined;
}

/** Turns a pattern into its identity destination: `foo.*.*` becomes `foo.$1.$2`. */
export function withPlaceholders(pattern: string): string {
  let wildcard = 0;
  return tokensOf(pattern)
    .map((token) => (token === anyToken ? `$${++wildcard}` : token))
    .join(".");
}

/**
 * Turns a destination such as `foo.$2.{{wildcard(1)}}` into its pattern, `foo.*.*`, and its
 * wildcard indexes, [2, 1].
 */
export function withoutPlaceholders(destination: string): {
  readonly subject: string;
  readonly wildcards: readonly number[];
} {
  const wildcards: number[] = [];
  const tokens = tokensOf(destination).map((token) => {
    const step = parseMappingFunction(token);
    if (!step.ok || step.value.kind !== "wildcard") {
      return token;
    }
    wildcards.push(step.value.wildcard);
    return anyToken;
  });
  return { subject: tokens.join("."), wildcards };
}

/** FNV-1a of 32 bits over the key's UTF-8 bytes, modulo the buckets. */
export function partitionOf(key: string, buckets: number): number {
  if (buckets === 0) {
    return 0;
  }
  const bytes = isAscii(key) ? null : utf8Bytes(key);
  const hash = bytes === null ? fnvOfCodeUnits(key) : fnvOfBytes(bytes, 0, bytes.length) >>> 0;
  return hash % (buckets >>> 0);
}

function shapeOf(subject: string): SubjectShape | null {
  const tokens = tokensOf(subject);
  const tail = tokens.indexOf(anyTail);
  if (tokens.includes("") || (tail !== -1 && tail !== tokens.length - 1)) {
    return null;
  }
  return {
    tokens,
    wildcards: wildcardPositionsOf(tokens).length,
    isOpen: tail !== -1,
  };
}

function wildcardPositionsOf(tokens: readonly string[]): readonly number[] {
  return [...tokens.entries()]
    .filter(([, token]) => token === anyToken)
    .map(([position]) => position);
}

function stepsOf(
  destination: SubjectShape,
  source: SubjectShape,
  isReversible: boolean,
): Result<readonly MappingFunction[], string> {
  const steps: MappingFunction[] = [];
  const isLiteralSource = source.wildcards === 0 && !source.isOpen;
  for (const token of destination.tokens) {
    const parsed = parseMappingFunction(token);
    if (!parsed.ok) {
      return parsed;
    }
    const step = parsed.value;
    if (isLiteralSource) {
      if (step.kind !== "literal" && step.kind !== "random" && step.kind !== "partition") {
        return refusal(mappingRefusal.outOfRange, token);
      }
      // The source has no wildcards, so the partition key is the whole subject.
      steps.push(step.kind === "partition" ? { ...step, wildcards: [] } : step);
      continue;
    }
    if (isReversible && step.kind !== "literal" && step.kind !== "wildcard") {
      return refusal(mappingRefusal.onlyWildcard, token);
    }
    const beyond = wildcardsOf(step).find((wildcard) => wildcard > source.wildcards);
    if (beyond !== undefined) {
      return refusal(mappingRefusal.outOfRange, `${token}: [${beyond}]`);
    }
    steps.push(step);
  }
  return accepted(steps);
}

function wildcardsOf(step: MappingFunction): readonly number[] {
  switch (step.kind) {
    case "literal":
    case "random":
      return [];
    case "partition":
      return step.wildcards;
    case "wildcard":
    case "cut":
    case "split":
      return [step.wildcard];
    default:
      return unreachable(step);
  }
}

function wildcardsUsed(steps: readonly MappingFunction[]): number {
  return steps.reduce((sum, step) => sum + wildcardsOf(step).length, 0);
}

/** Account mappings reject some destinations that other transforms accept. */
function mappingDestinationError(destination: string): string | null {
  const tokens = tokensOf(destination);
  for (const [position, token] of tokens.entries()) {
    const isBehindTail = position > 0 && tokens[position - 1] === anyTail;
    if (token === "") {
      return mappingRefusal.invalidTransform;
    }
    if (isBehindTail) {
      return `${mappingRefusal.invalidTransform} in ${token}`;
    }
    if (!looksLikeFunction(token) && space.test(token)) {
      return mappingRefusal.invalidTransform;
    }
  }
  return null;
}

/**
 * `size` is in bytes. The token is returned unchanged unless the size is positive and less than its
 * length.
 */
function cut(token: string, name: CutName, size: number): string {
  const bytes = utf8Bytes(token);
  if (size <= 0 || size >= bytes.length) {
    return token;
  }
  const part = (from: number, to: number): string => textAt(bytes, from, to - from);
  switch (name) {
    case "left":
      return part(0, size);
    case "right":
      return part(bytes.length - size, bytes.length);
    case "splitFromLeft":
      return `${part(0, size)}.${part(size, bytes.length)}`;
    case "splitFromRight":
      return `${part(0, bytes.length - size)}.${part(bytes.length - size, bytes.length)}`;
    case "sliceFromLeft":
      return slices(size, size, bytes.length, part);
    case "sliceFromRight":
      return slices(bytes.length % size || size, size, bytes.length, part);
    default:
      return unreachable(name);
  }
}

function slices(
  first: number,
  size: number,
  length: number,
  part: (from: number, to: number) => string,
): string {
  const parts = [part(0, first)];
  for (let from = first; from < length; from += size) {
    parts.push(part(from, Math.min(from + size, length)));
  }
  return parts.join(".");
}

function split(token: string, delimiter: string): string {
  const parts = delimiter === "" ? [...token] : token.split(delimiter);
  return parts.filter((part) => part !== "").join(".");
}

/** The default random source: uniform and deterministic, but not cryptographically secure. */
function xorshift(): RandomNumbers {
  let state = 0x9e3779b9;
  return {
    below(bound: number): number {
      state ^= state << 13;
      state ^= state >>> 17;
      state ^= state << 5;
      return (state >>> 0) % bound;
    },
  };
}
