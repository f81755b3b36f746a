// Derives the position of an edited source from the positions that the stream remembers. Subjects
// that were copied keep their position, and other subjects are read from the configured start.

import { microsPerMilli } from "../../../base/time-units.ts";
import { collide, isSubset } from "../../../subjects/overlap.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import type { StreamSourceConfig } from "../config/stream-config.ts";
import type { Agreement, Candidate } from "./history-search.ts";
import { type Likeness, OriginHistory } from "./origin-history.ts";
import { filtersInName, originInName } from "./source-header.ts";
import { maxCandidates, type Position } from "./source-positions.ts";

const timeMark = "@";

/** The configured start in its stored form, which is "" if there is none. */
export function startOf({ optStartSequence, optStartTimeNanos }: StreamSourceConfig): string {
  if (optStartSequence > 0n) {
    return String(optStartSequence);
  }
  return optStartTimeNanos === null ? "" : `${timeMark}${optStartTimeNanos}`;
}

/**
 * Whether this start was newly given, so that it wins over the position. Applications compute start
 * times whenever they declare a stream, so another time does not move a running source.
 */
export function overrides(start: string, position: Position): boolean {
  if (start === "" || start === position.start) {
    return false;
  }
  const isOtherTime = start.startsWith(timeMark) && position.start?.startsWith(timeMark);
  return position.isRemoved || (position.start !== null && !isOtherTime);
}

/** The positions of removed sources that may apply to this one, the most recent last. */
export function inheritable(
  indexName: string,
  start: string,
  positions: ReadonlyMap<string, Position>,
): readonly (readonly [string, Position])[] {
  const filters = filtersInName(indexName);
  const found: (readonly [string, Position])[] = [];
  positions.forEach((position, name) => {
    if (
      position.isRemoved &&
      position.sequence > 0 &&
      !overrides(start, position) &&
      filtersInName(name).some((theirs) => filters.some((ours) => collide(ours, theirs)))
    ) {
      found.push([name, position]);
    }
  });
  const isSameName = (name: string): boolean => originInName(name) === originInName(indexName);
  // Under another name, only a history can show that the origin is the same.
  const related = found.filter(([name, { history }]) => isSameName(name) || history.lastMicros > 0);
  return related.slice(-maxCandidates);
}

/** `name` is the index name under which the position is stored. */
export function candidateOf(indexName: string, name: string, position: Position): Candidate {
  const { sequence, identity, history, seenMillis } = position;
  // Backups of earlier releases have only the time of the last contact, and rely on it.
  const seenMicros = history.lastMicros === 0 ? seenMillis * microsPerMilli : 0;
  const byContact = (timeMicros: number): Likeness =>
    timeMicros < seenMicros ? "same" : "unknown";
  return {
    sequence,
    identity,
    history,
    isSameName: originInName(name) === originInName(indexName),
    filter: new SubjectFilter(filtersInName(name)),
    compare: (at, micros) => (seenMicros > 0 ? byContact(micros) : history.compare(at, micros)),
  };
}

/** Starts after the best agreement that covers all subjects. The others exempt their subjects. */
export function inherit(
  indexName: string,
  agreements: readonly Agreement[],
): Pick<Position, "sequence" | "history" | "copied"> {
  const filters = filtersInName(indexName);
  const ranges = agreements
    .filter(({ common, candidate }) => common > 0 || candidate.isSameName)
    .map(({ candidate, settled, history }) => ({
      filter: candidate.filter,
      history,
      upTo: Math.min(candidate.sequence, settled),
    }))
    .toSorted((one, other) => one.upTo - other.upTo);
  const whole = ranges.findLast(({ filter }) =>
    filters.every((ours) => filter.patterns.some((theirs) => isSubset(ours, theirs))),
  );
  const sequence = whole?.upTo ?? 0;
  return {
    sequence,
    history: whole?.history ?? new OriginHistory(),
    copied: ranges.filter(({ upTo }) => upTo > sequence),
  };
}
