// Defines the state of a stream that a manifest describes. It is captured in one step while all of
// the stream's messages are in objects, so that a restore never gets a removal without the messages
// that came before it.

import { assert } from "../../../base/assert.ts";
import { SequenceSet } from "../../../base/sequence-set.ts";
import type { MessageStore } from "../../store/message-store.ts";
import type { RemoteObject } from "../../store/store-tier.ts";
import type { ManifestPage, ManifestSummary } from "./manifest.ts";

export interface ArchivedState
  extends Pick<ManifestSummary, "description" | "origins" | "firstSequence" | "lastSequence"> {
  /** In order. They contain every message of the state. */
  readonly objects: readonly RemoteObject[];
  /** The sequences from `firstSequence` on that have no message. */
  readonly removed: SequenceSet;
  readonly messages: number;
}

/** A page gets no further object once it lists this many ranges of removed messages. */
const maxPageRanges = 16_384;

/** Returns the store's messages up to `lastSequence`, with the objects that it has now. */
export function captureState(
  store: MessageStore,
  lastSequence: number,
  { description, origins }: Pick<ArchivedState, "description" | "origins">,
): ArchivedState {
  const firstSequence = Math.min(store.state.firstSequence, lastSequence + 1);
  return {
    description,
    origins,
    firstSequence,
    lastSequence,
    objects: (store.tier?.objects ?? []).filter((one) => one.firstSequence <= lastSequence),
    removed: store.index.copyGaps(),
    messages: store.index.countBetween(firstSequence, lastSequence),
  };
}

export function stateOfManifest(
  summary: ManifestSummary,
  pages: readonly ManifestPage[],
): ArchivedState {
  const removed = new SequenceSet();
  for (const page of pages) {
    for (let at = 0; at < page.removed.length; at += 2) {
      removed.addRange(page.removed[at] ?? 1, page.removed[at + 1] ?? 0);
    }
  }
  return { ...summary, removed, objects: pages.flatMap(({ objects }) => objects) };
}

export function summaryOfState(state: ArchivedState, writtenMillis: number): ManifestSummary {
  const { description, origins, firstSequence, lastSequence, messages, objects } = state;
  let [end, remoteBytes] = [0, 0];
  for (const object of objects) {
    assert(object.firstSequence > end, "the objects of a manifest are in order and do not overlap");
    end = object.lastSequence;
    remoteBytes += object.size;
  }
  assert(end <= lastSequence, "no object of a manifest ends after the manifest's last sequence");
  const lastTimeMicros = objects.at(-1)?.lastTimeMicros ?? 0;
  const totals = { messages, remoteBytes, lastTimeMicros, writtenMillis };
  return { description, origins, firstSequence, lastSequence, ...totals };
}

/** Counts the state's messages from the first of these objects to the last. */
export function messagesIn(state: ArchivedState, objects: readonly RemoteObject[]): number {
  const first = Math.max(objects[0]?.firstSequence ?? 1, state.firstSequence);
  const last = objects.at(-1)?.lastSequence ?? 0;
  return first > last ? 0 : last - first + 1 - state.removed.countBetween(first, last);
}

/** Takes as many of the objects as fit into one page. */
export function pageOf(state: ArchivedState, candidates: readonly RemoteObject[]): ManifestPage {
  const objects: RemoteObject[] = [];
  const removed: number[] = [];
  for (const object of candidates) {
    const { firstSequence, lastSequence } = object;
    objects.push(object);
    if (firstSequence < state.firstSequence) {
      removed.push(firstSequence, Math.min(state.firstSequence - 1, lastSequence));
    }
    state.removed.eachRun(
      (first, last) =>
        first <= lastSequence && removed.push(first, Math.min(last, lastSequence)) > 0,
      Math.max(firstSequence, state.firstSequence),
    );
    if (removed.length >= 2 * maxPageRanges) {
      break;
    }
  }
  return { objects, removed };
}

/**
 * Whether the store has only appended messages since it had this state, apart from removing its
 * oldest ones. Each of the later messages then ended a state of the stream.
 */
export function isOnlyAppendedTo(state: ArchivedState, store: MessageStore): boolean {
  const { firstSequence, lastSequence, messages } = store.state;
  const from = Math.max(firstSequence, state.lastSequence + 1);
  const kept = state.objects.reduce(
    (sum, object) => sum + messagesIn({ ...state, firstSequence }, [object]),
    0,
  );
  return messages === kept + lastSequence - from + 1;
}
