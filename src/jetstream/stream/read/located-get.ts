// Prepares a get by subject filter, so that the read that follows it finds its message at once.

import type { Gradual } from "../../../base/gradual.ts";
import { TextBytes } from "../../../base/text-bytes.ts";
import { hasWildcard } from "../../../subjects/subject.ts";
import { isAwaited } from "../../store/message-reads.ts";
import type { MessageStore } from "../../store/message-store.ts";
import type { MessageView } from "../../store/message-view.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { attemptRead, UnreadableError } from "../../store/unreadable.ts";

/** The fields that direct gets and `STREAM.MSG.GET` share. */
interface FilteredGet {
  readonly last_by_subj: string;
  readonly next_by_subj: string;
}

/** Whether the get may have to search far. */
export function needsSearch({ last_by_subj: last, next_by_subj: next }: FilteredGet): boolean {
  return next !== "" || hasWildcard(last);
}

const key: TextBytes = new TextBytes();

/**
 * Returns the message on disk that a get asks for if the index alone identifies it, and otherwise
 * 0.
 */
export function indexedSequence(store: MessageStore, get: FilteredGet, from: number): number {
  if (store.tier === undefined || isAwaited(store, 0)) {
    return 0;
  }
  const sequence = attemptRead(() => lookUp(store, get, from));
  const first = store.tier.firstLocalSequence;
  return sequence !== "unavailable" &&
    sequence >= first &&
    sequence <= store.state.lastSequence &&
    store.isPresent(sequence)
    ? sequence
    : 0;
}

function lookUp(
  store: MessageStore,
  { last_by_subj: last, next_by_subj: next }: FilteredGet,
  from: number,
): number {
  const subject = last || next;
  if (subject === "") {
    return from;
  }
  if (hasWildcard(subject)) {
    return last === "" && matchesAll(store, SubjectFilter.of(next)) ? store.nextPresent(from) : 0;
  }
  const { bytes, start, length } = key.set(subject);
  if (last !== "") {
    return store.lastAt(bytes, start, length);
  }
  const messages = store.index.messagesOf(key);
  if (messages === store.state.messages) {
    return store.nextPresent(from);
  }
  const only = messages === 1 ? store.lastAt(bytes, start, length) : 0;
  return only >= from ? only : 0;
}

/** Whether the index shows at once that every stored message matches. */
export function matchesAll({ index, state }: MessageStore, filter: SubjectFilter): boolean {
  return filter.isAll || index.countAtOnce(filter, 0) === state.messages;
}

/**
 * Returns the first match if a short search finds it without waiting for the disk, and otherwise 0.
 */
export function locateAtOnce(
  store: MessageStore,
  filter: SubjectFilter,
  from: number,
  view: MessageView,
): number {
  const found = attemptRead(() => store.search.firstNearby(filter, from, view));
  return found === "unavailable" ||
    found > store.state.lastSequence ||
    isAwaited(store, from, found)
    ? 0
    : found;
}

/**
 * Returns the sequence from which to read the next match. An "iteration" expects it to be near.
 * Throws UnreadableError.
 */
export function* locateNext(
  store: MessageStore,
  filter: SubjectFilter,
  from: number,
  purpose: "lookup" | "iteration",
): Gradual<number> {
  const { search } = store;
  const view = search.stepView;
  const usesTree = purpose === "lookup" && filter.literal === null;
  const nearby = attemptRead(() => {
    const first = usesTree ? search.firstNearby(filter, from, view) : 0;
    return first > 0 ? first : search.nextNearby(filter, from, view);
  });
  // Only the search in steps can wait for a cold record.
  const found =
    nearby === 0 || nearby === "unavailable" ? yield* search.seekNext(filter, from) : nearby;
  const next = Math.max(from, Math.min(found, store.state.lastSequence + 1));
  if (isAwaited(store, from, next)) {
    throw new UnreadableError("a lost message is being restored");
  }
  return next;
}

/**
 * Searches for the last match up to `upTo`, which the store then remembers, or returns where the
 * next one is from `from` on.
 */
export function* locate(
  store: MessageStore,
  { last_by_subj: last, next_by_subj: next }: FilteredGet,
  from: number,
  upTo: number,
): Gradual<number> {
  if (next !== "") {
    return yield* locateNext(store, SubjectFilter.of(next), Math.max(from, 1), "lookup");
  }
  yield* store.search.seekPrevious(SubjectFilter.of(last), upTo);
  return from;
}
