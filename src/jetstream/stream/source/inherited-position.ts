// Derives the position of a new or edited source from the positions that the stream remembers. It
// skips the messages that were copied to the same destination, and reads all others from the
// configured start. A stream of jobs skips the copied messages regardless of their destination.

import { microsPerMilli } from "../../../base/time-units.ts";
import type { SubjectFilter } from "../../store/subject-filter.ts";
import type { Agreement, Candidate, SeenMessage } from "./history-search.ts";
import { type Likeness, OriginHistory } from "./origin-history.ts";
import { originInName, selectionInName } from "./source-header.ts";
import { SourceSelection } from "./source-selection.ts";
import { isForward, nextOf, sequenceIn } from "./source-start.ts";
import {
  type CopiedRange,
  copyStartOf,
  isAfterStart,
  maxCandidates,
  type Position,
} from "./stored-position.ts";

/** A source as it is configured. */
export interface WantedSource {
  readonly indexName: string;
  readonly selection: SourceSelection;
  /** See `startOf`. */
  readonly start: string;
  /** The stream has `limits` retention, so no worker has emptied it. */
  readonly keepsMessages?: boolean;
  /** A message that was copied counts as copied even if it now has another destination. */
  readonly ignoresDestinations?: boolean;
  /** The exception to `ignoresDestinations`: subjects that become one job per destination. */
  readonly shared?: SubjectFilter | null;
}

/**
 * How a source finds its position. "continue" uses its own, if it has one. "derive" compares the
 * origin with the remembered positions. "restart" ignores them, and begins at the configured start.
 */
export type Beginning = "continue" | "derive" | "restart";

export interface SourceCandidate extends Candidate {
  readonly isOwn: boolean;
  readonly position: Position;
  readonly range: CopiedRange;
}

/** `removed` has the positions of removed sources. `isEmpty` refers to the sourcing stream. */
export function beginningOf(
  wanted: WantedSource,
  own: Position | undefined,
  removed: ReadonlyMap<string, Position>,
  isEmpty: boolean,
): Beginning {
  const { start, selection } = wanted;
  const isSequence = sequenceIn(start) > 0;
  const isSameSelection = own?.selection?.equals(selection) ?? true;
  if (own !== undefined && !own.isRemoved) {
    const isNew = own.starts.length > 0 && !own.starts.includes(start);
    if (isNew && isSequence && sequenceIn(start) < nextOf(own)) {
      return "restart";
    }
    return isSameSelection ? "continue" : "derive";
  }
  const candidates = inheritable(wanted, removed);
  const others = candidates.filter(({ isOwn }) => !isOwn);
  const related = relatedPositions(wanted, candidates, isEmpty);
  const isNew = start !== "" && ![own, ...related].some((one) => one?.starts.includes(start));
  if (own === undefined) {
    return others.length === 0 ? "continue" : derivedUnless(isNew && isSequence);
  }
  const beginning = beginningAfterRemoval(start, own, isNew, isEmpty);
  return beginning === "continue" && (others.length > 0 || !isSameSelection) ? "derive" : beginning;
}

/**
 * The positions whose starts the source has had before. One under another name may be that of a
 * renamed domain, or precede a promoted mirror. It does not count if the source's origin is already
 * known as a different stream, or if the user has emptied the stream for a refill. A stream of jobs
 * is often empty, so there the user must also have removed the source first.
 */
function relatedPositions(
  { keepsMessages }: WantedSource,
  candidates: readonly SourceCandidate[],
  isEmpty: boolean,
): readonly Position[] {
  const known = new Set(candidates.filter((one) => one.isSameName).map((one) => one.identity));
  const mayBeRenamed = ({ identity, isWithdrawn }: Position): boolean =>
    (known.size === 0 || (identity !== "" && known.has(identity))) &&
    !(isEmpty && (isWithdrawn || keepsMessages));
  return candidates
    .filter(({ isSameName, position }) => isSameName || mayBeRenamed(position))
    .map(({ position }) => position);
}

/** For a source that is added again. `isNew` means that no related position has had this start. */
function beginningAfterRemoval(
  start: string,
  own: Position,
  isNew: boolean,
  isEmpty: boolean,
): Beginning {
  // nats-server remembers a removed source only by its stored messages. So users empty the stream
  // in order to refill it, or to skip messages.
  const isForgotten = own.isWithdrawn && isEmpty;
  if (isForward(start, own)) {
    return derivedUnless(isForgotten);
  }
  if ((sequenceIn(start) > 0 && (isNew || isForgotten)) || (isNew && own.isWithdrawn)) {
    return "restart";
  }
  return own.starts.every((one) => one === start) ? "continue" : "derive";
}

function derivedUnless(restarts: boolean): Beginning {
  return restarts ? "restart" : "derive";
}

/** The positions of removed sources that may apply to this one, the most recent last. */
export function inheritable(
  wanted: WantedSource,
  positions: ReadonlyMap<string, Position>,
): readonly SourceCandidate[] {
  const found: SourceCandidate[] = [];
  positions.forEach((position, name) => {
    const selection =
      position.isRemoved && position.sequence > 0
        ? (position.selection ?? selectionInName(name))
        : null;
    if (selection?.sharesSubjectsWith(wanted.selection)) {
      found.push(candidateOf(wanted, name, position, selection));
    }
  });
  // Under another name, only a history can show that the origin is the same.
  const related = found.filter(({ isSameName, history }) => isSameName || history.lastMicros > 0);
  return related.slice(-maxCandidates);
}

/** `name` is the index name under which the position is stored. */
export function candidateOf(
  wanted: WantedSource,
  name: string,
  position: Position,
  copied: SourceSelection,
): SourceCandidate {
  // A position that is known only from a header does not say which subjects it shared.
  const ignoresDestinations = wanted.ignoresDestinations && position.selection !== null;
  // Each range is stored with its patterns, so it keeps only those that concern its own subjects.
  const shared = ignoresDestinations
    ? copied.overlapWith([wanted.shared, wanted.selection.overlapWith([position.shared])])
    : null;
  const selection =
    ignoresDestinations && shared === null
      ? new SourceSelection(copied.filter.patterns, wanted.selection.transforms)
      : copied;
  const { sequence, identity, history, seenMillis } = position;
  // Backups of earlier releases have only the time of the last contact, and rely on it.
  const seenMicros = history.lastMicros === 0 ? seenMillis * microsPerMilli : 0;
  const byContact = (timeMicros: number): Likeness =>
    timeMicros < seenMicros ? "same" : "unknown";
  const range = { selection, ...copyStartOf(position), upTo: sequence, shared };
  return {
    sequence,
    identity,
    history,
    position,
    range,
    isOwn: name === wanted.indexName,
    isSameName: originInName(name) === originInName(wanted.indexName),
    filter: selection.filter,
    compare: (at, micros) => (seenMicros > 0 ? byContact(micros) : history.compare(at, micros)),
    covers: (message) =>
      isAfterStart(range, message) && isSelectedAlike(range, wanted.selection, message),
  };
}

/** Whether the range has the message's subject, with the wanted destination if that matters. */
export function isSelectedAlike(
  { selection: copied, shared }: CopiedRange,
  wanted: SourceSelection,
  { subject }: Pick<SeenMessage, "subject">,
): boolean {
  return (
    copied.filter.matches(subject) &&
    (copied === wanted ||
      shared?.matches(subject) === false ||
      copied.destinationOf(subject) === wanted.destinationOf(subject))
  );
}

export function isOfSameOrigin({ common, candidate }: Agreement): boolean {
  return common > 0 || candidate.isSameName;
}

export interface Inheritance
  extends Pick<Position, "sequence" | "history" | "copied" | "from" | "fromMicros"> {
  /** The position that the source continues, if any. */
  readonly continued: Position | undefined;
}

/**
 * Continues the best agreement that covers all subjects and satisfies `mayContinue`. The others
 * exempt the messages that they cover.
 */
export function inherit(
  selection: SourceSelection,
  agreements: readonly Agreement<SourceCandidate>[],
  mayContinue: (candidate: SourceCandidate) => boolean,
): Inheritance {
  const ranked = agreements
    .filter(isOfSameOrigin)
    .map(({ candidate, settled, history }) => ({
      candidate,
      history,
      range: { ...candidate.range, upTo: Math.min(candidate.sequence, settled) },
    }))
    .filter(({ range }) => range.upTo > 0)
    .toSorted((one, other) => one.range.upTo - other.range.upTo);
  const whole = ranked.findLast(
    ({ candidate, range }) => range.selection.includes(selection) && mayContinue(candidate),
  );
  const sequence = whole?.range.upTo ?? 0;
  return {
    sequence,
    from: whole?.range.from ?? 0,
    fromMicros: whole?.range.fromMicros ?? 0,
    history: whole?.history ?? new OriginHistory(),
    copied: ranked.map(({ range }) => range).filter(({ upTo }) => upTo > sequence),
    continued: whole?.candidate.position,
  };
}
