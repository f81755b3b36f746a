// Manages the redo log: at most two files with copies of recent small writes, so that one sync makes writes to many files durable.
// A redo file is retired by syncing the files that it covers and then deleting it. Startup replays the redo files that are left.

import { trampoline } from "../../base/lists.ts";
import { failureOf, type ServerError } from "../../base/server-error.ts";
import { journalPath } from "../file/journal-format.ts";
import type { LogDeps } from "../log/log-deps.ts";
import type { Redo, RedoBatch, SharedFile } from "./redo.ts";
import { type RedoRecord, readRedo, replay } from "./redo-format.ts";
import { RedoWriter } from "./redo-writer.ts";

const redoName = ".redo";
/** A redo file is retired at this age, even if it is not full. */
const maxRedoAgeMillis = 10_000;
/** After an error, the redo log is not used for this long, and retiring is not attempted again. */
const retryMillis = 5000;
/** A redo file is created only if the volume has space for this many, so that it does not take the space that streams need. */
const minFreeFiles = 4;
/** Retiring syncs one file at a time per this many files, to leave threads for the syncs that clients wait for. */
const filesPerSync = 64;
const maxRetiringSyncs = 16;

type CoveredFile = Pick<SharedFile, "path" | "directory" | "isSuspect" | "secure">;

interface RedoFile {
  readonly path: string;
  /** The files that may still depend on the records. */
  readonly covered: Set<CoveredFile>;
  /** The directories of all files that have records. */
  readonly directories: Set<string>;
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
  /** Appends to the last file, unless that is waiting to be retired. */
  #writer: RedoWriter | null = null;
  /** True if the writer stops after its current batch. */
  #isEnding = false;
  #ageTimer: Disposable | null = null;
  #pause: Disposable | null = null;
  #isRetiring = false;
  #isClosed = false;
  #waiting: Waiting[] = [];

  /** Replays and deletes the files of an earlier process. Throws DiskError if one of them cannot be read. */
  constructor(deps: LogDeps, directory: string) {
    this.#deps = deps;
    this.#directory = directory;
    for (const path of this.#paths().filter((one) => deps.disk.exists(one))) {
      this.#recover(path);
    }
  }

  get isSyncing(): boolean {
    return this.#writer?.isBusy === true;
  }

  begin(): RedoBatch | null {
    if (this.#writer === null && this.#pause === null && !this.#isClosed) {
      this.#create();
    }
    return this.#writer;
  }

  holds(directory: string): boolean {
    return this.#files.some(({ directories }) => directories.has(directory));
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

  repair(directory: string): void {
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

  /** Retires all files. If that fails, the shutdown does not count as clean, and the next startup replays them. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await new Promise<void>((onDone) => {
      this.#waiting.push({ directory: null, onDone });
      this.#endWriter();
      this.#retireNext();
    });
    this.#pause?.[Symbol.dispose]();
    this.#ageTimer?.[Symbol.dispose]();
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
    // After a clean shutdown the file is outdated: an earlier release, which ignores it, has used the store in the meantime.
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
    this.#files.push({ path, covered: new Set(covered), directories });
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

  #create(): void {
    const { disk, timers, redoFileBytes } = this.#deps;
    const path = this.#paths().find((free) => this.#files.every((used) => used.path !== free));
    if (path === undefined) {
      return;
    }
    const file: RedoFile = { path, covered: new Set(), directories: new Set() };
    const failure = failureOf(() => {
      if (disk.space(this.#directory).free < minFreeFiles * redoFileBytes) {
        this.#pauseAfterError();
        return;
      }
      this.#files.push(file);
      this.#writer = new RedoWriter(this.#deps, this.#directory, path, {
        onRecord: (shared) => {
          if (!file.covered.has(shared)) {
            file.covered.add(shared);
            file.directories.add(shared.directory);
          }
        },
        onBatchEnded: (reason) => this.#onBatchEnded(reason),
      });
      this.#ageTimer = timers.after(maxRedoAgeMillis, () => this.#endWriter());
    });
    if (failure !== null) {
      this.#onWriteFailed(failure.message);
    }
  }

  #onBatchEnded(failure: string | null): void {
    if (failure !== null) {
      this.#onWriteFailed(failure);
    }
    if (failure !== null || this.#isEnding || this.#writer?.isFull === true) {
      this.#endWriter();
    }
    this.#deps.group.onRedoIdle();
  }

  #onWriteFailed(reason: string): void {
    this.#deps.log.warn(`JetStream: ${reason}: streams are synced separately for now`);
    this.#pauseAfterError();
  }

  #pauseAfterError(): void {
    this.#pause ??= this.#deps.timers.after(retryMillis, () => {
      this.#pause = null;
      this.#retireNext();
    });
  }

  #endWriter(): void {
    this.#isEnding = this.isSyncing;
    if (!this.#isEnding) {
      this.#writer = null;
      this.#ageTimer?.[Symbol.dispose]();
      this.#retireNext();
    }
  }

  // --- retiring

  #retireNext(): void {
    this.#notify(({ directory }) =>
      directory === null ? this.#files.length === 0 : !this.holds(directory),
    );
    const [file] = this.#files;
    const isInUse = this.#writer !== null && this.#files.length === 1;
    if (file === undefined || isInUse || this.#isRetiring) {
      return;
    }
    this.#isRetiring = true;
    const queue = [...file.covered];
    const share = this.#waiting.length > 0 ? queue.length : Math.ceil(queue.length / filesPerSync);
    let workers = Math.max(1, Math.min(maxRetiringSyncs, share));
    const onEmpty = (): void => {
      workers--;
      if (workers === 0) {
        this.#delete(file);
      }
    };
    for (let left = workers; left > 0; left--) {
      secureEach(queue, onEmpty);
    }
  }

  /** Deletes a file whose covered files have all been synced or have failed. */
  #delete(file: RedoFile): void {
    const { disk, files, directories } = this.#deps;
    const failure = failureOf(() => {
      for (const unrepaired of this.#repairSuspects(file).values()) {
        throw unrepaired;
      }
      files.close(file.path);
      if (disk.exists(file.path)) {
        disk.remove(file.path);
      }
      file.covered.clear();
      directories.sync(this.#directory, (failed) => this.#onRetired(file, failed));
    });
    if (failure !== null) {
      this.#onRetired(file, failure);
    }
  }

  #onRetired(file: RedoFile, failure: ServerError | null): void {
    this.#isRetiring = false;
    if (failure === null) {
      this.#files.shift();
      this.#retireNext();
      return;
    }
    this.#deps.log.warn(`JetStream: cannot delete ${file.path} yet: ${failure.message}`);
    this.#pauseAfterError();
    this.#notify(() => true);
  }

  /**
   * Writes the records of suspect files again, because after a failed sync the kernel does not retry. Returns the files that could
   * not be repaired. Throws DiskError.
   */
  #repairSuspects(file: RedoFile): Map<CoveredFile, ServerError> {
    const suspects = [...file.covered].filter(({ isSuspect }) => isSuspect);
    const unrepaired = new Map<CoveredFile, ServerError>();
    if (suspects.length === 0) {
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

/** Secures the queued files one after another. */
function secureEach(queue: CoveredFile[], onEmpty: () => void): void {
  const secureNext = trampoline(() => {
    const file = queue.pop();
    if (file === undefined) {
      onEmpty();
    } else {
      file.secure(secureNext);
    }
  });
  secureNext();
}
