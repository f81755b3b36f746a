// Finds a store's messages by timestamp, with a binary search in each span of ascending timestamps
// (time-spans.ts).

import { MessageView } from "../message-view.ts";
import type { SearchedSpan } from "../time-spans.ts";
import type { MessageSource } from "./message-source.ts";

/** See `MessageStore.sequenceAt`. */
export function sequenceAtTime(
  source: MessageSource,
  timeMicros: number,
  from: number,
  view: MessageView = new MessageView(),
  limit: number = Number.POSITIVE_INFINITY,
): number {
  const { state, times } = source.index;
  const start = Math.max(from, state.firstSequence);
  for (const span of times.candidates(timeMicros, start, state.lastSequence + 1)) {
    const below = Math.min(span.below, limit);
    // A search starts again after a cold read, which a linear one cannot afford.
    const spanView = span.isMixed ? new MessageView() : view;
    const found = firstIn(source, { ...span, below }, timeMicros, spanView);
    if (found < below || span.below > limit) {
      return Math.min(found, limit);
    }
  }
  return state.lastSequence + 1;
}

/** Returns a sequence of at least `below` if the span has no such message. */
function firstIn(
  source: MessageSource,
  span: SearchedSpan,
  timeMicros: number,
  view: MessageView,
): number {
  const { index } = source;
  let low = span.from;
  let high = span.below;
  while (low < high) {
    const middle = span.isMixed ? low : low + Math.floor((high - low) / 2);
    const sequence = index.nextPresent(middle);
    const isRead = sequence < high && source.describePresent(sequence, view);
    if (isRead && view.timeMicros < timeMicros) {
      low = sequence + 1;
    } else if (isRead || sequence >= high || index.isPresent(sequence)) {
      // Otherwise the message was damaged and has left the index, and the next one is read instead.
      high = middle;
    }
  }
  return index.nextPresent(low);
}
