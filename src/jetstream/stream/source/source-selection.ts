// Describes which subjects of its origin a source copies, and under which subjects it stores them.

import { bytesAsLatin1, textOfLatin1 } from "../../../base/latin1-text.ts";
import { omitEmpty } from "../../../formats/go-json.ts";
import type { Fields } from "../../../formats/json-fields.ts";
import { ListIndex } from "../../../subjects/list-index.ts";
import { collide } from "../../../subjects/overlap.ts";
import { coveringIn, listsOverlap } from "../../../subjects/pattern-lists.ts";
import { anyTail } from "../../../subjects/tokens.ts";
import { SubjectTransform } from "../../../subjects/transform.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import type { StreamSourceConfig } from "../config/stream-config.ts";
import { fieldsOf } from "./origin-record.ts";

export type Transforms = StreamSourceConfig["subjectTransforms"];

const bySource: ListIndex<Transforms[number]> = new ListIndex(({ src }) => src);

export class SourceSelection {
  readonly filter: SubjectFilter;
  /** The first one that matches a subject applies. Each has a destination. */
  readonly transforms: Transforms;
  /** Null until it is needed, because followers only pass a selection on. */
  #parsed: readonly SubjectTransform[] | null = null;

  /** No filters select all subjects. */
  constructor(filters: readonly string[], transforms: Transforms) {
    this.filter = new SubjectFilter(filters.length === 0 ? [anyTail] : filters);
    this.transforms = transforms
      .filter(({ dest }) => dest !== "")
      .map(({ src, dest }) => ({ src: src || anyTail, dest }));
  }

  /** The filters of a source with a `consumer` are those of that consumer instead. */
  static of({ filterSubject, subjectTransforms }: StreamSourceConfig): SourceSelection {
    const filters =
      filterSubject === "" ? subjectTransforms.map(({ src }) => src || anyTail) : [filterSubject];
    return new SourceSelection(filters, subjectTransforms);
  }

  /** Reads the result of `json`. */
  static in(fields: Fields): SourceSelection {
    const transforms = fields
      .array("transforms")
      .map(fieldsOf)
      .map((one) => ({
        src: one.string("src", ""),
        dest: one.string("dest", ""),
      }));
    return new SourceSelection(textOfLatin1(fields.string("filters", "")).split(" "), transforms);
  }

  get json(): object {
    return {
      filters: bytesAsLatin1(this.filter.patterns.join(" ")),
      transforms: omitEmpty(this.transforms),
    };
  }

  destinationOf(subject: string): string {
    this.#parsed ??= this.transforms.flatMap(({ src, dest }) => {
      const parsed = SubjectTransform.parse(src, dest);
      return parsed.ok ? [parsed.value] : [];
    });
    for (const transform of this.#parsed) {
      const destination = transform.apply(subject);
      if (destination !== null) {
        return destination;
      }
    }
    return subject;
  }

  sharesSubjectsWith(other: SourceSelection): boolean {
    return listsOverlap(this.filter.patterns, other.filter.patterns);
  }

  /** Whether both may store under one subject. Each mapping function counts as one token. */
  sharesDestinationsWith(other: SourceSelection): boolean {
    return listsOverlap(this.#destinations, other.#destinations);
  }

  get #destinations(): readonly string[] {
    return this.filter.patterns.map((pattern) => {
      const [transform] = overlapping(this.transforms, pattern);
      return transform?.dest.replace(/\{\{[^{}]*\}\}|\$\d+/g, "*") ?? pattern;
    });
  }

  /** The patterns of these filters that overlap this selection, or null if there are none. */
  overlapWith(filters: readonly (SubjectFilter | null | undefined)[]): SubjectFilter | null {
    const patterns = filters
      .flatMap((filter) => filter?.patterns ?? [])
      .filter((theirs) => listsOverlap(this.filter.patterns, [theirs]));
    return patterns.length === 0 ? null : new SubjectFilter([...new Set(patterns)]);
  }

  /** True only if this selection has every subject of the other, with the same destination. */
  includes(other: SourceSelection): boolean {
    const [own, others] = differingParts(this.transforms, other.transforms);
    return other.filter.patterns.every(
      (theirs) =>
        coveringIn(this.filter.patterns, theirs).length > 0 &&
        JSON.stringify(overlapping(own, theirs)) === JSON.stringify(overlapping(others, theirs)),
    );
  }

  equals(other: SourceSelection): boolean {
    return this.includes(other) && other.includes(this);
  }
}

/** Returns the transforms that apply to some subject of this pattern. */
function overlapping(transforms: Transforms, pattern: string): Transforms {
  return bySource.candidates(transforms, pattern).filter(({ src }) => collide(src, pattern));
}

/** Returns both lists without the transforms with which both begin or end. */
function differingParts(first: Transforms, second: Transforms): readonly [Transforms, Transforms] {
  const shorter = Math.min(first.length, second.length);
  const isSame = (index: number): boolean =>
    first.at(index)?.src === second.at(index)?.src &&
    first.at(index)?.dest === second.at(index)?.dest;
  let head = 0;
  while (head < shorter && isSame(head)) {
    head++;
  }
  let tail = 0;
  while (head + tail < shorter && isSame(-1 - tail)) {
    tail++;
  }
  return [first.slice(head, first.length - tail), second.slice(head, second.length - tail)];
}
