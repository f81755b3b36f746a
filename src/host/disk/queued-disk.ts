// Implements the disk of a store, whose changes go through a queue so that they cannot stop the
// event loop. A queued change cannot report an error to its caller, so the errors that follow from
// the existing names are checked first.

import { constants } from "node:os";
import { dirname } from "node:path";
import { required } from "../../base/assert.ts";
import { failureOf as failureIn } from "../../base/server-error.ts";
import { decodeText } from "../../formats/decode-text.ts";
import type {
  AppendFile,
  Disk,
  DiskFile,
  DiskSpace,
  FileAccess,
  FileLock,
  OnSynced,
} from "../../ports/disk.ts";
import { exitingOnError } from "../fatal-errors.ts";
import type { OpenLimit } from "../open-limit.ts";
import { BunDiskFile, fileMode, noAccessTime, openFlags } from "./bun-disk-file.ts";
import type { SystemCall } from "./call-thread.ts";
import type { ChangeQueue, Steps } from "./change-queue.ts";
import { checked, diskFailure, failureOf } from "./disk-failure.ts";
import { emptyInBackground, type FileRemoval } from "./file-removal.ts";
import type { PathKind } from "./path-kind.ts";
import { type FileContent, type Opened, QueuedFile } from "./queued-file.ts";
import { closeOnExec, cText, isWithin, QueuedNames, workingDirectory } from "./queued-names.ts";

const { EMFILE, ENFILE, EPERM } = constants.errno;
/** AT_REMOVEDIR. */
const asDirectory = 0x200;
/** The error for a path that should have been of another kind. */
const kindErrors = { missing: "ENOENT", file: "ENOTDIR", directory: "EISDIR" } as const;

export class QueuedDisk implements Disk {
  readonly queue: ChangeQueue;
  readonly syncsReachDisk: boolean;
  readonly maxOpenFiles: number;
  readonly #disk: Disk;
  readonly #limit: OpenLimit;
  readonly #removal: FileRemoval;
  readonly #names: QueuedNames;
  /** The files with a handle that is open, or whose closing is queued, by path. */
  readonly #contents: Map<string, FileContent> = new Map();

  constructor(disk: Disk, queue: ChangeQueue, limit: OpenLimit, removal: FileRemoval) {
    this.queue = queue;
    this.syncsReachDisk = disk.syncsReachDisk;
    this.maxOpenFiles = disk.maxOpenFiles;
    this.#disk = disk;
    this.#limit = limit;
    this.#removal = removal;
    this.#names = new QueuedNames(queue);
  }

  // --- lookups

  exists(path: string): boolean {
    if (!this.queue.isStalled) {
      return this.#disk.exists(path);
    }
    let isThere = false;
    failureIn(() => {
      isThere = this.#names.kindOf(path) !== "missing";
    });
    return isThere;
  }

  isDirectory(path: string): boolean {
    return this.#names.kindOf(path) === "directory";
  }

  list(path: string): readonly string[] {
    if (!this.queue.isStalled) {
      return this.#disk.list(path);
    }
    this.#expect("open", path, "directory");
    return this.#names.list(path, (stored) => this.#disk.list(stored));
  }

  size(path: string): number {
    if (!this.queue.isStalled) {
      return this.#disk.size(path);
    }
    using file = this.openFile(path, "read");
    return file.size();
  }

  // --- files

  readBytes(path: string): Uint8Array {
    if (!this.queue.isStarted) {
      return this.#disk.readBytes(path);
    }
    using file = this.openFile(path, "read");
    const bytes = new Uint8Array(file.size());
    return bytes.subarray(0, file.read(bytes, 0, bytes.length, 0));
  }

  readText(path: string): string {
    return decodeText(this.readBytes(path));
  }

  writeText(path: string, text: string, mode = 0o644): void {
    using file = this.#create(path, mode);
    file.writeAll([Buffer.from(text)], 0);
  }

  openFile(path: string, access: FileAccess): DiskFile {
    this.queue.throwIfFailed();
    if (access === "create") {
      return this.#create(path, fileMode);
    }
    if (this.queue.isStalled && !this.#limit.hasFree()) {
      this.#drain();
    }
    const file = this.#names.at(path, (stored) =>
      this.#limit.within(() => this.#fileOf(stored, access)),
    );
    if (file === "missing" || file === "directory") {
      throw diskFailure("open", path, kindErrors[file]);
    }
    const content = this.#contentAt(path);
    if (file === "file") {
      return this.#handle(path, required(content.created, "a new file has no creator"), content);
    }
    file.path = path;
    return this.#handle(path, { file, handles: 0 }, content);
  }

  #create(path: string, mode: number): DiskFile {
    const kind = this.#checkTarget("open", path, "file");
    // A late EMFILE would fail all streams. Without a free descriptor the creation therefore
    // blocks, and a queued one reserves its own.
    const isAtLimit = !this.#limit.hasFree();
    if (isAtLimit) {
      this.#drain();
      this.#limit.within(() => undefined);
      // Closing the file that gave up its descriptor may have stalled.
      this.#drain();
    }
    const release = this.queue.isStalled ? this.#limit.reserve() : (): void => undefined;
    const content = this.#contentAt(path);
    const opened: Opened = { file: null, handles: 0 };
    const file = this.#handle(path, opened, content);
    content.created = opened;
    content.edits.push({ position: 0, bytes: null });
    try {
      const isHere = isAtLimit || (kind === "missing" && this.queue.isResponsive);
      const steps = this.#open(path, mode, opened, content, release);
      this.#names.change({ path, kind: "file" }, steps, isHere);
    } catch (failure) {
      file[Symbol.dispose]();
      throw failure;
    } finally {
      // After a failure, the steps do not run.
      this.queue.inOrder(release);
    }
    return file;
  }

  *#open(
    path: string,
    mode: number,
    opened: Opened,
    content: FileContent,
    release: () => void,
  ): Steps {
    release();
    const flags = openFlags.create | closeOnExec;
    let result = yield ["openat", workingDirectory, cText(path), flags | noAccessTime, mode];
    // Only its owner may open a file without access times.
    let mayRetry = result === -EPERM;
    while (mayRetry || ((result === -EMFILE || result === -ENFILE) && this.#limit.releaseKept())) {
      mayRetry = false;
      result = yield ["openat", workingDirectory, cText(path), flags, mode];
    }
    content.edits.shift();
    opened.file = this.#fileOf(path, checked("open", path, result));
  }

  #fileOf(path: string, access: FileAccess | number): BunDiskFile {
    const file = new BunDiskFile(path, access, this.#limit);
    file.queue = this.queue;
    return file;
  }

  #contentAt(path: string): FileContent {
    const content = this.#contents.get(path) ?? { path, edits: [], created: null, handles: 0 };
    this.#contents.set(path, content);
    return content;
  }

  #handle(path: string, opened: Opened, content: FileContent): DiskFile {
    return new QueuedFile(path, this.queue, opened, content, () => this.#move(content.path, null));
  }

  #move(from: string | null, to: string | null): void {
    const content = from === null ? undefined : this.#contents.get(from);
    if (from !== null && content !== undefined) {
      this.#contents.delete(from);
      content.path = to;
      if (to !== null) {
        this.#contents.set(to, content);
      }
    }
  }

  // --- names

  makeDirectory(path: string, mode = 0o700): void {
    const missing: string[] = [];
    for (let next = path; !this.isDirectory(next); next = dirname(next)) {
      missing.unshift(next);
    }
    for (const made of missing) {
      this.#expect("mkdir", made, "missing");
      const steps = only("mkdir", made, ["mkdirat", workingDirectory, cText(made), mode]);
      this.#names.change({ path: made, kind: "directory" }, steps, this.queue.isResponsive);
    }
  }

  remove(path: string): void {
    this.#expect("remove", path, "file");
    const steps = only("remove", path, ["unlinkat", workingDirectory, cText(path), 0]);
    this.#names.change({ path, kind: "missing" }, this.#freeing(path, steps), false);
    this.#move(path, null);
  }

  rename(from: string, to: string): void {
    const kind = this.#names.kindOf(from);
    if (kind === "missing") {
      throw diskFailure("rename", from, "ENOENT");
    }
    const isNew = this.#checkTarget("rename", to, kind) === "missing";
    if (!isNew && kind === "directory" && this.list(to).length > 0) {
      throw diskFailure("rename", from, "ENOTEMPTY");
    }
    const call = ["renameat", workingDirectory, cText(from), workingDirectory, cText(to)] as const;
    const steps = only("rename", from, call);
    this.#names.change({ path: to, kind, from }, steps, isNew && this.queue.isResponsive);
    this.#move(to, null);
    for (const path of kind === "file" ? [from] : [...this.#contents.keys()]) {
      if (isWithin(path, from)) {
        this.#move(path, to + path.slice(from.length));
      }
    }
  }

  // Removing the directory itself locks its parent, so the queue must know about that step.
  removeInBackground(path: string, onDone: OnSynced): void {
    const removeEmpty = (): void => {
      function* steps(): Steps {
        yield ["unlinkat", workingDirectory, cText(path), asDirectory];
      }
      failureIn(() => this.#names.change({ path, kind: "missing" }, steps(), false));
      this.queue.whenWritten(onDone);
    };
    const start = (): void =>
      void emptyInBackground(path).then(
        () => exitingOnError(removeEmpty),
        (cause: unknown) => exitingOnError(() => onDone(failureOf("remove", path, cause))),
      );
    this.queue.begin(start, onDone);
  }

  syncDirectory(path: string, onDone: OnSynced): void {
    this.queue.beginSync("sync", (onEnded) => this.#disk.syncDirectory(path, onEnded), onDone);
  }

  *#freeing(path: string, steps: Steps): Steps {
    const descriptor = this.#removal.keepOpen(path);
    try {
      yield* steps;
    } finally {
      this.#removal.release(descriptor);
    }
  }

  #expect(action: string, path: string, wanted: PathKind): void {
    const kind = this.#names.kindOf(path);
    if (kind !== wanted) {
      throw diskFailure(action, path, kindErrors[kind]);
    }
  }

  /**
   * Returns what the path is now. Throws DiskError unless it can become a file or directory, as
   * `wanted`.
   */
  #checkTarget(action: string, path: string, wanted: PathKind): PathKind {
    const kind = this.#names.kindOf(path);
    if (kind === "missing" ? !this.isDirectory(dirname(path)) : kind !== wanted) {
      throw diskFailure(action, path, kindErrors[kind]);
    }
    return kind;
  }

  // --- operations that wait for the queue

  #drain(): void {
    this.queue.waitWhile(() => true);
    this.queue.throwIfFailed();
  }

  get #settled(): Disk {
    this.#drain();
    return this.#disk;
  }

  syncDirectoryNow(path: string): void {
    this.#settled.syncDirectoryNow(path);
  }

  syncVolumeNow(path: string): void {
    this.#settled.syncVolumeNow(path);
  }

  removeDirectory(path: string): void {
    this.#settled.removeDirectory(path);
  }

  append(path: string): AppendFile {
    return this.#settled.append(path);
  }

  lock(path: string): FileLock {
    const lock = this.#settled.lock(path);
    return {
      isExclusive: lock.isExclusive,
      [Symbol.dispose]: (): void => {
        this.queue.waitWhile(() => true);
        lock[Symbol.dispose]();
      },
    };
  }

  // --- operations that change nothing

  shareFiles(kept: number, giveUp: () => boolean): Disposable {
    // During a stall, closing a file frees no descriptor, and `openFile` waits for the queue
    // instead.
    return this.#disk.shareFiles(kept, () => !this.queue.isStalled && giveUp());
  }

  prefetch(path: string, position: number, length: number, onDone: () => void): void {
    this.queue.begin(() => this.#disk.prefetch(path, position, length, onDone), onDone);
  }

  resolveFrom(first: string, second: string): string {
    return this.#disk.resolveFrom(first, second);
  }

  absolute(path: string): string {
    return this.#disk.absolute(path);
  }

  space(path: string): DiskSpace {
    return this.#disk.space(path);
  }

  measureSpace(path: string, onDone: (space: DiskSpace | null) => void): void {
    this.#disk.measureSpace(path, onDone);
  }

  volumeOf(path: string): number {
    return this.#disk.volumeOf(path);
  }

  alignedBytes(length: number): Uint8Array {
    return this.#disk.alignedBytes(length);
  }
}

function* only(action: string, path: string, call: SystemCall): Steps {
  checked(action, path, yield call);
}
