// Declares what differs between operating systems. Each system's file in this directory supplies
// these traits, and the rest of the host reads them from system.ts.

/** An open lock file. Disposing it releases the lock. */
export interface LockFile extends Disposable {
  /** Does not wait. Returns 0 on success, or the errno value. */
  tryLock(): number;
  /** Keeps the lock until the last write of a killed process has ended. */
  keepUntilExit?(): void;
}

export interface SystemTraits {
  /** Whether the host may use /proc, /sys and the system calls that only Linux has. */
  readonly isLinux: boolean;
  /** Whether one process can send SIGHUP, SIGTERM and the like to another. */
  readonly hasSignals: boolean;
  /** Whether files and sockets share a limited range of descriptor numbers. */
  readonly hasDescriptorLimit: boolean;
  /** Whether a directory can be opened and synced. */
  readonly syncsDirectories: boolean;
  /** Whether removing an open file always frees its name at once. */
  readonly unlinksOpenFiles: boolean;
  /** The fcntl command that must replace fsync to reach the disk, or null if fsync suffices. */
  readonly fullSyncCommand: number | null;
  /** Whether a socket address begins with its length. */
  readonly hasAddressLength: boolean;
  /** MSG_DONTWAIT. */
  readonly dontWaitFlag: number;
  /** Throws the system error. */
  openLockFile(path: string, mode: number): LockFile;
  /** Implements `Disk.syncVolumeNow`. Throws DiskError. */
  syncVolume(path: string): void;
  /** Throws the system error. */
  rename(from: string, to: string): void;
  /** Separates the parts of a path with `/`, as the other modules expect. */
  withSlashes(path: string): string;
  /** Reads an environment variable, or the system's equivalent of it. */
  environment(name: string): string | undefined;
}
