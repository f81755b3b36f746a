// Reads the stored streams and consumers without running them, and finds the messages that are lost
// or unreadable.

import type { MessageStore } from "../store/message-store.ts";
import { MessageView } from "../store/message-view.ts";
import type { RemoteObject } from "../store/store-tier.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import { attemptRead } from "../store/unreadable.ts";

export { openStore } from "../assets/stream-host.ts";
export { decodeConsumerDescription } from "../consumer/config/consumer-config-json.ts";
export type { FoundConsumer, FoundStream } from "../store/stores.ts";
export { decodeStreamDescription } from "../stream/config/stream-config-json.ts";
export { backlogOf } from "../tier/upload/upload-plan.ts";

export interface StoreDamage {
  /** The sequences of the lost messages, in ascending order. */
  readonly lost: readonly number[];
  readonly hasReadErrors: boolean;
  /** The number of remote objects whose local index is missing or damaged. */
  readonly unindexed: number;
}

/** Without `isThorough`, it reports only what opening the store has found. */
export function findDamage(store: MessageStore, isThorough: boolean): StoreDamage {
  const unread = isThorough ? attemptRead(() => readAll(store)) : [];
  const damaged = unread === "unavailable" ? [] : unread;
  const lost = [...new Set([...(store.lost?.sequences ?? []), ...damaged])].sort((a, b) => a - b);
  const unindexed = store.failure === null && unread === "unavailable" ? countUnindexed(store) : 0;
  return { lost, hasReadErrors: unread === "unavailable", unindexed };
}

function countUnindexed({ tier }: MessageStore): number {
  const isUnreadable = (object: RemoteObject): boolean =>
    attemptRead(() => tier?.indexOf(object)) === "unavailable";
  return tier?.objects.filter(isUnreadable).length ?? 0;
}

/**
 * Returns the sequences that are in the index but cannot be read. Of remote messages, only the
 * local metadata is read.
 */
function readAll(store: MessageStore): readonly number[] {
  const view = new MessageView();
  const missing: number[] = [];
  let next = store.state.firstSequence;
  const skipTo = (end: number): void => {
    for (next = store.nextPresent(next); next < end; next = store.nextPresent(next + 1)) {
      missing.push(next);
    }
  };
  while (store.describeNext(SubjectFilter.all, next, view)) {
    skipTo(view.sequence);
    next = view.sequence + 1;
  }
  skipTo(store.state.lastSequence + 1);
  return missing;
}
