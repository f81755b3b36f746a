// Reads for clients, which never take a damaged message for one that is gone: while another replica may still have it, whatever
// would pass it fails for now, as a read does that the disk refused.

import type { MessageStore } from "./message-store.ts";
import type { MessageView } from "./message-view.ts";
import type { SubjectFilter } from "./subject-filter.ts";

const end: number = Number.MAX_SAFE_INTEGER;

export function readSure(store: MessageStore, sequence: number, into: MessageView): boolean {
  const isFound = store.read(sequence, into);
  if (!isFound) {
    store.awaits?.(sequence, sequence + 1);
  }
  return isFound;
}

export function nextSure(
  store: MessageStore,
  filter: SubjectFilter,
  from: number,
  into: MessageView,
): boolean {
  const isFound = store.next(filter, from, into);
  return store.awaits?.(from, isFound ? into.sequence : end) !== true && isFound;
}

/** Of a search for the last message of some subjects: it found this one, or with 0 none. What is lost may have been of any. */
export function isSurelyLast(store: MessageStore, sequence: number): boolean {
  return store.awaits?.(sequence + 1, end) !== true;
}

/** Of one that could not be read. */
export function isSurelyGone(store: MessageStore, sequence: number): boolean {
  return !store.isPresent(sequence) && store.awaits?.(sequence, sequence + 1) !== true;
}
