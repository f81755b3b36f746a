// Lists the messages of a filter that matches a small part of a stream. It finds the subjects in the subject tree and follows their
// back links, so it reads no record of another subject.

import type { Gradual } from "../../../base/gradual.ts";
import { TextBytes } from "../../../base/text-bytes.ts";
import { WalkPosition } from "../../../subjects/subject-walk.ts";
import type { SubjectFilter } from "../subject-filter.ts";
import { hopCost } from "./match-positions.ts";
import type { BoundsVisit, MessageIndex } from "./message-index.ts";
import type { MessageSource } from "./message-source.ts";
import { linkCost, maxStepCost, maxStepNodes, nodeCost } from "./search-costs.ts";
import { followChain } from "./subject-chains.ts";

/** The most matches that are listed for a purge. With more, the purge scans the stream. */
const maxSparseMatches = 16_384;

/**
 * Returns the ascending sequences of the matches up to `upTo`, which must be stored already. Some may have been removed meanwhile.
 * Returns null if a scan would be cheaper, or if a chain of links is broken.
 */
export function* sparseMatches(
  source: MessageSource,
  filter: SubjectFilter,
  upTo: number,
  isCold: (sequence: number) => boolean,
): Gradual<Float64Array | null> {
  const { index } = source;
  const subjects = yield* sparseSubjects(index, filter, upTo);
  if (subjects === null) {
    return null;
  }
  const found: number[] = [];
  let cost = 0;
  let visited = 0;
  const add = (sequence: number): void => {
    cost += linkCost;
    visited++;
    if (sequence <= upTo) {
      found.push(sequence);
    }
  };
  const subject = new TextBytes();
  for (const text of subjects) {
    if (cost >= maxStepCost) {
      cost = 0;
      yield;
    }
    const bounds = index.boundsOf(subject.set(text));
    if (bounds === null) {
      continue;
    }
    const { first, last, messages } = bounds;
    visited = 0;
    if (index.hasExactLast(subject)) {
      yield* followChain(source, subject, last, first, messages, add, isCold);
    }
    // The count also reveals a chain that bypasses a message which was lost and later restored.
    if (visited !== messages) {
      return null;
    }
  }
  return Float64Array.from(found).sort();
}

/** Returns null if the subjects have too many messages, or if the walk takes as long as a scan. */
function* sparseSubjects(
  index: MessageIndex,
  filter: SubjectFilter,
  upTo: number,
): Gradual<string[] | null> {
  const scanCost = index.countBetween(1, upTo);
  const span = upTo - index.state.firstSequence;
  let messagesLeft = Math.min(maxSparseMatches, scanCost / hopCost, span / linkCost);
  const subjects: string[] = [];
  const visit: BoundsVisit = (messages, first, _last, subject) => {
    if (first <= upTo) {
      subjects.push(subject.text);
      messagesLeft -= messages;
    }
    return messagesLeft >= 0;
  };
  const position = new WalkPosition();
  // The tree has at most two nodes for each subject.
  const maxNodes = Math.min(2 * maxSparseMatches, scanCost / nodeCost);
  for (let nodes = 0; nodes < maxNodes; nodes += maxStepNodes) {
    index.eachBounds(filter, position.allow(maxStepNodes), visit);
    if (messagesLeft < 0) {
      return null;
    }
    if (position.isComplete) {
      return subjects;
    }
    yield;
  }
  return null;
}
