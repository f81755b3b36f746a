// Declares what logs and journals need from the redo log, which lets small writes to many files
// share one sync.

/**
 * A larger write is synced in its own file, because writing it twice would cost more than the sync,
 * unless latency limits the device.
 */
export const maxSharedWriteBytes: number = 32 * 1024;

/** A file that has records in the redo log. */
export interface SharedFile {
  readonly path: string;
  /** The directory that contains the file. */
  readonly directory: string;
  /** The path and header checksums with which each of the file's redo records starts. */
  readonly identity: Uint8Array;
  /**
   * True if the file's owner has failed. The file may then lack data that its redo records contain.
   */
  readonly isSuspect: boolean;
  /**
   * Makes the shared writes durable in the file itself. `onDone` may be called at once. After a
   * failure, `isSuspect` is true.
   */
  secure(onDone: () => void): void;
}

/** Collects the writes that one sync of the redo log makes durable. */
export interface RedoBatch {
  /**
   * Returns the identity of a file whose header has two copies in its first `headBytes`. Throws
   * DiskError.
   */
  identify(path: string, headBytes: number): Uint8Array;
  /**
   * Copies a write that has been made to `file` at `offset`. Returns false if the redo log has no
   * space for it. If `onDone` receives false, the redo log has failed and the caller must sync its
   * own file.
   */
  add(
    file: SharedFile,
    offset: number,
    parts: readonly Uint8Array[],
    onDone: (isDurable: boolean) => void,
  ): boolean;
  /** Writes the batch and starts its sync. */
  commit(): void;
}

export interface Redo {
  /** False while the next batch must wait for one that is being written. */
  readonly hasRoom: boolean;
  /** The number of records that are being written. */
  readonly pendingRecords: number;
  /**
   * True if the redo log is usable, and saving a wait for the device is worth writing data twice.
   */
  readonly isLatencyBound: boolean;
  /** The device's latency without a queue, or null if it has not been measured. */
  readonly baseMillis: number | null;
  /** Returns null if the redo log is full or unusable at the moment. */
  begin(): RedoBatch | null;
  /** True if the redo log has records of files in the directory. */
  hasRecordsOf(directory: string): boolean;
  /**
   * Calls `onDone` asynchronously, once the directory's records are durably deleted or an attempt
   * at that has failed.
   */
  release(directory: string, onDone: () => void): void;
  /** Has the records written so far leave the disk within half a minute. No writer waits for it. */
  expireCopies(): void;
  /**
   * Rewrites the suspect files of a directory from their records. Call it before recovering them.
   * Throws DiskError.
   */
  repair(directory: string): void;
}
