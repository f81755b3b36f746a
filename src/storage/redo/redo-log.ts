// Manages the redo log: at most two files with copies of recent small writes, so that one sync
// makes writes to many files durable. A redo file is retired by syncing the files that it covers
// and then deleting or recycling it. Startup replays the redo files that are left.

import { assert } from "../../base/assert.ts";
import { trampoline } from "../../base/lists.ts";
import { DiskError, failureOf, type ServerError } from "../../base/server-error.ts";
import { Timer } from "../../base/timer.ts";
import { failureReasonOf } from "../contained-bug.ts";
import { encodeJournalHead, journalPath } from "../file/journal-format.ts";
import type { LogDeps } from "../log/log-deps.ts";
import { newSalt } from "../log/record-checksum.ts";
import { removeSpares, type Spare, WalFile } from "../wal/wal-file.ts";
import type { Redo, RedoBatch, SharedFile } from "./redo.ts";
import { type RedoRecord, readRedo, redoMagic, replay } from "./redo-format.ts";
import { type RedoTarget, RedoWriter } from "./redo-writer.ts";

const redoName = ".redo";
/** A redo file is retired at this age, even if it is not full. */
const maxRedoAgeMillis = 10_000;
/** After an error, the redo log is not used for this long, and retiring is not attempted again. */
const retryMillis = 5000;
/**
 * A redo file is created only if the volume has space for this many, so that it does not take the
 * space that streams need.
 */
const minFreeFiles = 4;
/**
 * Retiring syncs one file at a time per this many files, to leave threads for the syncs that
 * clients wait for.
 */
const filesPerSync = 64;
const maxRetiringSyncs = 16;
/**
 * A log waits while retiring syncs its file, so redo files are smaller where retiring is cheap:
 * this size for each covered file, or for each millisecond of the device's latency, and at least
 * `minRedoFileBytes`.
 */
const redoBytesPerCost = 1024 * 1024;
const minRedoFileBytes = 4 * 1024 * 1024;
/** The spare is deleted when there has been no redo file for this long. */
const spareMillis = 500;
/**
 * A file is deleted after this many uses, because its end may still contain removed messages from
 * the first one.
 */
const maxUses = 32;
/**
 * After a purge or the deletion of a stream, a file is not used again once its first use began this
 * long ago. Its last use ends `maxRedoAgeMillis` later at most.
 */
const maxReuseMillis = 12_000;

type CoveredFile = Pick<SharedFile, "path" | "directory" | "isSuspect" | "secure">;

interface RedoFile {
  readonly path: string;
  /** The files that may still depend on the records. */
  readonly covered: Set<CoveredFile>;
  /**
   * The directories of all files that have records, including those from earlier uses of a recycled
   * file.
   */
  readonly directories: Set<string>;
  /** Null if this is not a file that the process has been writing. */
  readonly wal: WalFile | null;
  /** How often the file may still be recycled. */
  usesLeft: number;
  /** The monotonic time at which its first use began. */
  readonly createdMillis: number;
}

interface Waiting {
  /** Null waits for all records. */
  readonly directory: string | null;
  readonly onDone: () => void;
}

export class RedoLog implements Redo {
  readonly #deps: LogDeps;
  readonly #directory: string;
  /** Oldest first. */
  readonly #files: RedoFile[] = [];
  #writer: RedoWriter;
  /** The last file, unless that is waiting to be retired. */
  #target: RedoTarget | null = null;
  #generation = 0;
  #spare: (Spare & Pick<RedoFile, "directories" | "usesLeft" | "createdMillis">) | null = null;
  /** `maxReuseMillis` applies until this time. */
  #expiringUntilMillis = Number.NEGATIVE_INFINITY;
  #isIdle = false;
  /** Ends the target at its maximum age or, if there is no file, sets `#isIdle`. */
  readonly #ageTimer = new Timer();
  readonly #pause = new Timer();
  #isRetiring = false;
  /** True if the oldest file is retired as soon as its last batches have ended. */
  #awaitsWrites = false;
  #isClosed = false;
  #waiting: Waiting[] = [];

  /**
   * Replays and deletes the files of an earlier process. Throws DiskError if one of them cannot be
   * read.
   */
  constructor(deps: LogDeps, directory: string) {
    this.#deps = deps;
    this.#directory = directory;
    this.#writer = this.#newWriter();
    removeSpares(deps, directory);
    for (const path of this.#paths().filter((one) => deps.disk.exists(one))) {
      this.#recover(path);
    }
  }

  get hasRoom(): boolean {
    return this.#writer.wal.hasRoom;
  }

  get pendingRecords(): number {
    return this.#writer.pendingRecords;
  }

  get isLatencyBound(): boolean {
    return !this.#pause.isRunning && this.#writer.wal.isLatencyBound;
  }

  get baseMillis(): number | null {
    return this.#writer.wal.baseMillis;
  }

  begin(): RedoBatch | null {
    if (this.#target === null) {
      this.#create();
    }
    return this.#target && this.#writer.begin(this.#target);
  }

  hasRecordsOf(directory: string): boolean {
    return [...this.#files, this.#spare].some((file) => file?.directories.has(directory));
  }

  release(directory: string, onDone: () => void): void {
    this.#waiting.push({ directory, onDone });
    this.#deps.timers.endOfTurn(() => {
      if (this.#files.at(-1)?.directories.has(directory) === true) {
        this.#endWriter();
      }
      this.#retireNext();
    });
  }

  expireCopies(): void {
    const now = this.#deps.clock.monotonicMillis();
    this.#expiringUntilMillis = now + maxReuseMillis + 2 * maxRedoAgeMillis;
  }

  repair(directory: string): void {
    if (this.#writer.isWritingSuspect(directory)) {
      // Recovery could truncate the file before that record, and a replay would then overwrite
      // newer data.
      throw new DiskError("EBUSY", `open ${directory}: the redo log is still being written`);
    }
    for (const file of this.#files) {
      const isNeeded =
        file.directories.has(directory) &&
        [...file.covered].some((one) => one.isSuspect && one.directory === directory);
      const failures = isNeeded ? this.#repairSuspects(file) : [];
      for (const [covered, failure] of failures) {
        if (covered.directory === directory) {
          throw failure;
        }
      }
    }
  }

  /**
   * Retires all files. If that fails, the shutdown does not count as clean, and the next startup
   * replays them.
   */
  async close(): Promise<void> {
    this.#isClosed = true;
    await new Promise<void>((onDone) => {
      this.#waiting.push({ directory: null, onDone });
      this.#endWriter();
      this.#retireNext();
    });
    this.#pause.close();
    this.#ageTimer.stop();
    const { assets } = this.#deps;
    assets.opened();
    assets.closed(this.#files.length === 0);
  }

  #paths(): readonly string[] {
    return [0, 1].map((turn) => journalPath(this.#directory, redoName, turn));
  }

  // --- startup

  #recover(path: string): void {
    const { assets, disk, log } = this.#deps;
    // After a clean shutdown the file is outdated: an earlier release, which ignores it, has used
    // the store in the meantime.
    const records = assets.mayBeUnsynced ? this.#read(path) : [];
    const failures = replay(this.#deps, this.#directory, records);
    if (failures.size === 0) {
      disk.remove(path);
      disk.syncDirectoryNow(this.#directory);
      return;
    }
    for (const failure of failures.values()) {
      log.error(`JetStream: cannot replay ${path}: ${failure.message}`);
    }
    const directoryOf = (relativePath: string): string => {
      const full = `${this.#directory}/${relativePath}`;
      return full.slice(0, full.lastIndexOf("/"));
    };
    const covered = [...failures.keys()].map((relativePath) => ({
      path: `${this.#directory}/${relativePath}`,
      directory: directoryOf(relativePath),
      isSuspect: true,
      secure: (onDone: () => void) => onDone(),
    }));
    const directories = new Set(records.map((record) => directoryOf(record.path)));
    this.#files.push(fileToRetire(path, new Set(covered), directories));
    this.#pauseAfterError();
  }

  #read(path: string): readonly RedoRecord[] {
    const { records, isDamaged } = readRedo(this.#deps, path);
    if (isDamaged) {
      this.#deps.log.error(
        `JetStream: ${path} is damaged: if the power failed, the latest messages and acknowledgements may be lost`,
      );
    }
    return records;
  }

  // --- writing

  #newWriter(): RedoWriter {
    return new RedoWriter(this.#deps, this.#directory, (failure) => this.#onBatchEnded(failure));
  }

  #create(): void {
    const { space, redoFileBytes } = this.#deps;
    const path = this.#paths().find((free) => this.#files.every((used) => used.path !== free));
    if (path === undefined || this.#pause.isRunning || this.#isClosed) {
      return;
    }
    const failure = failureOf(() => {
      if (space.roomBytes < minFreeFiles * redoFileBytes) {
        this.#pauseAfterError();
      } else {
        this.#beginFile(path);
      }
    });
    if (failure !== null) {
      this.#onWriteFailed(failure.message);
    }
  }

  #beginFile(path: string): void {
    const { timers, random, checksum, clock } = this.#deps;
    const spare = this.#spare !== null && this.#mayReuse(this.#spare) ? this.#spare : null;
    this.#spare = spare === null ? this.#spare : null;
    const salt = newSalt(random);
    const head = encodeJournalHead(salt, ++this.#generation, checksum, redoMagic);
    const wal = new WalFile(path, this.#generation, head, spare ?? undefined);
    const covered = new Set<CoveredFile>();
    const directories = spare?.directories ?? new Set();
    this.#files.push({
      path,
      covered,
      directories,
      wal,
      usesLeft: (spare?.usesLeft ?? maxUses) - 1,
      createdMillis: spare?.createdMillis ?? clock.monotonicMillis(),
    });
    const onRecord = (shared: SharedFile): void => {
      if (!covered.has(shared)) {
        covered.add(shared);
        directories.add(shared.directory);
      }
    };
    this.#target = { wal, salt, onRecord };
    this.#isIdle = false;
    this.#ageTimer.start(timers, maxRedoAgeMillis, () => this.#endWriter());
  }

  /** An erasure that waits for a file's deletion must not have to wait for its next use too. */
  #mayReuse({ createdMillis }: Pick<RedoFile, "createdMillis">): boolean {
    const now = this.#deps.clock.monotonicMillis();
    const isExpired = now < this.#expiringUntilMillis && now - createdMillis > maxReuseMillis;
    return this.#waiting.length === 0 && !isExpired;
  }

  get #isFull(): boolean {
    const cost = Math.max(this.#files.at(-1)?.covered.size ?? 0, this.baseMillis ?? 0);
    const bytes = Math.max(minRedoFileBytes, cost * redoBytesPerCost);
    return (this.#target?.wal.end ?? 0) >= Math.min(bytes, this.#deps.redoFileBytes);
  }

  #onBatchEnded(failure: string | null): void {
    if (failure !== null) {
      this.#writer = this.#newWriter();
      for (const file of this.#files) {
        file.usesLeft = 0;
      }
      this.#onWriteFailed(failure);
      this.#endWriter();
    } else if (this.#isFull) {
      this.#endWriter();
      if (this.#spare !== null && this.#target === null && this.#mayReuse(this.#spare)) {
        // Only one spare is kept, and the full file is about to become the next.
        this.#create();
      }
    } else if (this.#awaitsWrites) {
      this.#retireNext();
    }
    this.#deps.group.onRedoIdle();
  }

  #onWriteFailed(reason: string): void {
    this.#deps.log.warn(`JetStream: ${reason}: streams are synced separately for now`);
    this.#pauseAfterError();
  }

  #pauseAfterError(): void {
    this.#pause.ensure(this.#deps.timers, retryMillis, () => this.#retireNext());
  }

  #endWriter(): void {
    this.#target = null;
    this.#ageTimer.stop();
    this.#retireNext();
  }

  // --- retiring

  #retireNext(): void {
    if (
      this.#spare !== null &&
      !this.#isRetiring &&
      (this.#isIdle || !this.#mayReuse(this.#spare))
    ) {
      const { path, directories } = this.#spare;
      this.#spare = null;
      this.#files.unshift(fileToRetire(path, new Set(), directories));
    }
    this.#notify(({ directory }) =>
      directory === null ? this.#files.length === 0 : !this.hasRecordsOf(directory),
    );
    const [file] = this.#files;
    if (file === undefined || file.wal === this.#target?.wal || this.#isRetiring) {
      return;
    }
    this.#awaitsWrites = this.#writer.isWritingTo(file.wal);
    if (this.#awaitsWrites) {
      return;
    }
    this.#isRetiring = true;
    const queue = [...file.covered];
    const secured = new Set<CoveredFile>();
    const share = this.#waiting.length > 0 ? queue.length : Math.ceil(queue.length / filesPerSync);
    let workers = Math.max(1, Math.min(maxRetiringSyncs, share));
    const onEmpty = (): void => {
      workers--;
      if (workers === 0) {
        this.#delete(file, secured);
      }
    };
    for (let left = workers; left > 0; left--) {
      secureEach(queue, secured, onEmpty);
    }
  }

  /** Deletes or recycles a file whose covered files have all been synced or have failed. */
  #delete(file: RedoFile, secured: ReadonlySet<CoveredFile>): void {
    const { disk, files, directories, log } = this.#deps;
    try {
      assert(
        file.wal !== this.#target?.wal && !this.#writer.isWritingTo(file.wal),
        "a redo file would be deleted while it takes records",
      );
      assert(
        file.covered.isSubsetOf(secured),
        "a redo file would be deleted before the files that it covers are synced",
      );
      for (const unrepaired of this.#repairSuspects(file).values()) {
        throw unrepaired;
      }
      const { wal, usesLeft, createdMillis } = file;
      const isWanted = usesLeft > 0 && this.#spare === null && this.#mayReuse(file);
      // If this attempt fails, the next one deletes the file.
      file.usesLeft = 0;
      const spare = isWanted && wal?.isListed ? wal.retire(this.#deps) : null;
      const path = wal?.currentPath ?? file.path;
      files.close(path);
      if (spare === null && disk.exists(path)) {
        disk.remove(path);
      }
      file.covered.clear();
      directories.sync(this.#directory, (failed) => {
        if (spare !== null && failed === null) {
          this.#spare = { ...spare, directories: file.directories, usesLeft, createdMillis };
        }
        this.#onRetired(file, failed?.message ?? null);
      });
    } catch (error) {
      // After a bug, as after a disk error, the file is kept and retired again later.
      this.#onRetired(file, failureReasonOf(error, log, file.path));
    }
  }

  #onRetired(file: RedoFile, failure: string | null): void {
    this.#isRetiring = false;
    if (failure === null) {
      this.#files.shift();
      this.#watchIdleness();
      this.#retireNext();
      return;
    }
    this.#deps.log.warn(`JetStream: cannot delete ${file.path} yet: ${failure}`);
    this.#pauseAfterError();
    this.#notify(() => true);
  }

  #watchIdleness(): void {
    if (this.#files.length === 0 && !this.#isIdle && !this.#isClosed) {
      this.#ageTimer.start(this.#deps.timers, spareMillis, () => {
        this.#isIdle = true;
        this.#writer.trim();
        this.#retireNext();
      });
    }
  }

  /**
   * Writes the records of suspect files again, because after a failed sync the kernel does not
   * retry. Returns the files that could not be repaired. Throws DiskError.
   */
  #repairSuspects(file: RedoFile): Map<CoveredFile, ServerError> {
    const suspects = [...file.covered].filter(({ isSuspect }) => isSuspect);
    const unrepaired = new Map<CoveredFile, ServerError>();
    // If the first batch failed before the file got its name, no record was acknowledged and none
    // can be replayed.
    if (
      suspects.length === 0 ||
      (file.wal?.isListed === false && !this.#deps.disk.exists(file.path))
    ) {
      return unrepaired;
    }
    const relative = ({ path }: CoveredFile): string => path.slice(this.#directory.length + 1);
    const paths = new Set(suspects.map(relative));
    const records = this.#read(file.path).filter(({ path }) => paths.has(path));
    const failures = replay(this.#deps, this.#directory, records);
    for (const suspect of suspects) {
      const failure = failures.get(relative(suspect));
      if (failure === undefined) {
        file.covered.delete(suspect);
      } else {
        unrepaired.set(suspect, failure);
      }
    }
    return unrepaired;
  }

  #notify(isDone: (waiting: Waiting) => boolean): void {
    const done = this.#waiting.filter(isDone);
    this.#waiting = this.#waiting.filter((waiting) => !isDone(waiting));
    for (const { onDone } of done) {
      onDone();
    }
  }
}

function fileToRetire(path: string, covered: Set<CoveredFile>, directories: Set<string>): RedoFile {
  return { path, covered, directories, wal: null, usesLeft: 0, createdMillis: 0 };
}

/** Secures the queued files one after another, and adds each to `secured` afterwards. */
function secureEach(queue: CoveredFile[], secured: Set<CoveredFile>, onEmpty: () => void): void {
  const secureNext = trampoline(() => {
    const file = queue.pop();
    if (file === undefined) {
      onEmpty();
    } else {
      file.secure(() => {
        secured.add(file);
        secureNext();
      });
    }
  });
  secureNext();
}
