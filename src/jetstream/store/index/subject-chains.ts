// Follows the back links in stored records, each of which points to the previous message with the
// same subject. In a file, removed messages still link the chain while their records exist. If the
// chain is broken, the caller has to scan.

import type { Gradual } from "../../../base/gradual.ts";
import type { TextBytes } from "../../../base/text-bytes.ts";
import { linkCost, maxStepCost } from "./search-costs.ts";

/**
 * The extra links that may be followed for removed messages, besides one for each present message.
 */
const maxRemovedLinks = 64;

/** The result of `backLink` if the record is missing or has another subject. */
export const noRecord: number = -2;

export interface ChainSource {
  /**
   * Returns the previous sequence on the record's subject: 0 if there is none, `unknownNeighbour`
   * or `noRecord`.
   */
  backLink(subject: TextBytes, sequence: number): number;
  isPresent(sequence: number): boolean;
}

/**
 * Returns the message that is `count` messages before `last` on the subject, or 0 if the chain is
 * broken.
 */
export function messageBefore(
  source: ChainSource,
  subject: TextBytes,
  last: number,
  count: number,
): number {
  let sequence = last;
  for (let left = count; left > 0; left -= source.isPresent(sequence) ? 1 : 0) {
    sequence = source.backLink(subject, sequence);
    if (sequence <= 0) {
      return 0;
    }
  }
  return source.backLink(subject, sequence) === noRecord ? 0 : sequence;
}

/**
 * Returns the subject's first message at or after `from`, or 0 if the chain from `last` is broken
 * or longer than `maxSteps`, or -1 at a cold record.
 */
export function firstLinked(
  source: ChainSource,
  subject: TextBytes,
  last: number,
  from: number,
  maxSteps: number,
  isCold?: (sequence: number) => boolean,
): number {
  let first = last;
  for (let sequence = last, left = maxSteps; sequence >= from; left--) {
    if (isCold?.(sequence) === true) {
      return -1;
    }
    const previous = left > 0 ? source.backLink(subject, sequence) : noRecord;
    if (previous < 0) {
      return 0;
    }
    first = source.isPresent(sequence) ? sequence : first;
    sequence = previous;
  }
  return first;
}

/**
 * Visits a subject's messages from `last` down to `from`; `messages` is their number in the store.
 * Returns false if the chain is broken or too long, and the visited messages are then incomplete.
 * It pauses for as long as `isCold` is true of the next record.
 */
export function* followChain(
  source: ChainSource,
  subject: TextBytes,
  last: number,
  from: number,
  messages: number,
  visit: (sequence: number) => void,
  isCold?: (sequence: number) => boolean,
): Gradual<boolean> {
  let cost = 0;
  for (let sequence = last, left = messages * 2 + maxRemovedLinks; sequence >= from; left--) {
    while (cost >= maxStepCost || isCold?.(sequence) === true) {
      const wasPresent = source.isPresent(sequence);
      cost = 0;
      yield;
      // A memory store takes a removed message out of its chain.
      if (wasPresent && !source.isPresent(sequence)) {
        return false;
      }
    }
    const previous = left > 0 ? source.backLink(subject, sequence) : noRecord;
    if (previous < 0) {
      return false;
    }
    if (source.isPresent(sequence)) {
      visit(sequence);
    }
    sequence = previous;
    cost += linkCost;
  }
  return true;
}
