// Uses the subject tree to find out how far a search can skip, in steps. Messages may be stored and
// removed between the steps.

import type { Gradual } from "../../../base/gradual.ts";
import { TextBytes } from "../../../base/text-bytes.ts";
import { WalkPosition } from "../../../subjects/subject-walk.ts";
import type { SubjectFilter } from "../subject-filter.ts";
import type { BoundsVisit, MessageIndex } from "./message-index.ts";
import { linkCost, maxStepCost, nodeCost } from "./search-costs.ts";
import { type ChainSource, firstLinked, followChain } from "./subject-chains.ts";

/**
 * The first step is short, because the scan that runs alongside often finds a match soon. Each
 * further one is twice as long.
 */
export const firstStepCost = 256;
/** The first step of a walk covers a prefix with a few hundred subjects. */
const firstStepNodes = 256;
/**
 * Limits on the subjects, and on their messages, whose back links are followed to find the next
 * match.
 */
const maxLinkedSubjects = 64;
const maxLinkedMessages = 512;

type BoundsSource = ChainSource & { readonly index: MessageIndex };

/**
 * Returns a lower bound for the first match at or after `from`. It is beyond the end of the store
 * if there is none.
 */
export function* lowerBound(
  source: BoundsSource,
  filter: SubjectFilter,
  from: number,
  isCold?: (sequence: number) => boolean,
): Gradual<number> {
  const { index } = source;
  // A message that is stored during the walk may have a subject that the walk has passed.
  let lowest = index.state.lastSequence + 1;
  const divided: string[] = [];
  let linked = 0;
  const visit: BoundsVisit = (messages, first, last, subject) => {
    if (first >= from) {
      lowest = Math.min(lowest, first);
    } else if (last >= from) {
      linked += messages;
      const isFew = divided.push(subject.text) <= maxLinkedSubjects && linked <= maxLinkedMessages;
      lowest = isFew ? lowest : from;
    }
    return lowest > from;
  };
  yield* walk(index, filter, visit, () => lowest > from);
  let cost = 0;
  for (const text of lowest > from ? divided : []) {
    if (cost >= maxStepCost) {
      cost = 0;
      yield;
    }
    const subject = new TextBytes().set(text);
    const [last, messages] = [index.lastOf(text), index.messagesOf(subject)];
    const steps = Math.min(messages, maxLinkedMessages) + 1;
    const near = last < from ? lowest : firstLinked(source, subject, last, from, steps, isCold);
    const next = near < 0 ? yield* firstAfterLoads(source, subject, last, from, isCold) : near;
    lowest = Math.min(lowest, Math.max(next, from));
    cost += steps * linkCost;
  }
  return lowest;
}

/**
 * Like `lowerBound`, from one short walk that reads no record. Returns `from` if that is not
 * enough.
 */
export function quickLowerBound(index: MessageIndex, filter: SubjectFilter, from: number): number {
  const bound = filter.isAll ? from : index.lowerBound(filter, from, firstStepNodes);
  return Math.max(from, Math.min(bound, index.state.lastSequence + 1));
}

/** Like `firstLinked`, but pauses at cold records. */
function* firstAfterLoads(
  source: BoundsSource,
  subject: TextBytes,
  last: number,
  from: number,
  isCold?: (sequence: number) => boolean,
): Gradual<number> {
  let first = last;
  const visit = (sequence: number): void => {
    first = sequence;
  };
  const messages = source.index.messagesOf(subject);
  return (yield* followChain(source, subject, last, from, messages, visit, isCold)) ? first : 0;
}

/** Returns an upper bound for the last match at or before `upTo`, or 0 if there is none. */
export function* upperBound(
  index: MessageIndex,
  filter: SubjectFilter,
  upTo: number,
): Gradual<number> {
  let highest = 0;
  const visit: BoundsVisit = (_messages, first, last) => {
    highest = first <= upTo ? Math.max(highest, Math.min(last, upTo)) : highest;
    return highest < upTo;
  };
  yield* walk(index, filter, visit, () => highest < upTo);
  return highest;
}

function* walk(
  index: MessageIndex,
  filter: SubjectFilter,
  visit: BoundsVisit,
  isUseful: () => boolean,
): Gradual<void> {
  const position = new WalkPosition();
  for (let cost = firstStepCost; ; cost = Math.min(cost * 2, maxStepCost)) {
    index.eachBounds(filter, position.allow(Math.max(firstStepNodes, cost / nodeCost)), visit);
    if (position.isComplete || !isUseful()) {
      return;
    }
    yield;
  }
}
