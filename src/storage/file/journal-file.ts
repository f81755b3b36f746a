// Stores a small, frequently changing state as a snapshot followed by changes. A new snapshot goes
// to a second file, and the old file is kept until the new one is durable. Only the owner
// interprets the bytes.

import { assert } from "../../base/assert.ts";
import { failureReasonOf } from "../contained-bug.ts";
import type { Sealer } from "../crypto/sealing.ts";
import type { LogDeps } from "../log/log-deps.ts";
import { LogSync } from "../log/log-sync.ts";
import { newSalt } from "../log/record-checksum.ts";
import { BatchPace } from "../log/write-ahead.ts";
import { maxSharedWriteBytes, type RedoBatch } from "../redo/redo.ts";
import type { Committed } from "./group-commit.ts";
import {
  encodeJournalHead,
  type FoundJournal,
  journalHeadBytes,
  journalKind,
  journalPath,
  journalRecordOverhead,
  readJournal,
  writeJournalRecord,
} from "./journal-format.ts";

/** A snapshot up to this size is written twice, so that damage to one copy loses nothing. */
const maxDuplicatedBytes = 1 << 16;
/**
 * Up to this many written bytes are kept until they are synced, so that the redo log can take them
 * when a sync is requested.
 */
const maxKeptBytes = 4096;
const firstCapacity = 512;
const noBytes: Uint8Array<ArrayBuffer> = new Uint8Array(0);

export interface JournalOptions {
  readonly deps: LogDeps;
  readonly directory: string;
  /** The name of the two files, without the `.0` or `.1` suffix. */
  readonly name: string;
  readonly sealer: Sealer | null;
  /** In a relaxed journal, a change counts as durable once it is written, and is synced later. */
  readonly isRelaxed: boolean;
}

export interface RecoveredState {
  readonly snapshot: Uint8Array;
  readonly changes: readonly Uint8Array[];
}

export class JournalFile implements Committed {
  readonly commitsInParts = false;
  onDurable: () => void = () => {};
  onFailed: (reason: string) => void = () => {};
  /**
   * The tickets of the last accepted and the last durable change: durable <= #flushed <= written.
   */
  written = 0;
  durable = 0;
  /** The total size of the changes after the snapshot. */
  changeBytes = 0;
  failure: string | null = null;
  /** True if some or all of the stored state is unreadable. */
  isDamaged = true;
  readonly #options: JournalOptions;
  readonly #sync: LogSync;
  readonly #pace: BatchPace = new BatchPace();
  #recovered: RecoveredState | null = null;
  /** Incremented for each new file; 0 if there is no file yet. */
  #generation = 0;
  #path: string;
  #salt = 0n;
  /** The end of the current file, which includes the kept bytes. */
  #end = 0;
  /**
   * The kept bytes and then the bytes to append or, for a new generation, the start of the new
   * file.
   */
  #bytes: Uint8Array<ArrayBuffer> = noBytes;
  #view: DataView = new DataView(noBytes.buffer);
  #used = 0;
  #isNew = false;
  #isDirty = false;
  /**
   * The ticket that created the current file, until that is synced; otherwise 0. The previous file
   * must be kept until then.
   */
  #unsettled = 0;
  /** The ticket of the last change that was written to the file. */
  #flushed = 0;
  /** The highest ticket for which a sync was requested. */
  #wanted = 0;
  /**
   * The number of bytes at the start of `#bytes` that have been written, but that no sync covers.
   * At most `#used`.
   */
  #kept = 0;
  /** True if there are more such bytes than were kept. */
  #hasDropped = false;

  /** A read error does not throw; it leaves the journal in the failed state. */
  constructor(options: JournalOptions) {
    this.#options = options;
    const { deps, directory } = options;
    this.#path = journalPath(directory, options.name, 0);
    deps.assets.opened();
    this.#sync = new LogSync(deps, directory, {
      onSynced: (ticket) => this.#attempt(() => this.#onSynced(ticket)),
      onWritten: (ticket) => this.#attempt(() => this.#becomeDurable(ticket)),
      onFailed: (reason) => this.#fail(reason),
    });
    this.#attempt(() => this.#recover());
  }

  get canShareSync(): boolean {
    return (
      this.#wanted > Math.max(this.durable, this.#sync.covered) &&
      !this.#options.isRelaxed &&
      !this.#isNew &&
      !this.#hasDropped &&
      this.#used <= maxSharedWriteBytes &&
      this.#sync.canShare(this.#path)
    );
  }

  // Each sync of a journal has to update its length, which the redo log avoids by preallocation.
  get prefersRedo(): boolean {
    return this.#pace.isFrequent;
  }

  takeRecovered(): RecoveredState | null {
    const recovered = this.#recovered;
    this.#recovered = null;
    return recovered;
  }

  /** Takes over the tickets of changes that the owner has stored elsewhere so far. */
  continueTickets(written: number, durable: number): void {
    assert(this.written === 0 && durable <= written, "the journal has tickets of its own");
    this.written = written;
    this.#flushed = durable;
    this.durable = durable;
  }

  append(change: Uint8Array): void {
    if (this.failure !== null) {
      return;
    }
    if (this.#generation === 0) {
      this.#begin(noBytes);
    }
    this.#add(journalKind.change, change);
    this.changeBytes += change.length;
    this.#change();
  }

  replace(snapshot: Uint8Array): void {
    if (this.failure === null) {
      this.#begin(snapshot);
      this.changeBytes = 0;
      this.#change();
    }
  }

  wantDurable(): void {
    if (this.durable < this.written && this.#wanted < this.written) {
      this.#wanted = this.written;
      this.#mark();
    }
  }

  /** The flush that the changes have scheduled still decides about their sync. */
  writeNow(): void {
    if (this.failure === null && this.#used > this.#kept && !this.#awaitsPreviousFile) {
      this.#attempt(() => this.#write());
    }
  }

  /** A new file would replace the only synced one. */
  get #awaitsPreviousFile(): boolean {
    return this.#isNew && this.#unsettled > 0;
  }

  flush(batch?: RedoBatch): void {
    this.#isDirty = false;
    if (this.failure !== null) {
      return;
    }
    if (this.#awaitsPreviousFile) {
      this.syncWritten();
      return;
    }
    this.#attempt(() => {
      this.#write();
      this.#makeDurable(batch);
    });
    if (this.#kept > maxKeptBytes || (this.#kept > 0 && this.#hasDropped)) {
      this.#dropKept();
      this.#hasDropped = true;
    }
  }

  syncWritten(): void {
    if (this.failure === null && !this.#sync.isRunning) {
      this.#dropKept();
      this.#hasDropped = false;
      this.#attempt(() => this.#sync.start(this.#flushed));
    }
  }

  async close(): Promise<void> {
    await Promise.resolve();
    while (
      this.failure === null &&
      (this.#used > this.#kept || this.#sync.isRunning || !this.#sync.isSelfContained)
    ) {
      if (!this.#sync.isRunning) {
        this.flush();
        this.syncWritten();
      }
      await this.#sync.ended();
    }
    const { files, group, assets } = this.#options.deps;
    group.forget(this);
    assets.closed(this.failure === null);
    files.close(this.#path);
    this.#bytes = noBytes;
  }

  /** Loads the newest readable file, and sets `isDamaged`. Throws DiskError. */
  #recover(): void {
    const { deps, directory, name, sealer } = this.#options;
    const { disk, log } = deps;
    deps.group.redo?.repair(directory);
    const paths = [0, 1].map((turn) => journalPath(directory, name, turn));
    const there = paths.filter((path) => disk.exists(path));
    const found = there
      .map((path) => readJournal(deps, path, sealer))
      .filter((journal) => journal !== null)
      .sort((one, other) => other.generation - one.generation);
    const [newest] = found;
    if (newest === undefined) {
      this.isDamaged = there.some((path) => disk.size(path) > journalHeadBytes);
      if (this.isDamaged) {
        log.error(`JetStream: ${directory}/${name}: the state cannot be read`);
      }
      return;
    }
    if (newest.isDamaged) {
      log.error(`JetStream: ${newest.path}: part of the state cannot be read`);
    }
    this.#take(newest);
    this.isDamaged = newest.isDamaged;
  }

  #take(found: FoundJournal): void {
    const { snapshot, changes } = found;
    // An empty snapshot without changes is an interrupted first write, and contains no state.
    const isEmpty = snapshot.length === 0 && changes.length === 0;
    this.#recovered = isEmpty ? null : { snapshot, changes };
    this.#setGeneration(found.generation);
    this.#salt = found.salt;
    this.#end = found.end;
    this.changeBytes = changes.reduce((sum, change) => sum + change.length, 0);
    if (found.end < found.size) {
      this.#options.deps.files.truncateNow(found.path, found.end);
    }
    this.#secure(found);
  }

  #setGeneration(generation: number): void {
    const { directory, name } = this.#options;
    this.#generation = generation;
    this.#path = journalPath(directory, name, generation);
  }

  /**
   * Rewrites the whole file if it may be unsynced. A journal is small, and has no sync markers that
   * would limit the range.
   */
  #secure({ path, end }: FoundJournal): void {
    const { assets, rewriting } = this.#options.deps;
    if (assets.mayBeUnsynced) {
      rewriting.rewrite(path, 0, end);
      rewriting.syncLater(path, (reason) => this.#fail(reason));
    }
  }

  /** Starts a new file with this snapshot, which supersedes any unwritten changes. */
  #begin(snapshot: Uint8Array): void {
    const { deps } = this.#options;
    if (!this.#isNew) {
      this.#setGeneration(this.#generation + 1);
    }
    this.#isNew = true;
    this.#salt = newSalt(deps.random);
    this.#used = 0;
    this.#kept = 0;
    this.#hasDropped = true;
    this.#reserve(journalHeadBytes);
    const head = encodeJournalHead(this.#salt, this.#generation, deps.checksum);
    this.#bytes.set(head, 0);
    this.#add(journalKind.snapshot, snapshot);
    if (snapshot.length <= maxDuplicatedBytes) {
      this.#add(journalKind.copy, snapshot);
    }
  }

  #add(kind: number, content: Uint8Array): void {
    const { sealer } = this.#options;
    const bytes = sealer === null ? content : sealer.seal(content);
    const at = this.#reserve(journalRecordOverhead + bytes.length);
    writeJournalRecord(this.#bytes, this.#view, at, kind, bytes);
  }

  #reserve(length: number): number {
    const at = this.#used;
    this.#used += length;
    if (this.#used > this.#bytes.length) {
      const capacity = Math.max(firstCapacity, this.#used, this.#bytes.length * 2);
      const bytes = new Uint8Array(capacity);
      bytes.set(this.#bytes.subarray(0, at));
      this.#bytes = bytes;
      this.#view = new DataView(bytes.buffer);
    }
    return at;
  }

  #change(): void {
    this.written++;
    this.#mark();
  }

  #mark(): void {
    if (!this.#isDirty && this.failure === null) {
      this.#isDirty = true;
      this.#options.deps.group.mark(this);
    }
  }

  #write(): void {
    assert(
      this.durable <= this.#flushed && this.#flushed <= this.written,
      "the journal's tickets are out of order",
    );
    this.#flushed = this.written;
    const start = this.#kept;
    if (this.#used === start) {
      return;
    }
    assert(
      start < this.#used && this.#used <= this.#bytes.length,
      "the journal's records are outside their buffer",
    );
    assert(
      this.#isNew ? start === 0 : this.#end >= journalHeadBytes,
      "a change would overwrite the journal's head",
    );
    const { disk, files, checksum } = this.#options.deps;
    const path = this.#path;
    const firstRecord = this.#isNew ? journalHeadBytes : start;
    checksum.seal(this.#bytes, this.#view, firstRecord, this.#used, this.#salt);
    if (this.#isNew) {
      assert(this.#unsettled === 0, "the journal's only synced file would be replaced");
      this.#sync.makeDirectory();
      if (disk.exists(path)) {
        // Delete the file of two generations ago, so that its old bytes cannot appear in unwritten
        // parts of the new file.
        files.remove(path);
      }
      files.file(path, "create").write(this.#bytes, 0, this.#used, 0);
      this.#end = this.#used;
      this.#sync.madeFile();
      this.#removeOld();
    } else {
      files.file(path).write(this.#bytes, start, this.#used - start, this.#end);
      this.#end += this.#used - start;
    }
    this.#sync.wrote(path, 0, 0, false);
    this.#kept = this.#used;
    this.#hasDropped ||= this.#isNew || this.#options.isRelaxed;
    // Sync a new snapshot soon, because both files must be kept until then.
    if (this.#isNew) {
      this.#isNew = false;
      this.#unsettled = this.written;
      this.#wanted = this.written;
    }
  }

  /** Removes the written bytes from the buffer, and releases a buffer that has grown. */
  #dropKept(): void {
    this.#used -= this.#kept;
    if (this.#used > 0) {
      this.#bytes.copyWithin(0, this.#kept, this.#kept + this.#used);
    } else if (this.#bytes.length > firstCapacity) {
      this.#bytes = noBytes;
      this.#view = new DataView(noBytes.buffer);
    }
    this.#kept = 0;
  }

  /** Deletes the previous generation's file once the new one is durable. */
  #removeOld(): void {
    const { deps, directory, name } = this.#options;
    const old = journalPath(directory, name, this.#generation + 1);
    if (deps.disk.exists(old)) {
      this.#sync.removeLater(old, this.written);
    }
  }

  #makeDurable(batch?: RedoBatch): void {
    if (this.failure !== null) {
      return;
    }
    if (this.#options.isRelaxed) {
      this.#options.deps.group.syncLater(this);
      if (!this.#sync.awaitsWrites(this.#flushed)) {
        this.#becomeDurable(this.#flushed);
      }
    } else if (batch !== undefined) {
      const parts = [this.#bytes.subarray(0, this.#kept)];
      const offset = this.#end - this.#kept;
      const write = { path: this.#path, headBytes: journalHeadBytes, offset, parts };
      this.#sync.share(this.#flushed, batch, write);
      this.#dropKept();
    } else if (this.#wanted > this.durable) {
      this.syncWritten();
    }
  }

  #onSynced(ticket: number): void {
    if (this.failure !== null) {
      return;
    }
    this.#pace.note(this.#options.deps.clock.monotonicMillis());
    if (ticket >= this.#unsettled) {
      this.#unsettled = 0;
    }
    this.#becomeDurable(ticket);
    if (this.#used > this.#kept || this.#wanted > this.durable) {
      this.#mark();
    }
  }

  #becomeDurable(ticket: number): void {
    assert(ticket <= this.#flushed, "a change is durable before it was written");
    if (ticket > this.durable) {
      this.durable = ticket;
      this.onDurable();
    }
  }

  #fail(reason: string): void {
    if (this.failure === null) {
      this.failure = reason;
      this.#sync.abandon();
      this.#options.deps.group.forget(this);
      this.onFailed(reason);
    }
  }

  /** A disk error or a bug fails the journal permanently. */
  #attempt(work: () => void): void {
    try {
      work();
    } catch (error) {
      const { deps, directory, name } = this.#options;
      this.#fail(failureReasonOf(error, deps.log, `${directory}/${name}`));
    }
  }
}
