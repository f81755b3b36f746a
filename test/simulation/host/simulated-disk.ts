// Simulates a disk that may lose any part of its unsynced data, and that can be full, fail or be
// slow. All random choices derive from a seed.

import { DiskError } from "../../../src/base/server-error.ts";
import { decodeText } from "../../../src/formats/decode-text.ts";
import type {
  AppendFile,
  Disk,
  DiskFile,
  DiskSpace,
  FileAccess,
  FileLock,
  OnSynced,
  Preallocation,
} from "../../../src/ports/disk.ts";
import type { Timers } from "../../../src/ports/timers.ts";
import { isDirectory, isFile, SimulatedDirectory } from "./simulated-directory.ts";
import { SimulatedFile, sectorBytes } from "./simulated-file.ts";
import { SimulatedPageCache } from "./simulated-page-cache.ts";
import type { SimulatedRandom } from "./simulated-random.ts";

export type FaultyAction = "read" | "write" | "sync" | "rename" | "open";

/** Returns the error code to fail with, or null to let the operation succeed. */
export type Fault = (action: FaultyAction, path: string) => string | null;

const words: Readonly<Record<string, string>> = {
  ENOENT: "no such file or directory",
  ENOSPC: "no space left on device",
  EIO: "input/output error",
  EISDIR: "is a directory",
  ENOTDIR: "not a directory",
  EWOULDBLOCK: "held by another process",
};
const encoder: TextEncoder = new TextEncoder();

export interface SimulatedDiskOptions {
  readonly random: SimulatedRandom;
  readonly timers: Timers;
  /** The capacity in bytes. Writes beyond it fail with ENOSPC. */
  readonly capacity?: number;
}

export class SimulatedDisk implements Disk {
  syncsReachDisk = true;
  /** A sync takes a random time below this. */
  maxSyncMillis = 20;
  /** Added to the random duration of every sync. */
  extraSyncMillis = 0;
  /** Called before every operation that can fail. */
  fault: Fault = () => null;
  /** False for a file system that refuses direct writes. */
  canOverwrite: boolean | null = true;
  /** Whether a directory or file is also found under a name that differs only in case. */
  ignoresCase = false;
  /** Whether the file system can allocate space without writing it. */
  canPreallocate = false;
  /** The space of preallocated files, by path. Their contents are not simulated. */
  readonly #preallocated: Map<string, number> = new Map();
  /** The file of each direct write in flight. */
  readonly overwriting: SimulatedFile[] = [];
  /** The files in which the failure of this instance left a direct write mixed with old data. */
  tornRecycledFiles = 0;
  capacity: number;
  /** Null while all data is cached. */
  pageCache: SimulatedPageCache | null = null;
  readonly maxOpenFiles = 20_000;
  readonly #waiters: Set<() => boolean> = new Set();
  readonly #random: SimulatedRandom;
  readonly #timers: Timers;
  readonly #locks: Set<string> = new Set();
  readonly #root: SimulatedDirectory;
  /** Set after a power loss or process kill. This instance then serves no more operations. */
  #isDead = false;
  #used = 0;
  /** The completions that a hung device withholds, or null while it works. */
  #withheld: (() => void)[] | null = null;

  constructor(options: SimulatedDiskOptions, root: SimulatedDirectory = new SimulatedDirectory()) {
    this.#root = root;
    this.#random = options.random;
    this.#timers = options.timers;
    this.capacity = options.capacity ?? Number.MAX_SAFE_INTEGER;
  }

  // --- simulation controls

  /** Returns the disk as it is found after a power loss. This instance becomes unusable. */
  losePower(timers: Timers): SimulatedDisk {
    this.#interrupt();
    return this.#succeededBy(this.#root.afterPowerLoss(this.#random), timers);
  }

  /**
   * Returns the disk after the process is killed. The machine keeps running, so only direct writes
   * in flight are lost.
   */
  killProcess(timers: Timers): SimulatedDisk {
    this.#interrupt();
    return this.#succeededBy(this.#root, timers);
  }

  /** No background sync or direct write completes until `resume`. */
  hang(): void {
    this.#withheld ??= [];
  }

  /** Ends a hang and any extra delay. */
  resume(): void {
    for (const complete of this.#withheld ?? []) {
      this.#timers.after(0, complete);
    }
    this.#withheld = null;
    this.extraSyncMillis = 0;
  }

  /** From now on, the first read of each page needs the device, which takes this long. */
  dropPageCache(loadMillis: number): SimulatedPageCache {
    this.pageCache = new SimulatedPageCache(loadMillis);
    return this.pageCache;
  }

  /** All files, with their contents. */
  files(): Map<string, Uint8Array> {
    const files = new Map<string, Uint8Array>();
    this.#collect("", this.#root, files);
    return files;
  }

  /** A disk with these files, all durable. */
  static withFiles(
    files: ReadonlyMap<string, Uint8Array>,
    options: SimulatedDiskOptions,
  ): SimulatedDisk {
    const disk = new SimulatedDisk(options);
    for (const [path, bytes] of files) {
      const parts = partsOf(path);
      const name = parts.pop() ?? "";
      let directory = disk.#root;
      for (const part of parts) {
        const known = directory.get(part);
        const inner = isDirectory(known) ? known : new SimulatedDirectory();
        directory.put(part, inner);
        directory = inner;
      }
      directory.put(name, SimulatedFile.durable(bytes));
      disk.#used += bytes.length;
    }
    return disk;
  }

  // --- the Disk interface

  readonly preallocation: Preallocation = {
    allocatedBytes: (path) => this.#preallocated.get(path) ?? 0,
    measure: (path, onDone) => this.#soon(() => onDone(this.preallocation.allocatedBytes(path))),
    grow: (path, length) => {
      if (this.canPreallocate) {
        this.append(path);
        const maxBytes = this.preallocation.allocatedBytes(path) + this.space().free;
        this.#preallocate(path, Math.min(length, maxBytes));
      }
    },
    shrink: (path, length) => this.#preallocate(path, length),
  };

  #preallocate(path: string, length: number): void {
    this.#alive(path);
    this.#used += length - this.preallocation.allocatedBytes(path);
    this.#preallocated.set(path, length);
  }

  shareFiles(_kept: number, giveUp: () => boolean): Disposable {
    this.#waiters.add(giveUp);
    return {
      [Symbol.dispose]: () => {
        this.#waiters.delete(giveUp);
      },
    };
  }

  readText(path: string): string {
    return decodeText(this.readBytes(path));
  }

  readBytes(path: string): Uint8Array {
    this.#check("read", path);
    return this.#file("open", path).contents;
  }

  writeText(path: string, text: string): void {
    using file = this.openFile(path, "create");
    const bytes = encoder.encode(text);
    file.write(bytes, 0, bytes.length, 0);
  }

  append(path: string): AppendFile {
    const file = this.#lookUp(path);
    const opened = isFile(file) ? file : this.#make(path);
    return {
      get size(): number {
        return opened.size;
      },
      write: (text: string) => {
        this.writeTo(opened, path, encoder.encode(text), opened.size);
      },
      [Symbol.dispose]: () => undefined,
    };
  }

  remove(path: string): void {
    const file = this.#file("remove", path);
    if (this.#preallocated.has(path)) {
      this.#preallocate(path, 0);
    }
    this.#used -= file.size;
    this.#directoryOf(path).change([[this.#entryOf(path), null]]);
  }

  rename(from: string, to: string): void {
    this.#check("rename", from);
    const node = this.#lookUp(from);
    if (node === undefined) {
      throw failure("rename", from, "ENOENT");
    }
    const [source, target] = [this.#directoryOf(from), this.#directoryOf(to)];
    const replaced = this.#lookUp(to);
    this.#used -= isFile(replaced) && replaced !== node ? replaced.size : 0;
    if (source === target) {
      source.change([
        [this.#entryOf(from), null],
        [this.#entryOf(to), node],
      ]);
    } else {
      target.change([[this.#entryOf(to), node]]);
      source.change([[this.#entryOf(from), null]]);
    }
  }

  exists(path: string): boolean {
    return this.#lookUp(path) !== undefined;
  }

  isDirectory(path: string): boolean {
    return isDirectory(this.#lookUp(path));
  }

  size(path: string): number {
    return this.#file("stat", path).size;
  }

  list(path: string): readonly string[] {
    return this.#directory("open", path).list();
  }

  makeDirectory(path: string): void {
    this.#alive(path);
    let directory = this.#root;
    for (const part of partsOf(path)) {
      let inner = directory.get(this.#spelling(directory, part));
      if (inner === undefined) {
        inner = new SimulatedDirectory();
        directory.change([[part, inner]]);
      }
      if (!isDirectory(inner)) {
        throw failure("mkdir", path, "ENOTDIR");
      }
      directory = inner;
    }
  }

  resolveFrom(first: string, second: string): string {
    return second.startsWith("/") ? second : tidy(`${first.replace(/\/[^/]*$/, "")}/${second}`);
  }

  absolute(path: string): string {
    return path.startsWith("/") ? tidy(path) : tidy(`/${path}`);
  }

  openFile(path: string, access: FileAccess): DiskFile {
    this.#check("open", path);
    const known = this.#lookUp(path);
    if (isDirectory(known)) {
      throw failure("open", path, "EISDIR");
    }
    if (access !== "create") {
      return new OpenedFile(this, path, this.#file("open", path));
    }
    const file = isFile(known) ? known : this.#make(path);
    this.#used -= file.size;
    file.truncate(0);
    return new OpenedFile(this, path, file);
  }

  syncDirectory(path: string, onDone: OnSynced): void {
    const directory = this.#directory("open", path);
    const { mark } = directory;
    this.#later(path, onDone, () => {
      directory.synced(mark);
    });
  }

  syncDirectoryNow(path: string): void {
    this.#check("sync", path);
    const directory = this.#directory("open", path);
    directory.synced(directory.mark);
  }

  syncVolumeNow(path: string): void {
    this.#check("sync", path);
    this.#root.syncAll();
  }

  removeDirectory(path: string): void {
    const directory = this.#lookUp(path);
    if (isDirectory(directory)) {
      this.#used -= this.#count(directory);
      this.#directoryOf(path).change([[this.#entryOf(path), null]]);
    }
  }

  prefetch(_path: string, _position: number, _length: number, onDone: () => void): void {
    this.#soon(onDone);
  }

  #soon(onDone: () => void): void {
    this.#timers.after(0, () => {
      if (!this.#isDead) {
        onDone();
      }
    });
  }

  removeInBackground(path: string, onDone: OnSynced): void {
    this.#later(path, onDone, () => this.removeDirectory(path));
  }

  lock(path: string): FileLock {
    if (this.#locks.has(path)) {
      throw failure("lock", path, "EWOULDBLOCK");
    }
    if (!this.exists(path)) {
      this.#make(path);
    }
    this.#locks.add(path);
    return {
      isExclusive: true,
      [Symbol.dispose]: () => {
        this.#locks.delete(path);
      },
    };
  }

  measureSpace(_path: string, onDone: (space: DiskSpace | null) => void): void {
    const space = this.space();
    this.#soon(() => onDone(space));
  }

  space(): DiskSpace {
    return { free: Math.max(0, this.capacity - this.#used), total: this.capacity };
  }

  alignedBytes(length: number): Uint8Array {
    return new Uint8Array(length);
  }

  volumeOf(): number {
    return 0;
  }

  // --- operations called by open files

  writeTo(file: SimulatedFile, path: string, bytes: Uint8Array, position: number): void {
    this.#alive(path);
    const code = this.fault("write", path);
    const growth = Math.max(0, position + bytes.length - file.size);
    if (code === null && this.#used + growth <= this.capacity) {
      file.write(bytes, position);
      this.#used += growth;
      return;
    }
    // A failed write may have been partly applied.
    const part = bytes.subarray(0, this.#random.below(bytes.length));
    const room = Math.max(0, this.capacity - this.#used);
    const stop = position + Math.min(part.length, room);
    // The kernel copies a write page by page, so only a file's end can cut a sector, as at a size
    // limit. A sector that was partly overwritten could not be told from a damaged one.
    const end = stop < file.size ? Math.max(position, stop - (stop % sectorBytes)) : stop;
    const taken = part.subarray(0, end - position);
    this.#used += Math.max(0, position + taken.length - file.size);
    file.write(taken, position);
    throw failure("write", path, code ?? "ENOSPC");
  }

  loadFrom(file: SimulatedFile, position: number, length: number, onDone: () => void): void {
    const arrive = this.pageCache?.beginLoad(file, position, length);
    this.#timers.after(this.pageCache?.loadMillis ?? 0, () => {
      if (!this.#isDead) {
        arrive?.();
        onDone();
      }
    });
  }

  readFrom(path: string): void {
    this.#check("read", path);
  }

  truncateTo(file: SimulatedFile, path: string, length: number): void {
    this.#check("write", path);
    if (length > file.size && this.#used + length - file.size > this.capacity) {
      // This disk has no sparse files.
      throw failure("write", path, "ENOSPC");
    }
    this.#used += length - file.size;
    file.truncate(length);
  }

  syncFile(file: SimulatedFile, path: string, onDone: OnSynced): void {
    const { mark } = file;
    this.#later(
      path,
      onDone,
      () => file.synced(mark),
      () => file.syncFailed(mark, this.#random),
    );
  }

  syncFileNow(file: SimulatedFile, path: string): void {
    this.#alive(path);
    const code = this.fault("sync", path);
    if (code !== null) {
      file.syncFailed(file.mark, this.#random);
      throw failure("sync", path, code);
    }
    file.synced(file.mark);
  }

  /**
   * The bytes are read when the write ends, which exposes a buffer that is reused too early. It can
   * fail as a write or as a sync.
   */
  overwrite(
    file: SimulatedFile,
    path: string,
    bytes: Uint8Array,
    position: number,
    onDone: OnSynced,
  ): void {
    this.#alive(path);
    const writeCode = this.fault("write", path);
    const write = { position, bytes };
    file.beginOverwrite(write);
    this.overwriting.push(file);
    // Most writes take similar times, so that the writer overlaps them. Some are slow, and later
    // ones overtake them.
    const spread = Math.ceil(this.maxSyncMillis * (this.#random.isOne(8) ? 0.6 : 0.2));
    const millis = Math.floor(0.4 * this.maxSyncMillis) + this.#random.below(spread);
    this.#complete(millis, () => {
      if (!this.#isDead) {
        const code = writeCode ?? this.fault("sync", path);
        this.overwriting.splice(this.overwriting.indexOf(file), 1);
        file.endOverwrite(write, code === null ? null : this.#random);
        onDone(code === null ? null : failure("write", path, code));
      }
    });
  }

  // --- internals

  #complete(millis: number, complete: () => void): void {
    this.#timers.after(this.extraSyncMillis + millis, () =>
      this.#withheld === null ? complete() : this.#withheld.push(complete),
    );
  }

  #interrupt(): void {
    for (const file of this.overwriting.splice(0)) {
      this.tornRecycledFiles += file.interrupt(this.#random) ? 1 : 0;
    }
  }

  #succeededBy(root: SimulatedDirectory, timers: Timers): SimulatedDisk {
    this.#isDead = true;
    const { capacity } = this;
    const found = new SimulatedDisk({ random: this.#random, timers, capacity }, root);
    found.#used = found.#count(root);
    found.canOverwrite = this.canOverwrite;
    found.ignoresCase = this.ignoresCase;
    found.canPreallocate = this.canPreallocate;
    for (const [path, length] of this.#preallocated) {
      found.#preallocate(path, found.exists(path) ? length : 0);
    }
    return found;
  }

  /** Completes a sync after a random delay, unless power is lost first. */
  #later(path: string, onDone: OnSynced, work: () => void, onFailed?: () => void): void {
    this.#alive(path);
    this.#complete(this.#random.below(this.maxSyncMillis), () => {
      if (this.#isDead) {
        return;
      }
      const code = this.fault("sync", path);
      if (code === null) {
        work();
        onDone(null);
      } else {
        onFailed?.();
        onDone(failure("sync", path, code));
      }
    });
  }

  #alive(path: string): void {
    if (this.#isDead) {
      throw failure("use", path, "EIO");
    }
  }

  #check(action: FaultyAction, path: string): void {
    this.#alive(path);
    let code = this.fault(action, path);
    while (code === "EMFILE" && [...this.#waiters].some((giveUp) => giveUp())) {
      code = this.fault(action, path);
    }
    if (code !== null) {
      throw failure(action, path, code);
    }
  }

  #spelling(directory: SimulatedDirectory, name: string): string {
    return this.ignoresCase
      ? (directory.list().find((one) => one.toLowerCase() === name.toLowerCase()) ?? name)
      : name;
  }

  #entryOf(path: string): string {
    return this.#spelling(this.#directoryOf(path), nameOf(path));
  }

  #lookUp(path: string): SimulatedFile | SimulatedDirectory | undefined {
    let node: SimulatedFile | SimulatedDirectory | undefined = this.#root;
    for (const part of partsOf(path)) {
      node = isDirectory(node) ? node.get(this.#spelling(node, part)) : undefined;
    }
    return node;
  }

  #file(action: string, path: string): SimulatedFile {
    this.#alive(path);
    const node = this.#lookUp(path);
    if (!isFile(node)) {
      throw failure(action, path, node === undefined ? "ENOENT" : "EISDIR");
    }
    return node;
  }

  #directory(action: string, path: string): SimulatedDirectory {
    this.#alive(path);
    const node = this.#lookUp(path);
    if (!isDirectory(node)) {
      throw failure(action, path, node === undefined ? "ENOENT" : "ENOTDIR");
    }
    return node;
  }

  #directoryOf(path: string): SimulatedDirectory {
    const end = path.lastIndexOf("/");
    return end === 0 ? this.#root : this.#directory("open", path.slice(0, end));
  }

  #make(path: string): SimulatedFile {
    const file = new SimulatedFile();
    this.#directoryOf(path).change([[nameOf(path), file]]);
    return file;
  }

  #count(directory: SimulatedDirectory): number {
    return directory.list().reduce((sum, name) => {
      const node = directory.get(name);
      return sum + (isDirectory(node) ? this.#count(node) : (node?.size ?? 0));
    }, 0);
  }

  #collect(path: string, directory: SimulatedDirectory, into: Map<string, Uint8Array>): void {
    for (const name of directory.list()) {
      const node = directory.get(name);
      if (isDirectory(node)) {
        this.#collect(`${path}/${name}`, node, into);
      } else if (node !== undefined) {
        into.set(`${path}/${name}`, node.contents);
      }
    }
  }
}

class OpenedFile implements DiskFile {
  readonly path: string;
  readonly #disk: SimulatedDisk;
  readonly #file: SimulatedFile;

  constructor(disk: SimulatedDisk, path: string, file: SimulatedFile) {
    this.#disk = disk;
    this.path = path;
    this.#file = file;
  }

  size(): number {
    return this.#file.size;
  }

  read(into: Uint8Array, start: number, length: number, position: number): number {
    this.#disk.readFrom(this.path);
    this.#disk.pageCache?.read(this.#file, position, length);
    return this.#file.read(into, start, length, position);
  }

  readCached(into: Uint8Array, start: number, length: number, position: number): number {
    const cached = this.#disk.pageCache?.cachedBytes(this.#file, position, length) ?? length;
    return cached === 0 ? 0 : this.read(into, start, cached, position);
  }

  load(position: number, length: number, aheadBytes: number, onDone: () => void): void {
    this.#disk.loadFrom(this.#file, position, length + aheadBytes, onDone);
  }

  write(bytes: Uint8Array, start: number, length: number, position: number): void {
    this.#disk.writeTo(this.#file, this.path, bytes.subarray(start, start + length), position);
  }

  writeAll(parts: readonly Uint8Array[], position: number): void {
    let place = position;
    for (const part of parts) {
      this.#disk.writeTo(this.#file, this.path, part, place);
      place += part.length;
    }
  }

  truncate(length: number): void {
    this.#disk.truncateTo(this.#file, this.path, length);
  }

  sync(onDone: OnSynced): void {
    this.#disk.syncFile(this.#file, this.path, onDone);
  }

  canOverwrite(): boolean | null {
    return this.#disk.canOverwrite;
  }

  overwrite(bytes: Uint8Array, length: number, position: number, onDone: OnSynced): void {
    this.#disk.overwrite(this.#file, this.path, bytes.subarray(0, length), position, onDone);
  }

  syncNow(): void {
    this.#disk.syncFileNow(this.#file, this.path);
  }

  [Symbol.dispose](): void {
    // The simulated disk does not count file descriptors.
  }
}

function failure(action: string, path: string, code: string): DiskError {
  return new DiskError(code, `${action} ${path}: ${words[code] ?? code}`);
}

function partsOf(path: string): string[] {
  return path.split("/").filter((part) => part !== "");
}

function nameOf(path: string): string {
  return path.slice(path.lastIndexOf("/") + 1);
}

function tidy(path: string): string {
  const parts: string[] = [];
  for (const part of path.split("/")) {
    if (part === "..") {
      parts.pop();
    } else if (part !== "" && part !== ".") {
      parts.push(part);
    }
  }
  return `/${parts.join("/")}`;
}
