// Small files that are replaced whole, many in one turn: what they are to hold is written down in one journal, whose sync
// makes all of it durable at once. The files follow without a sync; a start writes those that are not as the journal says.
// When it has grown long they are synced one by one in the background, and the journal begins anew.

import { concatBytes, equalBytes, utf8Bytes, utf8Text } from "../base/bytes.ts";
import { failureOf } from "../base/server-error.ts";
import { ByDirectory, directoriesAbove } from "./by-directory.ts";
import { type OnReplaced, readWhole, replaceFile, replaceUnsynced } from "./file/atomic-file.ts";
import { JournalFile } from "./file/journal-file.ts";
import { journalPath } from "./file/journal-format.ts";
import type { LogDeps } from "./log/log-deps.ts";

const journalName = ".files";
/** Length of the path, and of the content; that of a folder that is gone has a length that no content has. */
const headBytes = 8;
const gone = 0xffff_ffff;

interface Entry {
  /** As seen from the folder of the journal. */
  readonly path: string;
  /** Null: a folder that is gone, with all that was in it. */
  readonly content: Uint8Array | null;
}

interface Waiting {
  readonly ticket: number;
  readonly entry: Entry;
  readonly onDone: OnReplaced;
}

export class SmallFiles {
  readonly #deps: LogDeps;
  readonly #directory: string;
  #journal: JournalFile;
  /** What the journal says and is durable, by path. */
  readonly #entries: ByDirectory<Entry> = new ByDirectory();
  /** Folders that it says are gone, until that is so after a loss of power too. */
  readonly #gone: Set<string> = new Set();
  /** Entries whose files are synced: the journal need not have them. */
  readonly #settled: Set<Entry> = new Set();
  /** The change by which it does not have them any more. */
  #leavingWith = Number.POSITIVE_INFINITY;
  readonly #waiting: Waiting[] = [];
  #isFlushDue = false;
  #settling: PromiseWithResolvers<void> | null = null;
  #isClosed = false;

  /** Folders that were to go when the process ended are given to `onGone`. */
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

  /** Durable when onDone is called, which is never before this returns. */
  replace(path: string, content: Uint8Array, onDone: OnReplaced): void {
    this.#put({ path: this.#inside(path), content }, onDone);
  }

  /** There for who reads it when this returns, and durable before what is replaced next. Throws DiskError. */
  replaceSync(path: string, content: Uint8Array): void {
    replaceUnsynced(this.#deps, path, content);
    this.replace(path, content, (failure) => {
      if (failure !== null) {
        // The journal that follows has it.
        this.#note({ path: this.#inside(path), content });
      }
    });
  }

  /** The file was replaced and synced by somebody else: the journal must not know better. */
  renew(path: string, content: Uint8Array): void {
    const inside = this.#inside(path);
    if (
      this.#entries.get(inside) !== undefined ||
      this.#waiting.some(({ entry }) => entry.path === inside)
    ) {
      this.replace(path, content, () => undefined);
    }
  }

  /** Before a folder goes: else the next start would bring back what was in it. */
  forget(directory: string, onDone: OnReplaced): void {
    const path = this.#inside(directory);
    if (
      this.#waiting.some(({ entry }) => isWithin(entry.path, path)) ||
      this.#entries.hasWithin(path)
    ) {
      this.#put({ path, content: null }, onDone);
    } else {
      onDone(null);
    }
  }

  /** The folder went, and a loss of power does not bring it back. */
  isGone(directory: string): void {
    this.#gone.delete(this.#inside(directory));
  }

  /** All files are synced together, and the journal goes: who changes files by hand meanwhile finds them so. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#settling?.promise;
    const journal = this.#journal;
    await journal.close();
    const { disk, log } = this.#deps;
    const paths = [0, 1].map((turn) => journalPath(this.#directory, journalName, turn));
    const there = paths.filter((path) => disk.exists(path));
    if (journal.failure !== null || there.length === 0 || this.#isAnyToGo()) {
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

  #isAnyToGo(): boolean {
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
      for (const { onDone } of this.#waiting.splice(0)) {
        onDone(reason);
      }
    };
    return journal;
  }

  #put(entry: Entry, onDone: OnReplaced): void {
    if (this.#journal.failure !== null) {
      // Once failed it stays so; the disk may be well again.
      void this.#journal.close();
      this.#journal = this.#open();
      this.#journal.replace(encoded(this.#kept()));
    }
    const journal = this.#journal;
    const { timers } = this.#deps;
    if (journal.failure !== null) {
      const { failure } = journal;
      timers.endOfTurn(() => onDone(failure));
      return;
    }
    journal.append(encoded([entry]));
    this.#waiting.push({ ticket: journal.written, entry, onDone });
    this.#flushSoon();
  }

  /** With all others of this turn. */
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
    if (durable >= this.#leavingWith) {
      this.#leavingWith = Number.POSITIVE_INFINITY;
      for (const entry of this.#settled) {
        this.#drop(entry);
      }
      this.#settled.clear();
      this.#settling = null;
    }
    const later = this.#waiting.findIndex(({ ticket }) => ticket > durable);
    for (const { entry, onDone } of this.#waiting.splice(0, later < 0 ? Infinity : later)) {
      this.#note(entry);
      this.#write(entry);
      onDone(null);
    }
    const isLong = this.#journal.changeBytes > this.#deps.smallFilesBytes;
    if (isLong && this.#settling === null && !this.#isClosed) {
      this.#settling = Promise.withResolvers();
      this.#settle([...this.#entries.values()]);
    }
  }

  #note(entry: Entry): void {
    const { path, content } = entry;
    if (content !== null) {
      this.#entries.set(path, entry);
      // What is made where something was removed is another.
      for (const directory of directoriesAbove(path)) {
        this.#gone.delete(directory);
      }
      return;
    }
    this.#entries.deleteWithin(path);
    this.#gone.add(path);
  }

  #drop(entry: Entry): void {
    if (this.#entries.get(entry.path) === entry) {
      this.#entries.delete(entry.path);
    }
  }

  /** It is durable in the journal already: a start writes it when this cannot. */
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

  /** One after the other: others want the disk too. */
  #settle(entries: Entry[]): void {
    const entry = entries.pop();
    if (entry === undefined || this.#isClosed) {
      this.#settling?.resolve();
      this.#journal.replace(encoded(this.#kept()));
      this.#leavingWith = this.#journal.written;
      this.#flushSoon();
      return;
    }
    const { path, content } = entry;
    const isWanted = (): boolean => this.#entries.get(path) === entry;
    if (content === null || !isWanted()) {
      this.#settle(entries);
      return;
    }
    const at = path.lastIndexOf("/");
    const directory = `${this.#directory}/${path.slice(0, at)}`;
    const onDone = (failure: string | null): void => {
      if (failure === null && isWanted()) {
        this.#settled.add(entry);
      }
      this.#settle(entries);
    };
    replaceFile(this.#deps, directory, path.slice(at + 1), content, onDone, isWanted);
  }

  /** What the journal has to have: not what is settled, but what waits, and folders that are yet to go. */
  #kept(): readonly Entry[] {
    return [
      ...[...this.#gone].map((path) => ({ path, content: null })),
      ...[...this.#entries.values()].filter((entry) => !this.#settled.has(entry)),
      ...this.#waiting.map(({ entry }) => entry),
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
  for (let at = 0; at + headBytes <= bytes.length; ) {
    const nameEnd = at + headBytes + view.getUint32(at, true);
    const length = view.getUint32(at + 4, true);
    const path = utf8Text(bytes.subarray(at + headBytes, nameEnd));
    const end = length === gone ? nameEnd : nameEnd + length;
    yield { path, content: length === gone ? null : bytes.slice(nameEnd, end) };
    at = end;
  }
}
