// Reads messages for clients and other replicas, which must never mistake a temporarily unreadable
// message for one that does not exist. These functions do not throw, and also take lost messages
// into account.

import { bigNanosPerMicro, microsPerMilli } from "../../base/time-units.ts";
import type { MessageStore } from "./message-store.ts";
import { MessageView } from "./message-view.ts";
import { isLocal } from "./store-tier.ts";
import type { SubjectFilter } from "./subject-filter.ts";
import { attemptRead, UnreadableError, unavailableOrRethrow } from "./unreadable.ts";

/**
 * "unavailable" means that the message is being loaded, that the disk returned an error, or that
 * the result depends on a lost message which another replica may still have. The caller tries again
 * later; `StoreIntegrity.whenRepaired` tells when a lost message has been dealt with.
 */
export type ReadResult = "found" | "absent" | "unavailable";

const end: number = Number.MAX_SAFE_INTEGER;
/** The number of listed messages whose downloads run together. */
export const listedAtOnce = 32;
/** The distance between the messages that show whether a range is cached. */
const probedBytes = 128 * 1024;

export function readMessage(store: MessageStore, sequence: number, into: MessageView): ReadResult {
  try {
    return store.read(sequence, into) ? "found" : resultOf(store, false, sequence, sequence + 1);
  } catch (failure) {
    return unavailableOrRethrow(failure);
  }
}

/** Like `readMessage`, for a caller that needs neither headers nor body. It never downloads. */
export function describeMessage(
  store: MessageStore,
  sequence: number,
  into: MessageView,
): ReadResult {
  try {
    return store.describe(sequence, into)
      ? "found"
      : resultOf(store, false, sequence, sequence + 1);
  } catch (failure) {
    return unavailableOrRethrow(failure);
  }
}

/** Fewer messages than this are not worth a `DenseReader`, which begins at the start of a block. */
export const minDenseReads = 2048;

/**
 * Reads many nearby messages in ascending order, without caching or indexing their blocks. It is
 * valid until anything else reads a log.
 */
export class DenseReader {
  readonly #store: MessageStore;
  readonly #view: MessageView;
  readonly #pass: ReturnType<NonNullable<MessageStore["beginPass"]>>;

  constructor(store: MessageStore, from: number, view: MessageView) {
    this.#store = store;
    this.#view = view;
    this.#pass = store.beginPass?.(from, view) ?? null;
  }

  /** Like `readMessage` or, if the view needs no content, `describeMessage`. */
  read(sequence: number): ReadResult {
    const store = this.#store;
    const view = this.#view;
    try {
      if (!store.isPresent(sequence)) {
        return resultOf(store, false, sequence, sequence + 1);
      }
      if (this.#pass?.describe(sequence, view) === true) {
        return "found";
      }
    } catch (failure) {
      return unavailableOrRethrow(failure);
    }
    return view.needsContent
      ? readMessage(store, sequence, view)
      : describeMessage(store, sequence, view);
  }
}

/**
 * Like `readMessage` for `sequences[at]`. If that needs a download or a load, those of the
 * following messages start too, since they may be far apart. Sequences that are not positive are
 * absent.
 */
export function readListed(
  store: MessageStore,
  sequences: ArrayLike<number>,
  at: number,
  into: MessageView,
): ReadResult {
  const sequence = sequences[at] ?? 0;
  const result = sequence > 0 ? readMessage(store, sequence, into) : "absent";
  const below = into.coldMode === "blocking" ? (store.tier?.firstLocalSequence ?? 0) : end;
  if (result !== "unavailable" || sequence >= below) {
    return result;
  }
  const other = new MessageView(into.coldMode);
  for (let next = at + 1; next < Math.min(sequences.length, at + listedAtOnce); next++) {
    const later = sequences[next] ?? 0;
    if (later > 0 && later < below) {
      readMessage(store, later, other);
    }
  }
  // `whenReadable` refers to the latest read.
  return readMessage(store, sequence, into);
}

/**
 * Reads the first matching message from `from` to `upTo`. A caller that knows that no readable
 * message matches before `searchFrom` can start there. Lost messages are still considered from
 * `from` on, because their subjects are unknown.
 */
export function readNext(
  store: MessageStore,
  filter: SubjectFilter,
  from: number,
  into: MessageView,
  upTo: number = end,
  searchFrom: number = from,
): ReadResult {
  try {
    const isFound =
      searchFrom <= upTo &&
      (into.needsContent
        ? store.next(filter, searchFrom, into)
        : store.describeNext(filter, searchFrom, into)) &&
      into.sequence <= upTo;
    return resultOf(store, isFound, from, isFound ? into.sequence : upTo + 1);
  } catch (failure) {
    return unavailableOrRethrow(failure);
  }
}

/**
 * Like `readNext`, but returns "far" if the match takes a search in steps. That includes a search
 * that has to wait for a cold record.
 */
export function readNearby(
  store: MessageStore,
  filter: SubjectFilter,
  from: number,
  into: MessageView,
): ReadResult | "far" {
  into.isCold = false;
  const found = findNearby(store, filter, from, into);
  if (found === "unavailable") {
    return into.isCold ? "far" : found;
  }
  if (found === 0) {
    return "far";
  }
  // The search has read the whole message, unless its head was enough.
  return found <= end && into.recordsEnd > 0
    ? resultOf(store, true, from, found)
    : readNext(store, filter, from, into, end, found);
}

/** Like `StoreSearch.nextNearby`. */
export function findNearby(
  store: MessageStore,
  filter: SubjectFilter,
  from: number,
  view?: MessageView,
): number | "unavailable" {
  try {
    return store.search.nextNearby(filter, from, view);
  } catch (failure) {
    return unavailableOrRethrow(failure);
  }
}

/** The last matching message up to `upTo`. */
export function readLast(
  store: MessageStore,
  filter: SubjectFilter,
  upTo: number,
  into: MessageView,
): ReadResult {
  try {
    const isFound = store.previous(filter, upTo, into);
    return resultOf(store, isFound, isFound ? into.sequence : 0, upTo + 1);
  } catch (failure) {
    return unavailableOrRethrow(failure);
  }
}

/** The last message of a literal subject. */
export function readLastOf(store: MessageStore, subject: string, into: MessageView): ReadResult {
  try {
    return readKnownLast(store, store.subjectTotals(subject)?.last ?? 0, into);
  } catch (failure) {
    return unavailableOrRethrow(failure);
  }
}

/** Like `readLastOf`, for the subject in bytes[start, start + length). */
export function readLastAt(
  store: MessageStore,
  bytes: Uint8Array,
  start: number,
  length: number,
  into: MessageView,
): ReadResult {
  try {
    return readKnownLast(store, store.lastAt(bytes, start, length), into);
  } catch (failure) {
    return unavailableOrRethrow(failure);
  }
}

function readKnownLast(store: MessageStore, last: number, into: MessageView): ReadResult {
  const isFound = last > 0 && store.read(last, into);
  return resultOf(store, isFound, isFound ? last : 0, end);
}

/**
 * Shortens a range so that it ends soon after its first cold message, whose load begins. Applying a
 * removal cannot pause, so it then waits for about one read. Returns a sequence after `from`,
 * unless the range is empty.
 */
export function endOfCached(store: MessageStore, from: number, below: number): number {
  const { bytes, messages } = store.state;
  const stride = Math.ceil((probedBytes * messages) / Math.max(1, bytes));
  if (store.integrity === undefined || !isLocal(store, from) || below - from <= stride) {
    return below;
  }
  const view = new MessageView("ahead");
  for (let at = store.nextPresent(from); at < below;) {
    const loadedBelow = attemptRead(() => store.loadHeads?.(at, view) ?? at);
    if (loadedBelow === "unavailable") {
      return at + 1;
    }
    if (loadedBelow === at) {
      describeMessage(store, at, view);
    }
    if (view.isCold) {
      return Math.min(below, at + stride);
    }
    at = store.nextPresent(loadedBelow > at ? loadedBelow : at + stride);
  }
  return below;
}

/**
 * Whether a search for this time would wait for the disk. If so, the next record that it needs is
 * being loaded.
 */
export function isTimeCold(store: MessageStore, nanos: bigint | null, view: MessageView): boolean {
  view.isCold = false;
  if (nanos !== null && view.coldMode !== "blocking" && store.pins !== undefined) {
    attemptRead(() =>
      store.describe(store.sequenceAt(Number(nanos / bigNanosPerMicro), 0, view), view),
    );
  }
  return view.isCold;
}

/** Whether a lost message from `from` up to `below` may still be restored. */
export function isAwaited(store: MessageStore, from: number, below: number = end): boolean {
  return store.integrity?.awaits(from, below) === true;
}

/** Throws UnreadableError if a lost message at or after `from` may still be restored. */
export function throwIfAwaited(store: MessageStore, from: number): void {
  if (isAwaited(store, from)) {
    throw new UnreadableError("a lost message is being restored");
  }
}

/** The store's first sequence, or an earlier one if a lost message there may still be restored. */
export function firstExisting({ state, integrity }: MessageStore): number {
  const awaited = integrity?.awaited.nextPresent(0) ?? -1;
  return awaited < 0 ? state.firstSequence : Math.min(awaited, state.firstSequence);
}

/**
 * Returns the timestamp of the first message at or after `from`, or null if there is none or it
 * cannot be read now.
 */
export function storedMillisFrom(store: MessageStore, from: number): number | null {
  const sequence = store.nextPresent(from);
  const message = new MessageView();
  const isRead =
    sequence <= store.state.lastSequence &&
    attemptRead(() => store.describe(sequence, message)) === true;
  return isRead ? message.timeMicros / microsPerMilli : null;
}

function resultOf(
  store: MessageStore,
  isFound: boolean,
  passedFrom: number,
  passedBelow: number,
): ReadResult {
  if (isAwaited(store, passedFrom, passedBelow)) {
    return "unavailable";
  }
  return isFound ? "found" : "absent";
}
