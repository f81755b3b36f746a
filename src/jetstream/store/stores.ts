// The contract of where assets live: opens the stores of streams and consumers, keeps their descriptions, finds them
// again after a restart. One implementation in memory, one on disk; the file one also serves memory streams of a server
// (their descriptions are not kept).

import type { HistogramView } from "../../base/histogram.ts";
import type { SyncWaits } from "../../storage/file/sync-gate.ts";
import type { CostKind } from "./message-cost.ts";
import type { MessageStore } from "./message-store.ts";
import type { ScrubStatus } from "./scrubber.ts";
import type { StateJournal } from "./state-journal.ts";

/** Replicas whose stream's own folder is taken have their files below a name that no account has. */
export const replicaFiles = "$REPLICAS";

export interface StreamLocation {
  readonly account: string;
  readonly stream: string;
}

export interface StreamStoreOptions {
  readonly storage: "file" | "memory";
  readonly compression: "none" | "s2";
  /** The first sequence of a new stream. */
  readonly firstSequence: number;
  /** Acknowledged before it is synced: `persist_mode: async`. */
  readonly isAsync: boolean;
  /** What is lost with the power is told again by the log of its replicas. */
  readonly isReplayable?: boolean;
  /** A new stream, to be described next: it takes changes already, and none gets durable before its description is. */
  readonly isNew?: boolean;
  /** How messages are counted; left out: as the storage does. */
  readonly cost?: CostKind;
}

/** Which replica of a cluster's stream the files are. */
export interface ReplicaMarker {
  readonly id: string;
  /** Other servers have replicas, too: what is in the files is only right with their log. */
  readonly isShared: boolean;
}

export interface FoundConsumer {
  readonly name: string;
  /** The description as it was written; null when it could not be read. */
  readonly description: Uint8Array | null;
}

/** What is in it may be read anew each time that it is asked for. */
export interface FoundStream {
  readonly place: StreamLocation;
  /** Null when it could not be read: the asset is damaged, stays on disk, and is reported. */
  readonly description: Uint8Array | null;
  readonly consumers: readonly FoundConsumer[];
  /** Null: it was made by a server alone. */
  readonly replica: ReplicaMarker | null;
}

export interface Stores {
  /**
   * Everything on disk, or all of one account, sorted by account and name. A damaged one never hides another. What a
   * creation left unfinished goes: nobody may be creating something there.
   */
  find(account?: string): readonly FoundStream[];
  /** Durable when onDone is called with null; else the reason. Replaces a former one. */
  describeStream(place: StreamLocation, description: Uint8Array, onDone: OnDone): void;
  /** Durable when onDone is called with null, and not later than a description that is given after it. */
  markReplica(place: StreamLocation, marker: ReplicaMarker, onDone: OnDone): void;
  describeConsumer(
    place: StreamLocation,
    name: string,
    description: Uint8Array,
    onDone: OnDone,
  ): void;
  openMessages(place: StreamLocation, options: StreamStoreOptions): MessageStore;
  openConsumer(place: StreamLocation, name: string, storage: "file" | "memory"): StateJournal;
  /** Where a stream stands in its mirror's or sources' origins. Goes with the stream. */
  openOrigins(place: StreamLocation, storage: "file" | "memory"): StateJournal;
  /** The stores must be closed. Durable when onDone is called. */
  /** Ids of messages that are gone. Goes with the stream. Null: nothing was written yet, and it is not wanted. */
  openIds(
    place: StreamLocation,
    storage: "file" | "memory",
    isWanted: boolean,
  ): StateJournal | null;
  removeStream(place: StreamLocation, onDone: OnDone): void;
  removeConsumer(place: StreamLocation, name: string, onDone: OnDone): void;
  /** The stores must be closed. Its files go to another folder, below which a server alone finds them as its own. */
  setAside(place: StreamLocation, directory: string, onDone: OnDone): void;
  /**
   * After stores were opened and before anything in them is used: what was found there and may not be on disk is made
   * durable. Calls onDone when that is done, maybe at once; stores whose files cannot be synced have failed then.
   */
  syncFound(onDone: () => void): void;
  /** End of turn: writes what was changed and starts the syncs. */
  commitTurn(): void;
  /** In the middle of a long turn: what is promised without a sync is written and told now. */
  commitPart(): void;
  readonly status: StoresStatus;
  close(): Promise<void>;
}

export type OnDone = (failure: string | null) => void;

export interface StoresStatus {
  /** Null: files work. Else why JetStream's files do not. */
  readonly failure: string | null;
  readonly syncs: number;
  /** Syncs that had to wait for others. */
  readonly waits: SyncWaits;
  /** In milliseconds. */
  readonly syncTimes: HistogramView;
  /** Null or absent: there is no scrubber. */
  readonly scrub?: Readonly<ScrubStatus> | null;
}
