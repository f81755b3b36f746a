// The syncs of one log's files and folder, in the background: what ran before one began is durable when it ends. It knows
// up to where the log is durable, and removes files once nobody can want them back.

import { failureOf, messageOf } from "../../base/server-error.ts";
import type { DiskFile } from "../../ports/disk.ts";
import type { RewrittenTail } from "../log-tail.ts";
import type { LogDeps } from "./log-deps.ts";

/** Syncs of a log that run at the same time. */
const maxSyncs = 2;

export interface LogSyncOwner {
  /** All up to this ticket is durable. */
  onSynced(ticket: number): void;
  onFailed(reason: string): void;
}

/** Of the log, up to where and to which change it will be durable when this ends. */
interface RunningSync {
  readonly ticket: number;
  readonly segment: number;
  readonly place: number;
  readonly mark: number;
  readonly sinceMillis: number;
  /** Files and folders that are yet to end. */
  left: number;
}

interface PendingDeletion {
  readonly path: string;
  /** The change after which it is not needed. */
  readonly ticket: number;
}

export class LogSync {
  readonly #deps: LogDeps;
  readonly #directory: string;
  readonly #owner: LogSyncOwner;
  /** Files written to since their last sync. */
  #unsynced: string[] = [];
  /** Of those that are being synced, the ones that may be gone. */
  readonly #forgotten: Set<string> = new Set();
  /** Folders with names that are not synced. */
  #directories: string[] = [];
  /** The place in the log up to which all is durable. */
  segment = 0;
  place = 0;
  /** It is further than any mark says. */
  hasMoved = true;
  /** Up to this ticket all is durable, and a durable mark says so. */
  marked = 0;
  #synced = 0;
  /** As `marked`, once what was written is durable. */
  #writtenMark = 0;
  #writtenSegment = 0;
  #writtenPosition = 0;
  /** In the order in which they began; who ends early waits for those before it. */
  readonly #running: RunningSync[] = [];
  #hasFailed = false;
  #pendingDeletions: PendingDeletion[] = [];
  #waiting: (() => void)[] = [];

  constructor(deps: LogDeps, directory: string, owner: LogSyncOwner) {
    this.#deps = deps;
    this.#directory = directory;
    this.#owner = owner;
  }

  get isRunning(): boolean {
    return this.#running.length > 0;
  }

  /** One more may begin. */
  get hasRoom(): boolean {
    return this.#running.length < maxSyncs;
  }

  /** Something was written that no sync has begun to cover. */
  get isBehind(): boolean {
    return this.#unsynced.length > 0 || this.#directories.length > 0;
  }

  /** All up to here is durable already, but for the tail. */
  placed(segment: number, place: number, tail: RewrittenTail | null): void {
    this.segment = tail?.segment ?? segment;
    this.place = tail?.place ?? place;
    this.#writtenSegment = segment;
    this.#writtenPosition = place;
    const paths = tail?.paths ?? [];
    for (const path of paths) {
      this.#deps.rewriting.syncLater(path, (reason) => this.#owner.onFailed(reason));
    }
    // The last one is synced with what comes next.
    this.#unsynced.push(...paths.slice(0, -1));
  }

  /** `isMarked`: with a mark that tells how far all is durable. */
  wrote(path: string, segment: number, place: number, isMarked: boolean): void {
    if (this.#unsynced.at(-1) !== path) {
      this.#unsynced.push(path);
    }
    this.#writtenSegment = segment;
    this.#writtenPosition = place;
    if (isMarked) {
      this.hasMoved = false;
      this.#writtenMark = this.#synced;
    }
  }

  /** Something in the file was changed that nobody waits for: the next sync takes it along. */
  touched(path: string): void {
    if (!this.#unsynced.includes(path)) {
      this.#unsynced.unshift(path);
    }
  }

  /** What became of the file is durable elsewhere: it may not be there any more. */
  forget(path: string): void {
    this.#unsynced = this.#unsynced.filter((other) => other !== path);
    if (this.isRunning) {
      this.#forgotten.add(path);
    }
  }

  /** The folder of the log is there. */
  makeDirectory(): void {
    this.#directories.push(...this.#deps.directories.make(this.#directory));
  }

  madeFile(): void {
    if (!this.#directories.includes(this.#directory)) {
      this.#directories.push(this.#directory);
    }
  }

  /** The file goes when the ticket is durable. */
  removeLater(path: string, ticket: number): void {
    this.#pendingDeletions.push({ path, ticket });
  }

  start(ticket: number): void {
    const unsynced = this.#unsynced;
    const directories = this.#directories;
    this.#unsynced = [];
    this.#directories = [];
    const sync: RunningSync = {
      ticket,
      segment: this.#writtenSegment,
      place: this.#writtenPosition,
      mark: this.#writtenMark,
      sinceMillis: this.#deps.clock.monotonicMillis(),
      left: unsynced.length + directories.length,
    };
    if (sync.left === 0) {
      return;
    }
    this.#running.push(sync);
    this.#deps.group.countSync();
    for (const path of unsynced) {
      this.#syncFile(sync, path);
    }
    for (const path of directories) {
      this.#attempt(sync, () => {
        this.#deps.directories.sync(path, (failure) => {
          this.#ended(sync, failure?.message ?? null);
        });
      });
    }
  }

  /** Resolves when no sync runs. */
  ended(): Promise<void> {
    return this.isRunning
      ? new Promise((resolve) => {
          this.#waiting.push(resolve);
        })
      : Promise.resolve();
  }

  #syncFile(sync: RunningSync, path: string): void {
    const { files, gate } = this.#deps;
    gate.enter(() => {
      if (this.#forgotten.has(path)) {
        gate.leave();
        this.#ended(sync, null);
        return;
      }
      const isBegun = this.#attempt(sync, () => {
        const file: DiskFile = files.pin(path);
        file.sync((failure) => {
          files.unpin(file);
          gate.leave();
          this.#ended(sync, failure?.message ?? null);
        });
      });
      if (!isBegun) {
        gate.leave();
      }
    });
  }

  /** A sync that cannot even begin has failed. */
  #attempt(sync: RunningSync, begin: () => void): boolean {
    const failure = failureOf(begin);
    if (failure !== null) {
      this.#ended(sync, failure.message);
    }
    return failure === null;
  }

  #ended(sync: RunningSync, failure: string | null): void {
    sync.left--;
    if (failure !== null && !this.#hasFailed) {
      // What others wrote before may be lost with it, whatever they are told.
      this.#hasFailed = true;
      this.#owner.onFailed(failure);
    }
    while (this.#running[0]?.left === 0) {
      this.#settle(this.#running.shift());
    }
    if (this.isRunning) {
      return;
    }
    this.#forgotten.clear();
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const resolve of waiting) {
      resolve();
    }
  }

  #settle(sync: RunningSync | undefined): void {
    if (sync === undefined || this.#hasFailed) {
      return;
    }
    const { ticket, segment, place, mark, sinceMillis } = sync;
    const { group, clock } = this.#deps;
    group.syncTimes.add(clock.monotonicMillis() - sinceMillis);
    this.hasMoved = this.hasMoved || this.segment !== segment || this.place !== place;
    this.segment = segment;
    this.place = place;
    this.marked = mark;
    this.#synced = ticket;
    this.#deletePending(ticket);
    this.#owner.onSynced(ticket);
  }

  #deletePending(ticket: number): void {
    if (this.#pendingDeletions.length === 0) {
      return;
    }
    const { disk, files, log } = this.#deps;
    const kept: PendingDeletion[] = [];
    for (const pendingDeletions of this.#pendingDeletions) {
      if (pendingDeletions.ticket > ticket) {
        kept.push(pendingDeletions);
        continue;
      }
      files.close(pendingDeletions.path);
      try {
        disk.remove(pendingDeletions.path);
      } catch (failure) {
        // It holds nothing that counts: the next start finds it again and says so.
        log.warn(`JetStream: ${messageOf(failure)}`);
      }
    }
    this.#pendingDeletions = kept;
  }
}
