// Finds the last message of each subject for a `multi_last` direct get, in steps.

import type { Gradual } from "../../../base/gradual.ts";
import { WalkPosition } from "../../../subjects/subject-walk.ts";
import type { MessageStore, SubjectTotals } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import { maxStepNodes } from "../../store/search-costs.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { locateNext } from "./located-get.ts";

/** The most messages that a `multi_last` request may match. */
const maxLastMessages = 1024;
/** Each of these messages may be a short search away from the previous one. */
const maxFoundAtOnce = 32;

export interface LastMessages {
  /** In ascending order. */
  readonly sequences: readonly number[];
  /** The highest sequence that was considered. */
  readonly upTo: number;
}

/**
 * Returns null if there are too many. Without a `ceiling`, the result describes the stream at the last step, so that a subject
 * whose message is replaced meanwhile is not missed. Throws UnreadableError.
 */
export function* findLastMessages(
  store: MessageStore,
  patterns: readonly string[],
  ceiling: number | null,
): Gradual<LastMessages | null> {
  const walkedUpTo = store.state.lastSequence;
  const subjects = yield* matchingSubjects(store, patterns, ceiling);
  if (ceiling === null || ceiling > walkedUpTo) {
    yield* addLaterSubjects(store, new SubjectFilter(patterns), walkedUpTo + 1, subjects);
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

function* matchingSubjects(
  store: MessageStore,
  patterns: readonly string[],
  ceiling: number | null,
): Gradual<Set<string>> {
  const subjects = new Set<string>();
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
  return subjects;
}

/** Adds the subjects of the messages that were stored during the walk, which may have passed them. */
function* addLaterSubjects(
  store: MessageStore,
  filter: SubjectFilter,
  from: number,
  subjects: Set<string>,
): Gradual<void> {
  const view = new MessageView();
  for (let [next, left] = [from, maxFoundAtOnce]; subjects.size <= maxLastMessages * 2; ) {
    if (!store.describe(yield* locateNext(store, filter, next), view)) {
      return;
    }
    subjects.add(view.subject);
    next = view.sequence + 1;
    if (--left === 0) {
      const { lastSequence } = store.state;
      yield;
      // New messages extend the step, so that the rest shrinks at any publish rate.
      left = maxFoundAtOnce + store.index.countBetween(lastSequence + 1, store.state.lastSequence);
    }
  }
}
