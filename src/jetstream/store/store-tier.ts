// Defines how a file store keeps its oldest messages in an object store. The store retains a
// compact index of them on its own disk, so removals, counts and searches stay synchronous and work
// during an outage. Only headers and bodies have to be downloaded.

import type { MessageContent } from "../../storage/log/record.ts";
import type { SequenceView } from "./store-integrity.ts";

/**
 * Identifies a stream's data in the bucket. It is the same on every replica, apart from the
 * wrapping of its key.
 */
export interface Archive {
  /**
   * The key prefix of the stream's objects, ending in "/". It has a random part, and stays the same
   * after a restore.
   */
  readonly directory: string;
  /**
   * A random ID of this copy of the stream. A restored stream has a new one, and shares the older
   * objects with its original.
   */
  readonly owner: string;
  /**
   * Increases whenever a server starts to upload for the stream, which fences off earlier
   * uploaders.
   */
  readonly epoch: number;
  /** The key that encrypts the objects, wrapped with the server's key. Empty without encryption. */
  readonly wrappedKey: Uint8Array;
}

/**
 * An immutable object that contains the messages that were present in a range of sequences when it
 * was written.
 */
export interface RemoteObject {
  /**
   * The last part of its key: `<owner>-<epoch>-<firstSequence>-<attempt>-<random ID of the
   * uploader>`.
   */
  readonly name: string;
  /** Objects never overlap. The first and last sequence need not have a message. */
  readonly firstSequence: number;
  readonly lastSequence: number;
  /** The times of the first and last message in the object. */
  readonly firstTimeMicros: number;
  readonly lastTimeMicros: number;
  readonly messages: number;
  /** The sum of `messageCost` over the messages. */
  readonly messageBytes: number;
  /** The size of the object. */
  readonly size: number;
  /** The size of the sealed index, which is the object's last part. */
  readonly indexSize: number;
}

/** A change of the tier. It is applied on every replica, and applying it again changes nothing. */
export type TierChange =
  /** Ignored unless the epoch is higher than the current one. */
  | { readonly change: "epoch"; readonly archive: Archive }
  /**
   * Ignored unless `epoch` is the current one. The object either begins after `uploadedSequence`,
   * or replaces the objects that it covers. `index` is its encoded index (object-index.ts), not
   * sealed.
   */
  | {
      readonly change: "object";
      readonly epoch: number;
      readonly object: RemoteObject;
      readonly index: Uint8Array;
    };

/** An object that is missing from the bucket or corrupt. */
export interface DamagedObject {
  readonly object: RemoteObject;
  readonly reason: string;
}

export interface RemoteReadStatus {
  /** Counted since the store was opened. */
  readonly downloads: number;
  readonly downloadedBytes: number;
  readonly failedDownloads: number;
  /** Why downloads fail, or null if the latest one succeeded or none has failed recently. */
  readonly error: string | null;
  readonly damaged: readonly DamagedObject[];
}

/** The other replicas of a stream. */
export interface TierPeers {
  /**
   * Resolves to some of a replica's local messages from `first` on, in order, or to none if no
   * replica has sent that one.
   */
  fetch(first: number, last: number): Promise<Iterable<MessageContent & { subject: string }>>;
  /** Asks the leader to upload the backlog now. Returns false if no leader is known. */
  requestUpload(): boolean;
}

export interface StoreTier {
  /** Null until the first "epoch" change. */
  readonly archive: Archive | null;
  /**
   * Why this server cannot unwrap the archive's key, and therefore cannot read its objects. Null if
   * it can.
   */
  readonly keyProblem: string | null;
  /** The objects that still contain a present message, in order. */
  readonly objects: readonly RemoteObject[];
  /** Every present message up to this sequence is in one of the objects. */
  readonly uploadedSequence: number;
  /** The messages below this sequence have no copy in this store's segments. */
  readonly firstLocalSequence: number;
  /**
   * The first sequence of the oldest segment. It is below `firstLocalSequence` until the segments
   * that were given up are deleted.
   */
  readonly firstStoredSequence: number;
  /**
   * The part of `state.bytes` that is in this store's segments. Like `pendingBytes`, it is a close
   * estimate.
   */
  readonly localBytes: number;
  /** The size of the local files that index the objects. */
  readonly indexBytes: number;
  /** The part of `state.bytes` after `uploadedSequence`. */
  readonly pendingBytes: number;
  /** The total size of the objects. */
  readonly remoteBytes: number;
  /**
   * Erased messages that an object still contains, or that an upload in progress may contain. They
   * survive a restart.
   */
  readonly pendingErasures: SequenceView;
  /**
   * No later message has been erased, so an object after it was not dropped because of an erasure.
   * It survives a restart.
   */
  readonly lastErasedSequence: number;
  readonly reads: RemoteReadStatus;
  /**
   * Called when an object was added or dropped, an uploaded message was removed, or `localBytesOf`
   * has changed for another reason than a store call. Never from within such a call.
   */
  onChanged: () => void;
  /** Called from within the store call that erases a message. It must not change the store. */
  onErased: (sequence: number) => void;
  /** Null unless the stream is replicated. */
  peers: TierPeers | null;
  /**
   * Called before the local copies below a sequence are deleted. They stay until `proceed` is
   * called.
   */
  beforeEviction: (below: number, proceed: () => void) => void;
  /**
   * Whether the store has every change that was committed before a monotonic time. Otherwise a
   * missing object may only have been replaced. The question is repeated until the answer is true.
   */
  isCurrentAt: (millis: number) => boolean;

  /**
   * The change is durable once `whenSynced` calls back; the store's `durable` ticket does not cover
   * it.
   */
  apply(change: TierChange): void;
  /**
   * Adds an object of a snapshot or of a restore, whose messages this store may not have. The
   * messages after the store's last sequence become present, except for those in `removed`. Objects
   * arrive in order. The store's own messages are removed if they are in `removed`, or if the
   * objects so far lack them. Throws UnreadableError if such a removal fails.
   */
  adopt(object: RemoteObject, index: Uint8Array, removed: SequenceView): void;
  /**
   * Raises `lastErasedSequence`, because the store may have missed erasures up to this sequence.
   */
  assumeErased(sequence: number): void;
  /** Reads an object's encoded index from the local disk. Throws UnreadableError. */
  indexOf(object: RemoteObject): Uint8Array;
  /**
   * Sets how much of the uploaded data keeps its local copy; 0 means no limit. The store deletes
   * segments in the background, once the changes that cover them are synced.
   */
  retain(maxLocalBytes: number, maxLocalAgeMicros: number): void;
}

/** Whether the messages from this sequence on are read from the store and not from the bucket. */
export function isLocal(
  store: { readonly tier?: StoreTier | undefined },
  sequence: number,
): boolean {
  return sequence >= (store.tier?.firstLocalSequence ?? 0);
}

/** The number of a store's messages that only the bucket has. */
export function remoteOnlyCount(store: {
  readonly index: { countBetween(first: number, last: number): number };
  readonly tier?: StoreTier | undefined;
}): number {
  const firstLocal = store.tier?.firstLocalSequence ?? 0;
  return firstLocal > 1 ? store.index.countBetween(1, firstLocal - 1) : 0;
}

/** The bytes of a store that count towards the storage limits of its server and its account. */
export function localBytesOf(store: {
  readonly state: { readonly bytes: number };
  readonly tier?: StoreTier | undefined;
}): number {
  const { tier } = store;
  return tier === undefined ? store.state.bytes : tier.localBytes + tier.indexBytes;
}
