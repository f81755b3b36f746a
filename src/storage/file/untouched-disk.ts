// Implements a copy-on-write view of a disk: reads see the real files, and writes are kept in
// memory. The real disk is never changed, so recovery can be run on a store as a dry run.

import { DiskError } from "../../base/server-error.ts";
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
import { ChangedFile } from "./changed-file.ts";

/** An in-memory override of a path on the real disk. */
type Change =
  | { readonly kind: "deleted" }
  | { readonly kind: "directory" }
  | { readonly kind: "file"; readonly file: ChangedFile }
  /** The entry exists on the real disk at the path `from`. */
  | { readonly kind: "moved"; readonly from: string };

export class UntouchedDisk implements Disk {
  readonly syncsReachDisk = true;
  readonly #disk: Disk;
  readonly #changes: Map<string, Change> = new Map();
  readonly #locks: Set<string> = new Set();

  constructor(disk: Disk) {
    this.#disk = disk;
  }

  get maxOpenFiles(): number {
    return this.#disk.maxOpenFiles;
  }

  shareFiles(kept: number, giveUp: () => boolean): Disposable {
    return this.#disk.shareFiles(kept, giveUp);
  }

  // --- lookup

  /** Returns null if the path does not exist. */
  #find(path: string): Exclude<Change, { readonly kind: "deleted" }> | null {
    const own = this.#changes.get(path);
    if (own !== undefined) {
      return own.kind === "deleted" ? null : own;
    }
    for (let end = path.lastIndexOf("/"); end > 0; end = path.lastIndexOf("/", end - 1)) {
      const above = this.#changes.get(path.slice(0, end));
      if (above?.kind === "moved") {
        return this.#onDisk(above.from + path.slice(end));
      }
      if (above !== undefined) {
        return null;
      }
    }
    return this.#onDisk(path);
  }

  #onDisk(path: string): (Change & { readonly kind: "moved" }) | null {
    return this.#disk.exists(path) ? { kind: "moved", from: path } : null;
  }

  #found(action: string, path: string): Exclude<Change, { readonly kind: "deleted" }> {
    const found = this.#find(path);
    if (found === null) {
      throw new DiskError("ENOENT", `${action} ${path}: no such file or directory`);
    }
    return found;
  }

  exists(path: string): boolean {
    return this.#find(path) !== null;
  }

  isDirectory(path: string): boolean {
    const found = this.#find(path);
    return found?.kind === "moved"
      ? this.#disk.isDirectory(found.from)
      : found?.kind === "directory";
  }

  list(path: string): readonly string[] {
    const found = this.#found("open", path);
    const names = new Set(found.kind === "moved" ? this.#disk.list(found.from) : []);
    const before = `${path}/`;
    for (const [changed, change] of this.#changes) {
      const name = changed.startsWith(before) ? changed.slice(before.length) : "/";
      if (!name.includes("/")) {
        names[change.kind === "deleted" ? "delete" : "add"](name);
      }
    }
    return [...names].sort();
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

  alignedBytes(length: number): Uint8Array {
    return new Uint8Array(length);
  }

  volumeOf(path: string): number {
    return this.#disk.volumeOf(path);
  }

  // --- files

  size(path: string): number {
    const found = this.#found("stat", path);
    return found.kind === "file"
      ? found.file.length
      : this.#disk.size(found.kind === "moved" ? found.from : path);
  }

  readBytes(path: string): Uint8Array {
    const found = this.#found("open", path);
    if (found.kind === "moved") {
      return this.#disk.readBytes(found.from);
    }
    using file = this.openFile(path, "read");
    const bytes = new Uint8Array(file.size());
    file.read(bytes, 0, bytes.length, 0);
    return bytes;
  }

  readText(path: string): string {
    return decodeText(this.readBytes(path));
  }

  writeText(path: string, text: string): void {
    using file = this.openFile(path, "create");
    const bytes = new TextEncoder().encode(text);
    file.write(bytes, 0, bytes.length, 0);
  }

  append(path: string): AppendFile {
    const file = this.#changed(path, this.exists(path));
    return {
      get size() {
        return file.length;
      },
      write: (text) => {
        const bytes = new TextEncoder().encode(text);
        file.write(bytes, 0, bytes.length, file.length);
      },
      [Symbol.dispose]: () => undefined,
    };
  }

  openFile(path: string, access: FileAccess): DiskFile {
    if (this.isDirectory(path)) {
      throw new DiskError("EISDIR", `open ${path}: is a directory`);
    }
    if (access !== "create") {
      const found = this.#found("open", path);
      if (access === "read" && found.kind === "moved") {
        return this.#disk.openFile(found.from, "read");
      }
    }
    return this.#changed(path, access !== "create").open(path);
  }

  prefetch(path: string, position: number, length: number, onDone: () => void): void {
    this.#disk.prefetch(path, position, length, onDone);
  }

  #changed(path: string, isKept: boolean): ChangedFile {
    const found = isKept ? this.#find(path) : null;
    if (found?.kind === "file") {
      return found.file;
    }
    const from = found?.kind === "moved" ? found.from : null;
    const file =
      from === null
        ? new ChangedFile(null, 0)
        : new ChangedFile(() => this.#disk.openFile(from, "read"), this.#disk.size(from));
    this.#changes.set(path, { kind: "file", file });
    return file;
  }

  // --- names

  remove(path: string): void {
    this.#found("remove", path);
    this.#forget(path);
    this.#changes.set(path, { kind: "deleted" });
  }

  removeDirectory(path: string): void {
    if (this.exists(path)) {
      this.remove(path);
    }
  }

  removeInBackground(path: string, onDone: (failure: DiskError | null) => void): void {
    this.removeDirectory(path);
    later(onDone);
  }

  makeDirectory(path: string): void {
    if (!this.exists(path)) {
      this.#changes.set(path, { kind: "directory" });
      const above = path.slice(0, path.lastIndexOf("/"));
      if (above !== "") {
        this.makeDirectory(above);
      }
    }
  }

  rename(from: string, to: string): void {
    const found = this.#found("rename", from);
    this.#forget(to);
    const inside = [...this.#changes].filter(([path]) => path.startsWith(`${from}/`));
    for (const [path, change] of inside) {
      this.#changes.delete(path);
      this.#changes.set(to + path.slice(from.length), change);
    }
    this.#changes.set(to, found);
    this.#changes.set(from, { kind: "deleted" });
  }

  #forget(path: string): void {
    for (const changed of this.#changes.keys()) {
      if (changed === path || changed.startsWith(`${path}/`)) {
        this.#changes.delete(changed);
      }
    }
  }

  // --- syncs and locks

  syncDirectory(path: string, onDone: OnSynced): void {
    this.#found("open", path);
    later(onDone);
  }

  syncDirectoryNow(path: string): void {
    this.#found("open", path);
  }

  syncVolumeNow(path: string): void {
    this.#found("open", path);
  }

  /**
   * Takes the real lock if its file exists, so that a store that another process is writing is not
   * examined.
   */
  lock(path: string): FileLock {
    if (this.#disk.exists(path)) {
      return this.#disk.lock(path);
    }
    if (this.#locks.has(path)) {
      throw new DiskError("EWOULDBLOCK", `lock ${path}: held by another process`);
    }
    this.#locks.add(path);
    return { isExclusive: true, [Symbol.dispose]: () => this.#locks.delete(path) };
  }
}

function later(onDone: (failure: null) => void): void {
  void Promise.resolve().then(() => onDone(null));
}
