// Translates a purge request, which may give a number of messages to keep, into an entry that
// removes all messages on the filter's subjects below a sequence.

import { atOnce, type Gradual } from "../../../base/gradual.ts";
import { firstWhere } from "../../../base/lists.ts";
import { hasWildcard } from "../../../subjects/subject.ts";
import { linkCost, maxStepCost } from "../../store/index/search-costs.ts";
import { largestJump, type MessageStore } from "../../store/message-store.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { coldSequence } from "../../store/unreadable.ts";
import type { PurgeRequest } from "../stream-access.ts";
import type { PurgeEntry } from "../stream-entry.ts";
import { maxIndividualNotifications } from "./removal.ts";

/**
 * Returns null if nothing would be removed. `lastSequence` includes messages that are still in
 * flight. A request with a filter or a number to keep may throw UnreadableError.
 */
export function purgeEntryOf(
  request: PurgeRequest,
  store: MessageStore,
  lastSequence: number,
): PurgeEntry | null {
  const { filter, sequence, keep } = request;
  const { messages } = store.state;
  const all = filter === "" || filter === ">";
  if (sequence === 1) {
    return null;
  }
  if (all && (sequence > 1 || keep === 0)) {
    const below = sequence > 1 ? Math.min(sequence, largestJump) : lastSequence + 1;
    return { kind: "purge", filter: "", below, isFew: false, erases: below > lastSequence };
  }
  const wanted = new SubjectFilter(all ? [] : [filter]);
  const found = all ? messages : store.count(wanted, 1);
  if (found <= keep) {
    return null;
  }
  // Messages stored after the request must not be purged.
  const limit = sequence > 0 ? Math.min(sequence, lastSequence + 1) : lastSequence + 1;
  const { below } =
    keep === 0 ? { below: limit } : atOnce(cutBehind(store, wanted, 1, found - keep, limit));
  const reported = keep > 0 && (all || hasWildcard(filter)) ? found - keep : found;
  return {
    kind: "purge",
    filter: all ? "" : filter,
    below,
    isFew: reported <= maxIndividualNotifications,
  };
}

interface SequenceRange {
  readonly from: number;
  below: number;
}

export interface Cut {
  /** The sequence after the last message counted. */
  readonly below: number;
  readonly messages: number;
  /**
   * The ranges of sequences that contain the counted messages, in order. Each begins and ends with
   * one of them.
   */
  readonly ranges: readonly SequenceRange[];
}

/**
 * Finds the sequence just after the first `max` matching messages at or after `from`. Only messages
 * below `limit` are counted. A new range begins after more than `maxSkipped` other messages. It
 * pauses only at cold records.
 */
export function* cutBehind(
  store: MessageStore,
  wanted: SubjectFilter,
  from: number,
  max: number,
  limit: number,
  maxSkipped: number = Number.POSITIVE_INFINITY,
): Gradual<Cut> {
  const ranges: SequenceRange[] = [];
  let range: SequenceRange | null = null;
  const view = store.search.stepView;
  let below = from;
  let messages = 0;
  for (let next = from; messages < max;) {
    try {
      if (!store.describeNext(wanted, next, view, limit - 1)) {
        break;
      }
      const { sequence } = view;
      const isFar =
        sequence - below > maxSkipped && store.index.countBetween(below, sequence - 1) > maxSkipped;
      below = sequence + 1;
      if (range === null || isFar) {
        range = { from: sequence, below };
        ranges.push(range);
      } else {
        range.below = below;
      }
      next = below;
      messages++;
    } catch (failure) {
      next = Math.max(next, coldSequence(failure, view));
      yield;
    }
  }
  return { below, messages, ranges };
}

/**
 * Returns the oldest of the newest `keep` matches below `limit`: 1 if there are fewer, and `limit`
 * if `keep` is 0.
 */
export function* firstKept(
  { index, search }: MessageStore,
  wanted: SubjectFilter,
  keep: number,
  limit: number,
): Gradual<number> {
  let first = limit;
  if (wanted.isAll) {
    // A binary search, which reads no message.
    const keepsTooFew = (from: number): boolean => index.countBetween(from, limit - 1) < keep;
    return keep > 0 && limit > 1 ? firstWhere(2, limit + 1, keepsTooFew) - 1 : limit;
  }
  let spent = 0;
  for (let left = keep; left > 0 && first > 0; left--) {
    const { cost } = search;
    const previous = yield* search.seekPrevious(wanted, first - 1);
    // A cached match needs no scan, but a distant one is in another block.
    spent += Math.max(search.cost - cost, Math.min(first - previous, linkCost));
    first = previous;
    if (spent >= maxStepCost) {
      yield;
      spent = 0;
    }
  }
  return Math.max(1, first);
}
