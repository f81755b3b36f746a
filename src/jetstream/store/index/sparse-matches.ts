// Lists the messages of a filter that matches a small part of a stream. It finds the subjects in
// the subject tree and follows their back links, so it reads no record of another subject.

import type { Gradual } from "../../../base/gradual.ts";
import { SequenceSet } from "../../../base/sequence-set.ts";
import { TextBytes } from "../../../base/text-bytes.ts";
import { WalkPosition } from "../../../subjects/subject-walk.ts";
import type { SubjectFilter } from "../subject-filter.ts";
import { hopCost } from "./match-positions.ts";
import type { BoundsVisit, MessageIndex } from "./message-index.ts";
import type { MessageSource } from "./message-source.ts";
import { linkCost, maxStepCost, maxStepNodes, nodeCost } from "./search-costs.ts";
import { followChain } from "./subject-chains.ts";

/** The most matches that are listed. With more, a purge or reader scans the stream. */
const maxSparseMatches = 262_144;
/**
 * Each back link may wait for the disk. Beyond this many, a link must spare the scan of
 * `messagesPerColdLink` messages.
 */
const baseLinks = 16_384;
const messagesPerColdLink = 1024;
/**
 * The walk may visit this many nodes, and two more for each matching subject, which is the most
 * that a subject adds to the tree.
 */
const baseNodes = 32_768;

/**
 * Returns the ascending sequences of the matches from `from` to `upTo`, which must be stored
 * already. Some may have been removed meanwhile. Returns null if a scan would be cheaper, or if a
 * chain of links is broken.
 */
export function* sparseMatches(
  source: MessageSource,
  filter: SubjectFilter,
  from: number,
  upTo: number,
  isCold: (sequence: number) => boolean,
): Gradual<Float64Array | null> {
  const { index } = source;
  const found = new SequenceSet();
  const subjects = yield* sparseSubjects(index, filter, from, upTo, found);
  if (subjects === null) {
    return null;
  }
  let cost = 0;
  let visited = 0;
  const add = (sequence: number): void => {
    cost += linkCost;
    visited++;
    if (sequence >= from && sequence <= upTo) {
      found.add(sequence);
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
  return yield* listOf(found);
}

function* listOf(set: SequenceSet): Gradual<Float64Array> {
  const list = new Float64Array(set.size);
  let sequence = 0;
  for (let at = 0; at < list.length; at++) {
    sequence = set.nextPresent(sequence + 1);
    list[at] = sequence;
    if ((at + 1) % maxStepCost === 0) {
      yield;
    }
  }
  return list;
}

/**
 * Returns the subjects whose links must be followed. The tree itself locates a subject's only
 * message, which is added to `found`. Returns null if the subjects have too many messages, or if
 * the walk takes too long.
 */
function* sparseSubjects(
  index: MessageIndex,
  filter: SubjectFilter,
  from: number,
  upTo: number,
  found: SequenceSet,
): Gradual<string[] | null> {
  const scanCost = index.countBetween(from, upTo);
  const span = upTo - Math.max(from, index.state.firstSequence);
  let messagesLeft = Math.min(maxSparseMatches, scanCost / hopCost, span / linkCost);
  let linksLeft = Math.max(baseLinks, scanCost / messagesPerColdLink);
  let maxNodes = baseNodes;
  const subjects: string[] = [];
  const visit: BoundsVisit = (messages, first, last, subject) => {
    if (first > upTo || last < from) {
      return true;
    }
    if (first === last) {
      found.add(first);
    } else {
      subjects.push(subject.text);
      linksLeft -= messages;
    }
    messagesLeft -= messages;
    maxNodes += 2;
    return messagesLeft >= 0 && linksLeft >= 0;
  };
  const position = new WalkPosition();
  for (let nodes = 0; nodes < Math.min(maxNodes, scanCost / nodeCost); nodes += maxStepNodes) {
    index.eachBounds(filter, position.allow(maxStepNodes), visit);
    if (messagesLeft < 0 || linksLeft < 0) {
      return null;
    }
    if (position.isComplete) {
      return subjects;
    }
    yield;
  }
  return null;
}
