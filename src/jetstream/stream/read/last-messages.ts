// Finds the last message of each subject for a `multi_last` direct get, in steps.

import type { Gradual } from "../../../base/gradual.ts";
import { WalkPosition } from "../../../subjects/subject-walk.ts";
import { maxStepNodes } from "../../store/index/search-costs.ts";
import type { MessageStore, SubjectTotals } from "../../store/message-store.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";

/** The most messages that a `multi_last` request may match. */
const maxLastMessages = 1024;

export interface LastMessages {
  /** In ascending order. */
  readonly sequences: readonly number[];
  /** The highest sequence that was considered. */
  readonly upTo: number;
}

/**
 * Returns null if there are too many. Without a `ceiling`, the result describes the stream at the
 * last step, so that a subject whose message is replaced meanwhile is not missed. Throws
 * UnreadableError.
 */
export function* findLastMessages(
  store: MessageStore,
  patterns: readonly string[],
  ceiling: number | null,
): Gradual<LastMessages | null> {
  const few = ceiling === null ? lastsAtOnce(store, patterns) : null;
  if (few !== null) {
    return few;
  }
  const filter = new SubjectFilter(patterns);
  const subjects = new Set<string>();
  const add = (subject: string, sequence: number): boolean => {
    if (subjects.size <= maxLastMessages * 2 && (ceiling === null || sequence <= ceiling)) {
      subjects.add(subject);
    }
    return subjects.size <= maxLastMessages * 2;
  };
  const walk = walkSubjects(store, patterns, ceiling, subjects);
  if (walk.next().done !== true) {
    // The walk may have passed the subject of a message that is stored meanwhile.
    using _watch = store.search.watch(
      filter,
      (subject, first, _last, delta) => delta > 0 && add(subject, first),
    );
    yield* store.search.walkOrScan(walk, filter, ({ subject, sequence }) => add(subject, sequence));
  }
  if (subjects.size > maxLastMessages * 2) {
    return null;
  }
  const upTo = ceiling ?? store.state.lastSequence;
  const found = new Set<number>();
  for (const subject of subjects) {
    const last = store.subjectTotals(subject)?.last ?? 0;
    if (last > upTo) {
      found.add(yield* store.search.seekPrevious(new SubjectFilter([subject]), upTo));
      yield;
    } else {
      found.add(last);
    }
  }
  found.delete(0);
  const sequences = [...found].sort((one, other) => one - other);
  return found.size > maxLastMessages ? null : { sequences, upTo };
}

/**
 * Returns null unless one step finds all subjects. Nothing can change during that step, so their
 * names are not needed.
 */
function lastsAtOnce(
  { index, state }: MessageStore,
  patterns: readonly string[],
): LastMessages | null {
  const found: number[] = [];
  let nodesLeft = maxStepNodes;
  for (const pattern of patterns) {
    const position = new WalkPosition().allow(nodesLeft);
    index.eachLast(new SubjectFilter([pattern]), position, (last) => found.push(last));
    nodesLeft = position.nodesLeft - 1;
    if (!position.isComplete || nodesLeft <= 0 || found.length > maxLastMessages) {
      return null;
    }
  }
  found.sort((one, other) => one - other);
  // Patterns may overlap.
  const sequences = found.filter((last, at) => last > 0 && last !== found[at + 1]);
  return { sequences, upTo: state.lastSequence };
}

function* walkSubjects(
  store: MessageStore,
  patterns: readonly string[],
  ceiling: number | null,
  subjects: Set<string>,
): Gradual<void> {
  let nodes = 0;
  const visit = (subject: string, totals: SubjectTotals): boolean => {
    if (ceiling === null || totals.last <= ceiling || totals.first <= ceiling) {
      subjects.add(subject);
    }
    return subjects.size <= maxLastMessages * 2;
  };
  for (const pattern of patterns) {
    const filter = new SubjectFilter([pattern]);
    const position = new WalkPosition();
    while (!position.isComplete && subjects.size <= maxLastMessages * 2) {
      if (nodes >= maxStepNodes) {
        nodes = 0;
        yield;
      }
      store.eachSubject(filter, visit, position.allow(maxStepNodes));
      nodes += maxStepNodes - position.nodesLeft + 1;
    }
  }
}
