// Syncs one log's files and directory in the background. A completed sync covers everything written
// before it started. This module tracks the durable position, and deletes files once the change
// that made them obsolete is durable. A small write can become durable through the redo log
// instead, and its file is then synced later.

import { assert } from "../../base/assert.ts";
import { failureOf } from "../../base/server-error.ts";
import { Spares } from "../../base/spares.ts";
import type { WatchedSync } from "../file/disk-progress.ts";
import { FileSync } from "../file/file-sync.ts";
import type { RewrittenTail } from "../log-tail.ts";
import type { RedoBatch, SharedFile } from "../redo/redo.ts";
import type { LogDeps } from "./log-deps.ts";

/** The maximum number of concurrent syncs per log. */
const maxSyncs = 2;
const noPaths: readonly string[] = [];

export interface LogSyncOwner {
  /** Reports that all changes up to `ticket` are durable. */
  onSynced(ticket: number): void;
  /** See `awaitsWrites`. */
  onWritten(ticket: number): void;
  onFailed(reason: string): void;
}

/** A sync in progress, with the ticket and log position that will be durable when it completes. */
interface RunningSync extends WatchedSync {
  ticket: number;
  segment: number;
  offset: number;
  mark: number;
  sinceMillis: number;
  /** The number of file and directory syncs that are still outstanding. */
  left: number;
  /** The last file that this sync covers. It is null while the redo log is synced instead. */
  path: string | null;
}

const spareSyncs: Spares<RunningSync> = new Spares(() => ({
  ticket: 0,
  segment: 0,
  offset: 0,
  mark: 0,
  sinceMillis: 0,
  dueMillis: 0,
  syncBytes: 0,
  left: 0,
  path: null,
}));

/** A write to the end of the log's current file. */
export interface SharedWrite {
  readonly path: string;
  /** The length of the file's header. */
  readonly headBytes: number;
  readonly offset: number;
  readonly parts: readonly Uint8Array[];
}

interface PendingDeletion {
  readonly path: string;
  /** The ticket of the change that makes the file obsolete. */
  readonly ticket: number;
}

export class LogSync {
  readonly #deps: LogDeps;
  readonly #directory: string;
  readonly #owner: LogSyncOwner;
  /** Files written to since their last sync. */
  #unsynced: string[] = [];
  /** Files of running syncs that may have been deleted in the meantime. */
  readonly #forgotten: Set<string> = new Set();
  /** Directories with unsynced entries. */
  readonly #directories: string[] = [];
  /** The log is durable up to this segment and offset. */
  segment = 0;
  offset = 0;
  /** True if the durable position has advanced since the last sync marker was written. */
  hasMoved = true;
  /** All changes up to this ticket are durable and covered by a durable sync marker. */
  marked = 0;
  /** The duration of the last sync of the log's own files. */
  lastMillis = 0;
  /**
   * The ticket of the last sync that took effect: marked <= #writtenMark <= #synced <= the tickets
   * in `#running`.
   */
  #synced = 0;
  /** The value that `marked` takes once the data written so far is durable. */
  #unsyncedBytes = 0;
  #writtenMark = 0;
  /** The end of the last write. */
  #writtenSegment = 0;
  #writtenPosition = 0;
  /**
   * In start order, which is also that of their tickets. A sync that completes early takes effect
   * only after the earlier ones.
   */
  readonly #running: RunningSync[] = [];
  #hasFailed = false;
  #pendingDeletions: PendingDeletion[] = [];
  #waiting: (() => void)[] = [];
  /**
   * The file that was synced last. Its header and directory entry are durable, so redo records can
   * refer to it.
   */
  #syncedPath: string | null = null;
  #shared: SharedFile | null = null;
  /** The file with writes that only the redo log covers, or null if a sync has started since. */
  #sharedPath: string | null = null;
  /** Callers that wait for a sync and all earlier ones to end. */
  #securing: { readonly sync: RunningSync; readonly onDone: () => void }[] = [];
  #isAbandoned = false;
  /** Created on first use, because many logs are never written. */
  #fileSync: FileSync<RunningSync> | null = null;

  constructor(deps: LogDeps, directory: string, owner: LogSyncOwner) {
    this.#deps = deps;
    this.#directory = directory;
    this.#owner = owner;
  }

  get isRunning(): boolean {
    return this.#running.length > 0;
  }

  /** The ticket that is durable once the running syncs have ended. */
  get covered(): number {
    return this.#running.at(-1)?.ticket ?? this.#synced;
  }

  /** True if another sync may start. */
  get hasRoom(): boolean {
    return this.#running.length < maxSyncs;
  }

  /** True if there are writes that no started sync covers. */
  get isBehind(): boolean {
    return this.#unsynced.length > 0 || this.#directories.length > 0;
  }

  /**
   * True if everything written is durable, or will be after the running syncs, without the help of
   * the redo log.
   */
  get isSelfContained(): boolean {
    return !this.isBehind && this.#sharedPath === null;
  }

  /**
   * True if the redo log could make all unsynced writes durable, given that the caller still has
   * those to `path`. Earlier writes must be durable or in the redo log too, so that a replay leaves
   * no gap.
   */
  canShare(path: string): boolean {
    const unsynced = this.#unsynced;
    return (
      this.#running.every(isShared) &&
      this.#syncedPath === path &&
      this.#directories.length === 0 &&
      (unsynced.length === 0 || (unsynced.length === 1 && unsynced[0] === path))
    );
  }

  /**
   * Whether the last write, or the recovered log, ended at this position. Owners check their own
   * offset against it.
   */
  endsAt(segment: number, offset: number): boolean {
    return segment === this.#writtenSegment && offset === this.#writtenPosition;
  }

  /** Records that the owner has failed and starts no more syncs. */
  abandon(): void {
    this.#isAbandoned = true;
  }

  /** Sets the end of the log after recovery. Everything before it is durable, except for `tail`. */
  setEnd(segment: number, offset: number, tail: RewrittenTail | null): void {
    this.segment = tail?.segment ?? segment;
    this.offset = tail?.offset ?? offset;
    this.#writtenSegment = segment;
    this.#writtenPosition = offset;
    const paths = tail?.paths ?? [];
    for (const path of paths) {
      this.#deps.rewriting.syncLater(path, (reason) => this.#owner.onFailed(reason));
    }
    // The last file is synced with the next write to it.
    this.#unsynced.push(...paths.slice(0, -1));
  }

  /** Records a write. `isMarked` means that it included a sync marker. */
  wrote(path: string, segment: number, offset: number, isMarked: boolean): void {
    if (this.#unsynced.at(-1) !== path) {
      this.#unsynced.push(path);
    }
    this.#unsyncedBytes += Math.max(
      0,
      offset - (segment === this.#writtenSegment ? this.#writtenPosition : 0),
    );
    this.#writtenSegment = segment;
    this.#writtenPosition = offset;
    if (isMarked) {
      this.hasMoved = false;
      this.#writtenMark = this.#synced;
    }
  }

  /** Includes a file in the next sync, for a change that is not at the end of the log. */
  touched(path: string): void {
    // A compacted file has the path of one that was forgotten.
    this.#forgotten.delete(path);
    if (!this.#unsynced.includes(path)) {
      this.#unsynced.unshift(path);
    }
  }

  /** Stops syncing a file whose contents are durable elsewhere and that may be deleted. */
  forget(path: string): void {
    this.#unsynced = this.#unsynced.filter((other) => other !== path);
    if (this.isRunning) {
      this.#forgotten.add(path);
    }
  }

  /** Creates the log's directory if it is missing. */
  makeDirectory(): void {
    this.#directories.push(...this.#deps.directories.make(this.#directory));
  }

  madeFile(): void {
    // The new file may have the path of an earlier one, but not its identity.
    this.#shared = null;
    if (!this.#directories.includes(this.#directory)) {
      this.#directories.push(this.#directory);
    }
  }

  /** Deletes the file once `ticket` is durable. */
  removeLater(path: string, ticket: number): void {
    this.#pendingDeletions.push({ path, ticket });
  }

  start(ticket: number): void {
    const unsynced = this.#unsynced;
    const directories = this.#directories;
    if (this.#sharedPath !== null && !unsynced.includes(this.#sharedPath)) {
      unsynced.unshift(this.#sharedPath);
    }
    if (unsynced.length + directories.length === 0) {
      return;
    }
    const sync = this.#upToWritten(ticket);
    this.#running.push(sync);
    this.#run(sync, unsynced.splice(0), directories.length === 0 ? noPaths : directories.splice(0));
  }

  /**
   * Like `start`, but through the redo log if it has space. `write` must be all that is unsynced;
   * see `canShare`.
   */
  share(ticket: number, batch: RedoBatch, { path, headBytes, offset, parts }: SharedWrite): void {
    assert(this.canShare(path), "the redo log would not cover all unsynced writes");
    if (this.#shared?.path !== path) {
      this.#shared = null;
      // After a read error the file is synced separately.
      failureOf(() => {
        this.#shared = this.#sharedFile(path, batch.identify(path, headBytes));
      });
    }
    const sync = this.#upToWritten(ticket);
    const onDone = (isDurable: boolean): void => {
      if (isDurable) {
        this.#ended(sync, null);
      } else {
        this.#run(sync, [path], []);
      }
    };
    if (this.#shared === null || !batch.add(this.#shared, offset, parts, onDone)) {
      this.start(ticket);
      return;
    }
    this.#unsynced.length = 0;
    this.#sharedPath = path;
    this.#running.push(sync);
  }

  /**
   * For owners that acknowledge without a sync. Returns false if the operating system has all
   * writes so far. Otherwise the disk is stalled, and `onWritten` receives the ticket when it has
   * them.
   */
  awaitsWrites(ticket: number): boolean {
    const { queue } = this.#deps.disk;
    // An earlier call of this turn may have waited for the queue, and found an error.
    if (queue === undefined || !(queue.isStalled || queue.failure !== null)) {
      return false;
    }
    queue.whenWritten((failure) => {
      if (failure !== null) {
        this.#owner.onFailed(failure.message);
      } else if (!this.#isAbandoned) {
        this.#owner.onWritten(ticket);
      }
    });
    return true;
  }

  /** Resolves when no sync is running. */
  ended(): Promise<void> {
    return this.isRunning
      ? new Promise((resolve) => {
          this.#waiting.push(resolve);
        })
      : Promise.resolve();
  }

  #upToWritten(ticket: number): RunningSync {
    assert(ticket >= this.covered, "a sync covers less than the one before it");
    const sync = spareSyncs.take();
    sync.ticket = ticket;
    sync.segment = this.#writtenSegment;
    sync.offset = this.#writtenPosition;
    sync.mark = this.#writtenMark;
    sync.sinceMillis = this.#deps.clock.monotonicMillis();
    sync.left = 1;
    sync.path = null;
    return sync;
  }

  #run(sync: RunningSync, paths: readonly string[], directories: readonly string[]): void {
    sync.left = paths.length + directories.length;
    sync.path = paths.at(-1) ?? "";
    this.#sharedPath = null;
    this.#deps.group.onSyncStarted();
    sync.syncBytes = this.#unsyncedBytes;
    this.#unsyncedBytes = 0;
    this.#deps.progress.begin(sync);
    this.#fileSync ??= this.#newFileSync();
    for (const path of paths) {
      this.#fileSync.start(path, sync);
    }
    for (const path of directories) {
      this.#syncDirectory(path, sync);
    }
  }

  #newFileSync(): FileSync<RunningSync> {
    return new FileSync({
      gate: this.#deps.gate,
      files: this.#deps.files,
      isWanted: (path) => !this.#forgotten.has(path),
      onDone: (sync, failure) => this.#ended(sync, failure),
    });
  }

  #syncDirectory(path: string, sync: RunningSync): void {
    this.#deps.directories.sync(path, (failure) => this.#ended(sync, failure?.message ?? null));
  }

  #sharedFile(path: string, identity: Uint8Array): SharedFile {
    const isSuspect = (): boolean => this.#hasFailed || this.#isAbandoned;
    return {
      path,
      directory: this.#directory,
      identity,
      get isSuspect() {
        return isSuspect();
      },
      secure: (onDone) => (isSuspect() ? onDone() : this.#secure(onDone)),
    };
  }

  /**
   * Syncs the shared writes in their own file. This takes its place among the log's syncs, so that
   * no error goes unnoticed.
   */
  #secure(onDone: () => void): void {
    const path = this.#sharedPath;
    const last = this.#running.at(-1);
    if (path === null) {
      if (last === undefined) {
        onDone();
      } else {
        this.#securing.push({ sync: last, onDone });
      }
      return;
    }
    // The durable position stays where the earlier syncs leave it.
    const { ticket, segment, offset, mark } = last ?? {
      ticket: this.#synced,
      segment: this.segment,
      offset: this.offset,
      mark: this.marked,
    };
    const sync = { ...this.#upToWritten(ticket), segment, offset, mark };
    this.#running.push(sync);
    this.#securing.push({ sync, onDone });
    this.#run(sync, [path], []);
  }

  #ended(sync: RunningSync, failure: string | null): void {
    sync.left--;
    if (sync.left === 0 && sync.path !== null) {
      this.#deps.group.onSyncEnded();
      this.#deps.progress.end(sync);
    }
    if (failure !== null && !this.#hasFailed) {
      // Earlier writes may be lost too, even if their own syncs report success.
      this.#hasFailed = true;
      this.#owner.onFailed(failure);
    }
    while (this.#running[0]?.left === 0) {
      this.#settle(this.#running.shift());
    }
    if (this.#securing.length > 0) {
      this.#reportSecured();
    }
    if (this.isRunning || (this.#forgotten.size === 0 && this.#waiting.length === 0)) {
      return;
    }
    this.#forgotten.clear();
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const resolve of waiting) {
      resolve();
    }
  }

  #reportSecured(): void {
    const done = this.#securing.filter(({ sync }) => !this.#running.includes(sync));
    this.#securing = this.#securing.filter((one) => !done.includes(one));
    for (const { onDone } of done) {
      onDone();
    }
  }

  #settle(sync: RunningSync | undefined): void {
    if (sync === undefined || this.#hasFailed) {
      return;
    }
    const { ticket, segment, offset, mark, sinceMillis } = sync;
    const { group, clock } = this.#deps;
    if (sync.path !== null) {
      this.lastMillis = clock.monotonicMillis() - sinceMillis;
      group.syncTimes.add(this.lastMillis);
      this.#syncedPath = sync.path;
      // `#securing` recognizes a sync by its identity.
      if (this.#securing.length === 0) {
        spareSyncs.give(sync);
      }
    }
    this.hasMoved = this.hasMoved || this.segment !== segment || this.offset !== offset;
    this.segment = segment;
    this.offset = offset;
    this.marked = mark;
    this.#synced = ticket;
    if (this.#pendingDeletions.length > 0) {
      this.#deletePending(ticket);
    }
    this.#owner.onSynced(ticket);
  }

  #deletePending(ticket: number): void {
    const { files, log } = this.#deps;
    const due = this.#pendingDeletions.filter((deletion) => deletion.ticket <= ticket);
    this.#pendingDeletions = this.#pendingDeletions.filter((deletion) => deletion.ticket > ticket);
    for (const { path } of due) {
      const failure = failureOf(() => files.remove(path));
      if (failure !== null) {
        // The file contains no live data, and the next startup finds it again.
        log.warn(`JetStream: ${failure.message}`);
      }
    }
  }
}

function isShared({ path }: RunningSync): boolean {
  return path === null;
}
