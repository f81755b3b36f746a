// Decides when a tiered stream's messages are uploaded, and which objects are worth rewriting. It
// only reads the store's index.

import type { Gradual } from "../../../base/gradual.ts";
import { microsPerMilli } from "../../../base/time-units.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import type { RemoteObject, StoreTier } from "../../store/store-tier.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { attemptRead } from "../../store/unreadable.ts";
import type { StreamConfig } from "../../stream/config/stream-config.ts";
import type { TierConfig } from "../../stream/config/tier-config.ts";
import { maxObjectBytes, maxObjectIndexBytes, maxObjectMessages } from "../format/object-format.ts";
import { positionOf } from "../local/remote-messages.ts";

/**
 * An upload starts when this share of `local_bytes` is waiting, so that it ends before the limit is
 * reached.
 */
const localShare = 0.25;
/**
 * An upload starts at the latest at this share of an object's limits, so that the object has room
 * for what arrives while it is built.
 */
const objectShare = 3 / 4;
/** Less than this is uploaded only after a delay, however small `local_bytes` is. */
const minEagerBytes = 64 * 1024;
const minDelayMillis = 1000;
/** This many consecutive objects are merged if none has more than `maxMergedBytes`. */
const mergedObjects = 16;
const maxMergedBytes = 256 * 1024;

/** The messages that are not uploaded yet. */
export interface Backlog {
  readonly messages: number;
  readonly bytes: number;
  /** The time of the oldest one; 0 if there is none or it cannot be read. */
  readonly firstTimeMicros: number;
}

export const noBacklog: Backlog = { messages: 0, bytes: 0, firstTimeMicros: 0 };

export function backlogOf(store: MessageStore, tier: StoreTier): Backlog {
  const first = store.nextPresent(tier.uploadedSequence + 1);
  if (first > store.state.lastSequence) {
    return noBacklog;
  }
  const view = new MessageView();
  attemptRead(() => store.describe(first, view));
  const messages = store.count(SubjectFilter.all, first);
  return { messages, bytes: tier.pendingBytes, firstTimeMicros: view.timeMicros };
}

/** Returns how long a backlog of this size may wait for more messages. */
export function uploadDelayMillis(
  { messages, bytes }: Backlog,
  { maxLocalBytes, maxLocalAgeMicros }: TierConfig,
  maxDelayMillis: number,
): number {
  const localBytes = maxLocalBytes > 0 ? maxLocalBytes : Number.POSITIVE_INFINITY;
  const eagerBytes = Math.min(
    maxObjectBytes * objectShare,
    Math.max(minEagerBytes, localBytes * localShare),
  );
  if (bytes >= eagerBytes || messages >= maxObjectMessages * objectShare) {
    return 0;
  }
  const byAge = maxLocalAgeMicros > 0 ? maxLocalAgeMicros / microsPerMilli : maxDelayMillis;
  return Math.min(
    maxDelayMillis,
    bytes > localBytes ? minDelayMillis : Math.max(minDelayMillis, byAge),
  );
}

/**
 * Whether a stream that has only grown may be restored up to any of its messages. An atomic batch
 * must stay whole, and the messages that a size limit has removed since would be missing. Those
 * that have expired would expire in the restored stream too.
 */
export function mayEndAnywhere(config: StreamConfig, isHeadRemoved: boolean): boolean {
  const isLimited =
    config.maxBytes > 0 || config.maxMessages > 0 || config.maxMessagesPerSubject > 0;
  const onlyExpires = config.maxAgeNanos > 0n && !isLimited && !config.allowRollup;
  return !config.allowAtomic && (!isHeadRemoved || onlyExpires);
}

/** Returns the first object that ends at or after the sequence. */
export function objectFrom(
  objects: readonly RemoteObject[],
  sequence: number,
): RemoteObject | undefined {
  return objects[positionOf(objects, sequence)];
}

/**
 * Returns the next objects from this sequence on that one new object should replace: one with more
 * removed than present messages, or a run of small ones from before `mergeBeforeMicros`. The result
 * is empty if there are none. Throws UnreadableError.
 */
export function* findWasteful(
  store: MessageStore,
  config: StreamConfig,
  from: number,
  mergeBeforeMicros: number,
): Gradual<readonly RemoteObject[]> {
  const evicts = config.maxAgeNanos > 0n || config.maxBytes > 0 || config.maxMessages > 0;
  const small: RemoteObject[] = [];
  for (let next = from; ;) {
    const object = objectFrom(store.tier?.objects ?? [], next);
    if (object === undefined) {
      return [];
    }
    next = object.lastSequence + 1;
    const present =
      store.count(SubjectFilter.all, object.firstSequence) - store.count(SubjectFilter.all, next);
    // The limits will soon remove the rest of the oldest object, which then goes without a
    // download.
    const isExpiring = evicts && object.firstSequence < store.state.firstSequence;
    if (present * 2 < object.messages && !isExpiring) {
      return [object];
    }
    if (isExpiring || !isSmall(object) || object.lastTimeMicros >= mergeBeforeMicros) {
      small.length = 0;
    } else if (small.push(object) === mergedObjects) {
      if (isBalanced(small)) {
        return small;
      }
      small.shift();
    }
    yield;
  }
}

function isSmall({ messages, messageBytes, indexSize }: RemoteObject): boolean {
  return (
    messageBytes <= maxMergedBytes &&
    messages * mergedObjects <= maxObjectMessages &&
    indexSize * mergedObjects <= maxObjectIndexBytes
  );
}

/**
 * A merge at least doubles the size of each message's object, so no message is copied more than a
 * few times.
 */
function isBalanced(objects: readonly RemoteObject[]): boolean {
  const total = objects.reduce((sum, { messageBytes }) => sum + messageBytes, 0);
  return objects.every(({ messageBytes }) => messageBytes * 2 <= total);
}
