// Loads a range of a stream's messages before a step of their removal, because applying the step
// cannot pause for the disk.

import type { Gradual } from "../../../base/gradual.ts";
import { blockBytes } from "../../../storage/block/block.ts";
import { recordOverhead } from "../../../storage/log/record.ts";
import { endOfRange, isDenseRange } from "../../store/index/search-costs.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { isLocal } from "../../store/store-tier.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { coldSequence } from "../../store/unreadable.ts";
import type { Scans } from "../scans.ts";

export interface OldestLoadDeps {
  readonly store: MessageStore;
  readonly scans: Pick<Scans, "run">;
}

/**
 * Loads about `count` local messages from `from` on. Returns null if the step need not wait, and
 * otherwise calls `onLoaded` in a later turn. A failed read is left to the step.
 */
export function loadOldest(
  { store, scans }: OldestLoadDeps,
  from: number,
  count: number,
  onLoaded: () => void,
): Disposable | null {
  if (count <= 0 || store.removalLoads === undefined || !isLocal(store, from)) {
    return null;
  }
  // The store also reads the time of its new first message.
  const below = endOfRange(store, from, count, store.state.lastSequence) + 1;
  let scan: Disposable | null = null;
  scan = scans.run(loadRange(store, from, below), () => scan && onLoaded(), true);
  return scan;
}

/**
 * Loads the range's heads or else its records, so that its removal will not wait for the disk. Of
 * a sparse range, it reads about one message of each block. It pauses only at cold records.
 */
export function* loadRange(store: MessageStore, from: number, below: number): Gradual<void> {
  if (store.removalLoads === undefined) {
    return;
  }
  const { bytes, messages } = store.state;
  const view = store.search.stepView;
  const isDense = isDenseRange(store.index, from, below);
  for (let next = from; next < below;) {
    try {
      let loadedBelow = store.loadHeads?.(next, view) ?? next;
      if (loadedBelow <= next && isDense) {
        loadedBelow = store.loadRecords?.(next, below, view) ?? next;
      }
      if (loadedBelow > next) {
        next = loadedBelow;
        continue;
      }
      if (!store.describeNext(SubjectFilter.all, next, view, below - 1)) {
        return;
      }
      // A message whose head is cached has no block.
      const restBytes = view.recordsEnd > 0 ? view.recordsEnd - view.recordStart : blockBytes;
      const ownBytes = recordOverhead + view.bodyStart + view.bodyLength - view.subjectStart;
      const following = restBytes / Math.max(ownBytes, bytes / Math.max(1, messages));
      next = view.sequence + Math.max(1, Math.floor(following));
    } catch (failure) {
      next = Math.max(next, coldSequence(failure, view));
      yield;
    }
  }
}

/** Returns whether the sequence has a head. It pauses only while that is being loaded. */
export function* hasStoredHead(store: MessageStore, sequence: number): Gradual<boolean> {
  const view = store.search.stepView;
  for (;;) {
    try {
      return (store.loadHeads?.(sequence, view) ?? sequence) > sequence;
    } catch (failure) {
      coldSequence(failure, view);
      yield;
    }
  }
}
