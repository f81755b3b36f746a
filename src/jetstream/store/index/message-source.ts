// Defines what searches and counts need from a store: its index, single messages, and the totals of
// its remote objects.

import type { MessageView } from "../message-view.ts";
import type { SubjectFilter } from "../subject-filter.ts";
import type { MessageIndex } from "./message-index.ts";
import type { RecordPass } from "./record-pass.ts";
import type { ChainSource } from "./subject-chains.ts";

export type SubjectMatcher = Pick<SubjectFilter, "matchesAt">;

/**
 * Searches the present messages below `firstLocalSequence`, and skips whole objects by their totals
 * per subject.
 */
export interface RemoteSearch {
  readonly firstLocalSequence: number;
  /** Returns the first object whose last sequence is at least `sequence`. */
  objectFrom(
    sequence: number,
  ): { readonly firstSequence: number; readonly lastSequence: number } | null;
  /**
   * Returns the first match at or after `from`. If there is none before `below` or
   * `firstLocalSequence`, returns the lower of those.
   */
  nextMatch(index: MessageIndex, matcher: SubjectMatcher, from: number, below: number): number;
  /**
   * Returns the last match at or before `upTo`, or 0. Objects that end before `from` are not
   * searched.
   */
  previousMatch(index: MessageIndex, matcher: SubjectMatcher, from: number, upTo: number): number;
  countMatches(index: MessageIndex, matcher: SubjectMatcher, from: number, to: number): number;
}

export interface MessageSource extends ChainSource {
  readonly index: MessageIndex;
  /** Null or absent unless the store has a tier. */
  readonly remote?: RemoteSearch | null;
  /**
   * Fills the view with a present message's metadata. Returns false if it is damaged, which removes
   * it from the index.
   */
  describePresent(sequence: number, into: MessageView): boolean;
  /** For one step of a long scan. Returns null if the message at `from` is remote. */
  beginPass?(from: number, view: MessageView): RecordPass | null;
  /**
   * Returns the subject's first message at or after `from` if links lead to it quickly, 0 if there
   * is none, and otherwise -1.
   */
  nextLinked?(subject: string, from: number): number;
}
