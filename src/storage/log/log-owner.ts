// Defines what the owner of a segmented log provides: the state from which the log continues, and
// the callbacks for its events.

import type { Sealer } from "../crypto/sealing.ts";
import type { Segment } from "../segment/segment.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import type { LogDeps } from "./log-deps.ts";
import type { LogEnd } from "./log-writer.ts";

export interface LogOwner {
  /**
   * Returns the first message at or after `from` that has not been removed, or Infinity if there is
   * none.
   */
  nextPresent(from: number): number;
  /** Reports that a message that has not been removed is missing from its segment. */
  onMissing(sequence: number): void;
  /**
   * Reports that a leading segment has left the log. The owner must pass it to `deleteLater`, now
   * or later, in this order.
   */
  onDropped(segment: Segment): void;
  /**
   * Reports that the files of dropped segments must be deleted now, because they may contain a
   * message that is being erased.
   */
  onErasing(): void;
  /**
   * Syncs the changes so far, and calls `onDone` when the files of the dropped segments are
   * deleted. It is not called if the log fails first.
   */
  whenSynced(onDone: () => void): void;
  /** Called before a batch is written. Throws DiskError. */
  beforeWrite(): void;
  /** Called when `synced` has advanced. */
  onSynced(): void;
  /**
   * Called when all changes so far have been written or put in a closed batch, so that the log
   * matches the owner's state.
   */
  onWritten(): void;
  /** Called when `durable` has advanced: those changes are synced or, in a relaxed log, written. */
  onDurable(): void;
  /** Reports that no further change will become durable. Called at most once. */
  onFailed(reason: string): void;
}

export interface SegmentedLogContext extends LogEnd {
  readonly deps: LogDeps;
  readonly directory: string;
  readonly sealer: Sealer | null;
  /** In a relaxed log, a change counts as durable once it is written, and is synced later. */
  readonly isRelaxed: boolean;
  /**
   * A Raft log contains the same changes, so a busy log collects those of several turns in one
   * write.
   */
  readonly isReplayable?: boolean;
  /** The existing segments; writing continues in the last one. The list is empty for a new log. */
  readonly list: SegmentList;
  readonly firstSequence: number;
  /** No new segment gets a lower number. */
  readonly firstSegment?: number;
}
