// Replaces many small files durably with a single sync, by first appending their contents to a
// shared journal. The files are then written without a sync, and startup rewrites any that differ
// from the journal. When the journal grows too long, its files are synced one by one in the
// background and a new journal is started.

import { concatBytes, equalBytes, utf8Text } from "../base/bytes.ts";
import { trampoline } from "../base/lists.ts";
import { failureOf } from "../base/server-error.ts";
import { utf8Bytes } from "../base/text.ts";
import { TicketQueue } from "../base/ticket-queue.ts";
import { type OnReplaced, readWhole, replaceFile, replaceUnsynced } from "./file/atomic-file.ts";
import { directoriesAbove } from "./file/directories.ts";
import { JournalFile } from "./file/journal-file.ts";
import { journalPath } from "./file/journal-format.ts";
import type { LogDeps } from "./log/log-deps.ts";

const journalName = ".files";
/**
 * An entry starts with the lengths of its path and content (u32 each). The content length `gone`
 * marks a deleted directory.
 */
const headBytes = 8;
const gone = 0xffff_ffff;
/** The entries that one turn copies to a new journal, or drops afterwards. */
const stepEntries = 1024;
/** A small-files journal of this size is rewritten even if many of its files are not synced yet. */
const maxPostponedBytes = 64 * 1024 * 1024;
/**
 * A failed sync does not match, because a later sync would not prove that the files are durable.
 */
const noSpaceToWrite = /^(write|open) .*(ENOSPC|EDQUOT|no space left|quota exceeded)/i;

interface Entry {
  /** The path relative to the journal's directory. */
  readonly path: string;
  /** Null marks a directory that was deleted with all its contents. */
  readonly content: Uint8Array | null;
}

interface Waiting {
  readonly entry: Entry;
  readonly onDone: OnReplaced;
}

export class SmallFiles {
  readonly #deps: LogDeps;
  readonly #directory: string;
  #journal: JournalFile;
  /** The durable journal entries, by path. */
  #entries: ByDirectory<Entry> = new ByDirectory();
  /** Directories that the journal lists as deleted, until their removal is durable. */
  readonly #gone: Set<string> = new Set();
  /** Entries whose files are synced, so that the next journal can omit them. */
  readonly #settled: Set<Entry> = new Set();
  /** The ticket of the journal snapshot that omits the settled entries. */
  #settledTicket = Number.POSITIVE_INFINITY;
  readonly #waiting: TicketQueue<Waiting> = new TicketQueue();
  /** The size of the journal's changes when its rewrite was last postponed. */
  #postponedBytes = 0;
  #isFlushDue = false;
  #settling: PromiseWithResolvers<void> | null = null;
  #isClosed = false;

  /** `onGone` is called for each directory whose deletion the previous process did not finish. */
  constructor(deps: LogDeps, directory: string, onGone: (path: string) => void) {
    this.#deps = deps;
    this.#directory = directory;
    this.#journal = this.#open();
    const recovered = this.#journal.takeRecovered();
    for (const bytes of recovered === null ? [] : [recovered.snapshot, ...recovered.changes]) {
      for (const entry of decoded(bytes)) {
        this.#note(entry);
      }
    }
    this.#restore(onGone);
  }

  /** Replaces a file. `onDone` is called asynchronously, once the content is durable. */
  replace(path: string, content: Uint8Array, onDone: OnReplaced): void {
    this.#put({ path: this.#inside(path), content }, onDone);
  }

  /**
   * Writes the file before returning. It becomes durable no later than any subsequent replacement.
   * Throws DiskError.
   */
  replaceSync(path: string, content: Uint8Array): void {
    replaceUnsynced(this.#deps, path, content);
    this.replace(path, content, (failure) => {
      if (failure !== null) {
        // Keep the entry, so that the next journal includes it.
        this.#note({ path: this.#inside(path), content });
      }
    });
  }

  /**
   * Updates the journal after the caller has replaced and synced a file itself, so that startup
   * does not restore the old content.
   */
  renew(path: string, content: Uint8Array): void {
    const inside = this.#inside(path);
    if (
      this.#entries.get(inside) !== undefined ||
      this.#waiting.items.some(({ entry }) => entry.path === inside)
    ) {
      this.replace(path, content, () => undefined);
    }
  }

  isJournaled(path: string): boolean {
    return this.#entries.get(this.#inside(path)) !== undefined;
  }

  /**
   * Must be called before a directory is deleted; otherwise the next startup would recreate its
   * files.
   */
  forget(directory: string, onDone: OnReplaced): void {
    const path = this.#inside(directory);
    if (
      this.#waiting.items.some(({ entry }) => isWithin(entry.path, path)) ||
      this.#entries.hasWithin(path)
    ) {
      this.#put({ path, content: null }, (failure) =>
        onDone(failure !== null && this.#dropFullJournal(path) ? null : failure),
      );
    } else {
      onDone(null);
    }
  }

  /**
   * Syncs all files and removes a journal that has no space to record a deletion. That needs no
   * space, and leaves nothing to recreate the directory. Returns false if the journal is still
   * needed.
   */
  #dropFullJournal(deleted: string): boolean {
    const { disk, files } = this.#deps;
    const isExpendable = (entry: Entry): boolean =>
      isWithin(entry.path, deleted) || this.#isWritten(entry);
    let isDropped = false;
    failureOf(() => {
      if (
        !this.#isClosed &&
        noSpaceToWrite.test(this.#journal.failure ?? "") &&
        !this.#hasUnfinishedDeletion() &&
        [...this.#entries.values()].every(isExpendable)
      ) {
        disk.syncVolumeNow(this.#directory);
        for (const path of this.#journalPaths()) {
          files.remove(path);
        }
        disk.syncDirectoryNow(this.#directory);
        this.#entries = new ByDirectory();
        isDropped = true;
      }
    });
    return isDropped;
  }

  #journalPaths(): string[] {
    const paths = [0, 1].map((turn) => journalPath(this.#directory, journalName, turn));
    return paths.filter((path) => this.#deps.disk.exists(path));
  }

  /** Records that the directory's removal is durable. */
  isGone(directory: string): void {
    this.#gone.delete(this.#inside(directory));
  }

  /**
   * Syncs all files together and removes the journal, so that manual edits made while the server is
   * down are not overwritten.
   */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#settling?.promise;
    const journal = this.#journal;
    await journal.close();
    const { disk, log } = this.#deps;
    const there = this.#journalPaths();
    if (journal.failure !== null || there.length === 0 || this.#hasUnfinishedDeletion()) {
      return;
    }
    const failure = failureOf(() => {
      disk.syncVolumeNow(this.#directory);
      for (const path of there) {
        disk.remove(path);
      }
    });
    if (failure !== null) {
      log.warn(`JetStream: ${failure.message}`);
    }
  }

  #hasUnfinishedDeletion(): boolean {
    const { disk } = this.#deps;
    return [...this.#gone].some((path) => disk.isDirectory(`${this.#directory}/${path}`));
  }

  #inside(path: string): string {
    return path.slice(this.#directory.length + 1);
  }

  #open(): JournalFile {
    const journal = new JournalFile({
      deps: this.#deps,
      directory: this.#directory,
      name: journalName,
      sealer: null,
      isRelaxed: false,
    });
    journal.onDurable = (): void => this.#onDurable();
    journal.onFailed = (reason): void => {
      for (const { onDone } of this.#waiting.takeAll()) {
        onDone(reason);
      }
    };
    return journal;
  }

  #put(entry: Entry, onDone: OnReplaced): void {
    if (this.#journal.failure !== null) {
      // A failed journal stays failed, but the disk may have recovered, so open a new one.
      void this.#journal.close();
      this.#journal = this.#open();
      this.#rewrite();
    }
    const journal = this.#journal;
    const { timers } = this.#deps;
    if (journal.failure !== null) {
      const { failure } = journal;
      timers.endOfTurn(() => onDone(failure));
      return;
    }
    journal.append(encoded([entry]));
    this.#waiting.add(journal.written, { entry, onDone });
    this.#flushSoon();
  }

  /** Flushes the journal at the end of the turn, once for all changes of that turn. */
  #flushSoon(): void {
    if (!this.#isFlushDue) {
      this.#isFlushDue = true;
      this.#deps.timers.endOfTurn(() => {
        this.#isFlushDue = false;
        this.#journal.wantDurable();
        this.#journal.flush();
      });
    }
  }

  #onDurable(): void {
    const { durable } = this.#journal;
    if (durable >= this.#settledTicket) {
      this.#settledTicket = Number.POSITIVE_INFINITY;
      this.#dropSettled();
    }
    for (const { entry, onDone } of this.#waiting.takeUpTo(durable)) {
      this.#note(entry);
      this.#write(entry);
      onDone(null);
    }
    const isLong = this.#journal.changeBytes > this.#postponedBytes + this.#deps.smallFilesBytes;
    if (isLong && this.#settling === null && !this.#isClosed) {
      this.#settling = Promise.withResolvers();
      this.#settle(this.#unsettled());
    }
  }

  #dropSettled(): void {
    for (const entry of this.#settled.values().take(stepEntries)) {
      this.#settled.delete(entry);
      if (this.#entries.get(entry.path) === entry) {
        this.#entries.delete(entry.path);
      }
    }
    if (this.#settled.size === 0) {
      this.#settling = null;
    } else {
      this.#deps.timers.after(1, () => this.#dropSettled());
    }
  }

  #note(entry: Entry): void {
    const { path, content } = entry;
    if (content !== null) {
      this.#entries.set(path, entry);
      // A file created under a deleted directory belongs to a new directory, which must not be
      // deleted.
      for (const directory of directoriesAbove(path)) {
        this.#gone.delete(directory);
      }
      return;
    }
    this.#entries.deleteWithin(path);
    this.#gone.add(path);
  }

  /**
   * Writes an entry's file. A failure is only logged: the entry is durable in the journal, and the
   * next startup writes the file.
   */
  #write({ path, content }: Entry): void {
    if (content === null) {
      return;
    }
    const failure = failureOf(() => {
      replaceUnsynced(this.#deps, `${this.#directory}/${path}`, content);
    });
    if (failure !== null) {
      this.#deps.log.warn(`JetStream: ${failure.message}`);
    }
  }

  #restore(onGone: (path: string) => void): void {
    const { disk } = this.#deps;
    for (const entry of this.#entries.values()) {
      if (!this.#isWritten(entry)) {
        this.#write(entry);
      }
    }
    const parents = new Set<string>();
    for (const directory of this.#gone) {
      const path = `${this.#directory}/${directory}`;
      if (disk.isDirectory(path)) {
        onGone(path);
      }
      parents.add(path.slice(0, path.lastIndexOf("/")));
    }
    for (const parent of parents) {
      if (disk.isDirectory(parent)) {
        disk.syncDirectoryNow(parent);
      }
    }
    this.#gone.clear();
  }

  #isWritten({ path, content }: Entry): boolean {
    let found: Uint8Array | null = null;
    failureOf(() => {
      found = readWhole(this.#deps, `${this.#directory}/${path}`);
    });
    return found !== null && content !== null && equalBytes(found, content);
  }

  /**
   * Syncs the entries' files one at a time, to leave the disk available for other work, and then
   * starts a new journal.
   */
  #settle(entries: Entry[]): void {
    const settleNext = trampoline(() => {
      const entry = entries.pop();
      if (entry === undefined || this.#isClosed) {
        this.#endPass();
      } else {
        this.#settleOne(entry, settleNext);
      }
    });
    settleNext();
  }

  /**
   * If many files were replaced during the pass, copying them would take a long turn, so the
   * journal stays until the next pass.
   */
  #endPass(): void {
    const { changeBytes } = this.#journal;
    this.#settling?.resolve();
    if (this.#unsettled().length > stepEntries && changeBytes < maxPostponedBytes) {
      this.#postponedBytes = changeBytes;
      this.#settling = null;
      return;
    }
    this.#rewrite();
    this.#settledTicket = this.#journal.written;
    this.#flushSoon();
  }

  #rewrite(): void {
    this.#postponedBytes = 0;
    this.#journal.replace(encoded(this.#kept()));
  }

  #unsettled(): Entry[] {
    return [...this.#entries.values()].filter((entry) => !this.#settled.has(entry));
  }

  #settleOne(entry: Entry, settleNext: () => void): void {
    const { path, content } = entry;
    const isWanted = (): boolean => this.#entries.get(path) === entry;
    if (content === null || !isWanted()) {
      settleNext();
      return;
    }
    const at = path.lastIndexOf("/");
    const directory = `${this.#directory}/${path.slice(0, at)}`;
    const onDone = (failure: string | null): void => {
      if (failure === null && isWanted()) {
        this.#settled.add(entry);
      }
      settleNext();
    };
    replaceFile(this.#deps, directory, path.slice(at + 1), content, onDone, isWanted);
  }

  /**
   * The entries for a new journal: unfinished directory deletions, files that are not yet synced,
   * and pending changes.
   */
  #kept(): readonly Entry[] {
    return [
      ...[...this.#gone].map((path) => ({ path, content: null })),
      ...this.#unsettled(),
      ...this.#waiting.items.map(({ entry }) => entry),
    ];
  }
}

function isWithin(path: string, directory: string): boolean {
  return path.startsWith(`${directory}/`);
}

function encoded(entries: readonly Entry[]): Uint8Array {
  return concatBytes(
    entries.flatMap(({ path, content }) => {
      const name = utf8Bytes(path);
      const head = new Uint8Array(headBytes);
      const view = new DataView(head.buffer);
      view.setUint32(0, name.length, true);
      view.setUint32(4, content?.length ?? gone, true);
      return content === null ? [head, name] : [head, name, content];
    }),
  );
}

function* decoded(bytes: Uint8Array): Iterable<Entry> {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  for (let at = 0; at + headBytes <= bytes.length;) {
    const nameEnd = at + headBytes + view.getUint32(at, true);
    const length = view.getUint32(at + 4, true);
    const path = utf8Text(bytes.subarray(at + headBytes, nameEnd));
    const end = length === gone ? nameEnd : nameEnd + length;
    yield { path, content: length === gone ? null : bytes.slice(nameEnd, end) };
    at = end;
  }
}

/**
 * Maps file paths to values, with an index that finds the entries under any ancestor directory
 * without scanning the others.
 */
export class ByDirectory<Value> {
  readonly #values: Map<string, Value> = new Map();
  readonly #within: Map<string, Set<string>> = new Map();

  get(path: string): Value | undefined {
    return this.#values.get(path);
  }

  set(path: string, value: Value): void {
    if (!this.#values.has(path)) {
      for (const directory of directoriesAbove(path)) {
        const paths = this.#within.get(directory);
        if (paths === undefined) {
          this.#within.set(directory, new Set([path]));
        } else {
          paths.add(path);
        }
      }
    }
    this.#values.set(path, value);
  }

  delete(path: string): void {
    if (!this.#values.delete(path)) {
      return;
    }
    for (const directory of directoriesAbove(path)) {
      const paths = this.#within.get(directory);
      paths?.delete(path);
      if (paths?.size === 0) {
        this.#within.delete(directory);
      }
    }
  }

  values(): IterableIterator<Value> {
    return this.#values.values();
  }

  hasWithin(directory: string): boolean {
    return this.#within.has(directory);
  }

  deleteWithin(directory: string): void {
    for (const path of [...(this.#within.get(directory) ?? [])]) {
      this.delete(path);
    }
  }
}
