// Defines the unit in which searches and counts measure their steps: a visit to one small record.

import type { MessageStore, StoreState } from "../message-store.ts";
import type { MessageView } from "../message-view.ts";

/** The work of one step, which takes a few hundred microseconds. */
export const maxStepCost = 2048;
/** The cost of matching one node of the subject tree. */
export const nodeCost = 3;
/** The nodes that one step of a walk visits. */
export const maxStepNodes = 1024;
/** Following a back link usually reads another block. */
export const linkCost = 32;
/** A record costs one more unit for each such amount of bytes, because a scan reads them too. */
const bytesPerUnit = 1024;
/** At least one of this many sequences of a dense range has a message. */
const denseRangeShare = 8;

export function recordCost({ headerLength, bodyLength }: MessageView): number {
  return 1 + Math.floor((headerLength + bodyLength) / bytesPerUnit);
}

export function averageRecordCost({ bytes, messages }: StoreState): number {
  return 1 + Math.floor(bytes / Math.max(1, messages) / bytesPerUnit);
}

/**
 * Returns the end of a range from `from` that contains at most `count` messages. Where the stream
 * has gaps, the range is longer.
 */
export function endOfRange(
  { index }: MessageStore,
  from: number,
  count: number,
  limit: number,
): number {
  let length = count;
  while (from + length < limit && index.countBetween(from, from + 2 * length - 1) <= count) {
    length *= 2;
  }
  return Math.min(limit, from + length);
}

/** Whether a range has few enough gaps to be read as a whole, including the removed records. */
export function isDenseRange(
  index: Pick<MessageStore["index"], "countBetween">,
  from: number,
  below: number,
): boolean {
  return index.countBetween(from, below - 1) * denseRangeShare >= below - from;
}
