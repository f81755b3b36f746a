// Reads messages for clients and other replicas, which must never mistake a temporarily unreadable message for one that does not
// exist. Only `attemptRead` allocates.

import type { MessageStore } from "./message-store.ts";
import type { MessageView } from "./message-view.ts";
import type { SubjectFilter } from "./subject-filter.ts";

/**
 * "unavailable" means that the disk returned an error, or that the result depends on a lost message which another replica may still
 * have. The caller tries again later; `StoreIntegrity.whenRepaired` tells when a lost message has been dealt with.
 */
export type ReadResult = "found" | "absent" | "unavailable";

const end: number = Number.MAX_SAFE_INTEGER;

export function readMessage(store: MessageStore, sequence: number, into: MessageView): ReadResult {
  const { failedReads } = store;
  return store.read(sequence, into)
    ? "found"
    : resultOf(store, failedReads, false, sequence, sequence + 1);
}

/**
 * Reads the first matching message from `from` to `upTo`. A caller that knows that no readable message matches before
 * `searchFrom` can start there. Lost messages are still considered from `from` on, because their subjects are unknown.
 */
export function readNext(
  store: MessageStore,
  filter: SubjectFilter,
  from: number,
  into: MessageView,
  upTo: number = end,
  searchFrom: number = from,
): ReadResult {
  const { failedReads } = store;
  const isFound =
    searchFrom <= upTo && store.next(filter, searchFrom, into) && into.sequence <= upTo;
  return resultOf(store, failedReads, isFound, from, isFound ? into.sequence : upTo + 1);
}

/** The last matching message up to `upTo`. */
export function readLast(
  store: MessageStore,
  filter: SubjectFilter,
  upTo: number,
  into: MessageView,
): ReadResult {
  const { failedReads } = store;
  const isFound = store.previous(filter, upTo, into);
  return resultOf(store, failedReads, isFound, isFound ? into.sequence : 0, upTo + 1);
}

/** The last message of a literal subject. */
export function readLastOf(store: MessageStore, subject: string, into: MessageView): ReadResult {
  const { failedReads } = store;
  const last = store.subjectTotals(subject)?.last ?? 0;
  const isFound = last > 0 && store.read(last, into);
  return resultOf(store, failedReads, isFound, isFound ? last : 0, end);
}

/** Runs a query that may read many messages, such as a count or a search by time. */
export function attemptRead<T>(store: MessageStore, query: () => T): T | "unavailable" {
  const { failedReads } = store;
  const result = query();
  return store.failedReads === failedReads ? result : "unavailable";
}

/** Whether a lost message from `from` up to `below` may still be restored. */
export function isAwaited(store: MessageStore, from: number, below: number = end): boolean {
  return store.integrity?.awaits(from, below) === true;
}

/** The store's first sequence, or an earlier one if a lost message there may still be restored. */
export function firstExisting({ state, integrity }: MessageStore): number {
  const awaited = integrity?.awaited.nextPresent(0) ?? -1;
  return awaited < 0 ? state.firstSequence : Math.min(awaited, state.firstSequence);
}

function resultOf(
  store: MessageStore,
  failedReadsBefore: number,
  isFound: boolean,
  passedFrom: number,
  passedBelow: number,
): ReadResult {
  if (store.failedReads !== failedReadsBefore || isAwaited(store, passedFrom, passedBelow)) {
    return "unavailable";
  }
  return isFound ? "found" : "absent";
}
