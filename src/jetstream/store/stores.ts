// Defines the interface for storing assets: it opens the stores of streams and consumers, keeps
// their configurations, and finds them after a restart. There is one implementation in memory and
// one on disk. The latter also serves a server's memory streams, whose configurations are not
// persisted.

import type { Gradual } from "../../base/gradual.ts";
import type { HistogramView } from "../../base/histogram.ts";
import type { DiskStatus } from "../../storage/file/disk-progress.ts";
import type { SyncWaits } from "../../storage/file/sync-gate.ts";
import type { DiskBudget } from "../../storage/space/disk-budget.ts";
import type { CostKind } from "./message-cost.ts";
import type { MessageStore } from "./message-store.ts";
import type { DeletionStatus, PendingDeletions } from "./pending-deletions.ts";
import type { ScrubStatus } from "./scrubber.ts";
import type { StateJournal } from "./state-journal.ts";

/**
 * A replica whose stream's directory is already in use keeps its files under this name, which no
 * account can have.
 */
export const replicaFiles = "$REPLICAS";

/**
 * In a cluster, an unreplicated memory stream keeps the configurations of its consumers under this
 * name and its replica ID. `find` does not list these locations.
 */
export const memoryStreamFiles = "$MEMORY";

export interface StreamLocation {
  readonly account: string;
  readonly stream: string;
}

/** Orders streams by account and then by name. */
export function byLocation(
  { location: one }: FoundStream,
  { location: other }: FoundStream,
): number {
  const [first, second] =
    one.account === other.account ? [one.stream, other.stream] : [one.account, other.account];
  return first < second ? -1 : 1;
}

export interface StreamStoreOptions {
  readonly storage: "file" | "memory";
  readonly compression: "none" | "s2";
  /** The first sequence of a new stream. */
  readonly firstSequence: number;
  /** True if messages are acknowledged before they are synced (`persist_mode: async`). */
  readonly isAsync: boolean;
  /** True if messages lost in a power failure are replayed from the Raft log. */
  readonly isReplayable?: boolean;
  /** True if the messages and ids that a replica has on disk are deleted first. */
  readonly startsEmpty?: boolean;
  /**
   * True for a new stream, before `describeStream`. The store accepts changes, but none becomes
   * durable before the configuration does.
   */
  readonly isNew?: boolean;
  /** How message sizes are accounted; by default, according to `storage`. */
  readonly cost?: CostKind;
}

/** Identifies the replica of a clustered stream that a directory belongs to. */
export interface ReplicaMarker {
  readonly id: string;
  /**
   * True if other servers have replicas too, so that the files are valid only together with the
   * Raft log.
   */
  readonly isShared: boolean;
}

export interface FoundConsumer {
  readonly name: string;
  /** The stored configuration, or null if it is unreadable. */
  readonly description: Uint8Array | null;
}

/** A stream found in storage. Its properties may be read from disk on every access. */
export interface FoundStream {
  readonly location: StreamLocation;
  /**
   * The stored configuration. Null means that it is unreadable: the stream is damaged, stays on
   * disk and is reported.
   */
  readonly description: Uint8Array | null;
  /** Each iteration reads the disk as it goes. */
  readonly consumers: Iterable<FoundConsumer>;
  /** Null if the stream was created by a standalone server. */
  readonly replica: ReplicaMarker | null;
}

export interface Stores {
  /**
   * Lists all stored streams, or those of one account, sorted by account and name. A damaged stream
   * never hides another. Unfinished creations are deleted, so no asset may be in the process of
   * being created.
   */
  find(account?: string): readonly FoundStream[];
  /** Lists the consumers at a location that `find` does not list. Absent for stores in memory. */
  findConsumers?(location: StreamLocation): Iterable<FoundConsumer>;
  /**
   * Returns the directory of the account `owner` if `account` has none, and a release before 1.7.0
   * would have used that one for both. Absent for stores in memory.
   */
  sharedDirectory?(account: string, owner: string): string | null;
  /**
   * Stores or replaces a stream's configuration. `onDone` gets null once it is durable, or the
   * reason for a failure.
   */
  describeStream(location: StreamLocation, description: Uint8Array, onDone: OnDone): void;
  /**
   * Stores the replica marker. It is durable when `onDone` gets null, and no later than a
   * configuration that is stored after it.
   */
  markReplica(location: StreamLocation, marker: ReplicaMarker, onDone: OnDone): void;
  describeConsumer(
    location: StreamLocation,
    name: string,
    description: Uint8Array,
    onDone: OnDone,
  ): void;
  openMessages(location: StreamLocation, options: StreamStoreOptions): MessageStore;
  /** Like `openMessages`, in steps. Absent for stores in memory. */
  openMessagesGradually?(
    location: StreamLocation,
    options: StreamStoreOptions,
  ): Gradual<MessageStore>;
  openConsumer(location: StreamLocation, name: string): StateJournal;
  /** Opens the journal of a stream's mirror or source positions. It is deleted with the stream. */
  openOrigins(location: StreamLocation, storage: "file" | "memory"): StateJournal;
  /**
   * Opens the journal of removed messages' IDs, which is deleted with the stream. Returns null if
   * there is none and `isWanted` is false.
   */
  openIds(
    location: StreamLocation,
    storage: "file" | "memory",
    isWanted: boolean,
  ): StateJournal | null;
  /**
   * Removes a stream's files; its stores must be closed. The removal is durable when `onDone` gets
   * null. `isDeleted` means that the stream ends on all servers, so that its objects in the bucket
   * are deleted too.
   */
  removeStream(location: StreamLocation, onDone: OnDone, isDeleted?: boolean): void;
  /** Absent for stores in memory. */
  readonly archiveDeletions?: PendingDeletions;
  removeConsumer(location: StreamLocation, name: string, onDone: OnDone): void;
  /**
   * Moves a stream's files to `directory`, in the layout that a standalone server expects. Its
   * stores must be closed.
   */
  setAside(location: StreamLocation, directory: string, onDone: OnDone): void;
  /**
   * Syncs recovered data that may not be on disk. Must be called after the stores are opened and
   * before their contents are used. `onDone` may be called immediately; by then, any store whose
   * files could not be synced has failed.
   */
  syncFound(onDone: () => void): void;
  /** Called at the end of the turn to write the changes and start the syncs. */
  commitTurn(): void;
  /**
   * Called in the middle of a long turn to write and report the changes that need no sync, and to
   * start syncs for large batches.
   */
  commitPart(): void;
  readonly status: StoresStatus;
  close(): Promise<void>;
}

export type OnDone = (failure: string | null) => void;

export interface StoresStatus {
  /** The budget of the volume with the least room. */
  readonly space?: DiskBudget | undefined;
  /** The reason why JetStream's file storage is not working, or null if it is. */
  readonly failure: string | null;
  readonly syncs: number;
  /** Statistics on syncs that had to wait for others. */
  readonly waits: SyncWaits;
  /** The durations of syncs, in milliseconds. */
  readonly syncTimes: HistogramView;
  /** Absent if nothing is stored in files. It includes the syncs of the Raft journal. */
  readonly disk?: DiskStatus;
  /** Null or absent if there is no scrubber. */
  readonly scrub?: Readonly<ScrubStatus> | null;
  /** Absent if nothing is stored in files. */
  readonly deletions?: DeletionStatus;
}
