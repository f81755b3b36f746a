// Declares the durable list of streams that must still be deleted from the bucket. File stores keep
// it, and tiered storage implements it (tier/archive/archive-deletions.ts).

/** The deleted streams whose objects may still be in the bucket. */
export interface DeletionStatus {
  readonly streams: number;
  /** Why the latest attempt to delete them failed; null if it did not. */
  readonly problem: string | null;
}

/** One owner's copy of a stream in an archive. */
interface CopyLocation {
  readonly directory: string;
  readonly owner: string;
}

export interface PendingDeletions {
  /** The directories of the streams that this server has deleted within `deletion_delay`. */
  readonly delayedArchives: ReadonlySet<string>;
  /**
   * "unmarked": the stream is deleted, but the bucket does not show that yet. "unusable": the copy
   * is being restored or removed. Null if the bucket shows the copy's state.
   */
  stateOf(owner: string): "unmarked" | "unusable" | null;
  /**
   * Prepares the deletion of a restore's copy, in case the restore fails. Returns the reason if the
   * entry is not durable; it is then still carried out unless the server stops.
   */
  prepare(
    copy: CopyLocation,
    files: { readonly account: string; readonly stream: string },
  ): string | null;
  /**
   * Drops a prepared entry. Returns the reason if that is not durable, and the entry then stays.
   */
  cancel(owner: string): string | null;
  /** Starts a prepared deletion. Does nothing if it was cancelled. */
  confirm(owner: string): void;
  /**
   * Starts the deletion of a copy that has no files on this server, without a delay. Returns the
   * reason if the entry is not durable.
   */
  release(copy: CopyLocation): string | null;
}
