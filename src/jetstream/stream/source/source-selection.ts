// Describes which subjects of its origin a source copies, and under which subjects it stores them.

import { bytesAsLatin1, textOfLatin1 } from "../../../base/latin1-text.ts";
import { omitEmpty } from "../../../formats/go-json.ts";
import type { Fields } from "../../../formats/json-fields.ts";
import { collide, isSubset } from "../../../subjects/overlap.ts";
import { anyTail } from "../../../subjects/tokens.ts";
import { SubjectTransform } from "../../../subjects/transform.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import type { StreamSourceConfig } from "../config/stream-config.ts";
import { fieldsOf } from "./origin-record.ts";

export type Transforms = StreamSourceConfig["subjectTransforms"];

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
    return this.filter.patterns.some((ours) =>
      other.filter.patterns.some((theirs) => collide(ours, theirs)),
    );
  }

  /** Whether both may store under one subject. Each mapping function counts as one token. */
  sharesDestinationsWith(other: SourceSelection): boolean {
    const theirs = other.#destinations;
    return this.#destinations.some((ours) => theirs.some((one) => collide(ours, one)));
  }

  get #destinations(): readonly string[] {
    return this.filter.patterns.map((pattern) => {
      const transform = this.transforms.find(({ src }) => collide(src, pattern));
      return transform?.dest.replace(/\{\{[^{}]*\}\}|\$\d+/g, "*") ?? pattern;
    });
  }

  /** The patterns of these filters that overlap this selection, or null if there are none. */
  overlapWith(filters: readonly (SubjectFilter | null | undefined)[]): SubjectFilter | null {
    const patterns = filters
      .flatMap((filter) => filter?.patterns ?? [])
      .filter((theirs) => this.filter.patterns.some((ours) => collide(ours, theirs)));
    return patterns.length === 0 ? null : new SubjectFilter([...new Set(patterns)]);
  }

  /** True only if this selection has every subject of the other, with the same destination. */
  includes(other: SourceSelection): boolean {
    return other.filter.patterns.every(
      (theirs) =>
        this.filter.patterns.some((ours) => isSubset(theirs, ours)) &&
        this.#transformsOf(theirs) === other.#transformsOf(theirs),
    );
  }

  equals(other: SourceSelection): boolean {
    return this.includes(other) && other.includes(this);
  }

  /** The transforms that apply to some subject of this pattern, as comparable text. */
  #transformsOf(pattern: string): string {
    return JSON.stringify(this.transforms.filter(({ src }) => collide(src, pattern)));
  }
}
