// Selects the subjects that a reader of a stream wants: all of them, or those that match one of its
// patterns.

import { utf8Bytes } from "../../base/text.ts";
import { matches } from "../../subjects/overlap.ts";
import { PatternSteps } from "../../subjects/pattern-steps.ts";
import { hasWildcard } from "../../subjects/subject.ts";

export class SubjectFilter {
  static readonly all: SubjectFilter = new SubjectFilter([]);
  static #latest: SubjectFilter = SubjectFilter.all;
  /** An empty list matches all subjects. */
  readonly patterns: readonly string[];
  readonly isAll: boolean;
  /** The subject, if the filter is a single literal; otherwise null. */
  readonly literal: string | null;
  /**
   * The literal prefix, if the filter matches exactly the subjects that start with it (`a.b.` for
   * `a.b.>`); otherwise null.
   */
  readonly prefix: string | null;
  /**
   * The bytes that every match contains: the literal, the prefix, or else the part after the last
   * wildcard of a single pattern. Comparing them rejects most subjects quickly.
   */
  #fixed: Uint8Array | null = null;
  readonly #suffix: string;
  #steps: PatternSteps | null = null;
  #key: string | null = null;
  #joined: Uint8Array | null = null;

  constructor(patterns: readonly string[]) {
    this.patterns = patterns;
    this.isAll = patterns.length === 0 || patterns.includes(">");
    const [only] = patterns;
    const isPrefix = patterns.length === 1 && only?.endsWith(".>") === true;
    this.prefix = isPrefix && !hasWildcard(only.slice(0, -2)) ? only.slice(0, -1) : null;
    const endsInWildcard = only === undefined || patterns.length > 1 || only.endsWith(">");
    this.#suffix = endsInWildcard ? "" : only.slice(only.lastIndexOf("*") + 1);
    this.literal = only !== undefined && patterns.length === 1 && !hasWildcard(only) ? only : null;
  }

  /**
   * Returns a filter for one pattern. Consecutive calls share it, so that the stages of a get
   * compile their pattern once.
   */
  static of(pattern: string): SubjectFilter {
    if (SubjectFilter.#latest.patterns[0] !== pattern) {
      SubjectFilter.#latest = new SubjectFilter([pattern]);
    }
    return SubjectFilter.#latest;
  }

  /** The compiled patterns. */
  get steps(): PatternSteps {
    this.#steps ??= new PatternSteps(this.patterns);
    return this.#steps;
  }

  /** Is the same for filters with the same patterns. */
  get key(): string {
    this.#key ??= this.isAll ? "" : keyOf(this.patterns);
    return this.#key;
  }

  /**
   * The patterns separated by spaces, as `DeliveryBatch.filter` takes them. Empty if all subjects
   * match.
   */
  get joined(): Uint8Array {
    this.#joined ??= utf8Bytes(this.isAll ? "" : this.patterns.join(" "));
    return this.#joined;
  }

  matches(subject: string): boolean {
    return this.isAll || this.patterns.some((pattern) => matches(pattern, subject));
  }

  /** Like `matches`, for a subject in a byte array. Does not create a string. */
  matchesAt(bytes: Uint8Array, start: number, length: number): boolean {
    if (this.isAll) {
      return true;
    }
    const { literal, prefix } = this;
    this.#fixed ??= utf8Bytes(literal ?? prefix ?? this.#suffix);
    const fixed = this.#fixed;
    if (literal !== null) {
      return length === fixed.length && startsWith(bytes, start, fixed);
    }
    if (prefix !== null) {
      return length > fixed.length && startsWith(bytes, start, fixed);
    }
    if (length < fixed.length || !startsWith(bytes, start + length - fixed.length, fixed)) {
      return false;
    }
    return this.steps.matchesAt(bytes, start, length);
  }
}

function keyOf(patterns: readonly string[]): string {
  return patterns.length === 1 ? (patterns[0] ?? "") : patterns.toSorted().join(" ");
}

function startsWith(bytes: Uint8Array, start: number, part: Uint8Array): boolean {
  let left = part.length;
  while (left > 0 && bytes[start + left - 1] === part[left - 1]) {
    left--;
  }
  return left === 0;
}
