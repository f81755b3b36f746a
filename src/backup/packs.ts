// Reads and writes the packs of a backup directory. A pack is a sequence of blobs followed by their
// SHA-256. It has a temporary name until it is durable, and never changes afterwards.

import { equalBytes } from "../base/bytes.ts";
import { DiskError, failureOf } from "../base/server-error.ts";
import type { DiskFile } from "../ports/disk.ts";
import type { Hasher } from "../ports/host.ts";
import { type BackupDeps, DamagedFileError, unreadableFile } from "./backup-deps.ts";
import { type Blob, packIdForm } from "./manifest.ts";

/** A pack ends after the blob that reaches this size. Pruning copies whole packs. */
const maxPackBytes: number = 16 * 1024 * 1024;
const checkedBytes: number = 1024 * 1024;
const digestBytes = 32;
const idBytes = 16;
const packSuffix = ".pack";
const temporarySuffix = ".tmp";

/** Messages have their own packs, because the other blobs become obsolete sooner. */
export type BlobKind = "messages" | "state";

interface OpenPack {
  readonly id: string;
  readonly file: DiskFile;
  readonly hasher: Hasher;
  length: number;
}

export function packFileOf(id: string): string {
  return `packs/${id}${packSuffix}`;
}

/** Methods that write throw DiskError. Disposing removes the packs that were not committed. */
export class Packs implements Disposable {
  /** The bytes of all blobs that were added. */
  addedBytes = 0;
  readonly #deps: BackupDeps;
  readonly #root: string;
  readonly #open: Map<BlobKind, OpenPack> = new Map();
  readonly #uncommitted: Set<string> = new Set();
  readonly #sizes: Map<string, number> = new Map();

  constructor(deps: BackupDeps, root: string) {
    this.#deps = deps;
    this.#root = root;
  }

  [Symbol.dispose](): void {
    for (const { file } of this.#open.values()) {
      file[Symbol.dispose]();
    }
    this.#open.clear();
    for (const id of this.#uncommitted) {
      // The next command removes a file that remains.
      failureOf(() => this.#deps.disk.remove(this.#pathOf(id)));
    }
    this.#uncommitted.clear();
  }

  // --- reading

  list(): readonly string[] {
    return this.#idsWith(packSuffix);
  }

  /** The bytes of all blobs in a committed pack; negative if it is missing. */
  contentBytes(id: string): number {
    const { disk } = this.#deps;
    const path = this.#pathOf(id);
    return this.#sizes.getOrInsertComputed(
      id,
      () => (disk.exists(path) ? disk.size(path) : 0) - digestBytes,
    );
  }

  /** Does not read the blob. */
  has({ pack, offset, length }: Blob): boolean {
    return this.#uncommitted.has(pack) || offset + length <= this.contentBytes(pack);
  }

  /** Returns the uncompressed content. Throws DamagedFileError. */
  read(blob: Blob): Uint8Array {
    const content = this.#deps.compression.unzstd(this.readFrame(blob));
    if (content === null) {
      const reason = `it cannot be decompressed after byte ${blob.offset}`;
      throw new DamagedFileError(packFileOf(blob.pack), reason);
    }
    return content;
  }

  /** Throws DamagedFileError, or DiskError if the pack is new and cannot be completed. */
  readFrame({ pack, offset, length, hash }: Blob): Uint8Array {
    // Some file systems, such as `rclone mount`, cannot read a file that is open for writing.
    for (const [kind, open] of this.#open) {
      if (open.id === pack) {
        this.#end(kind, open);
      }
    }
    return this.#reading(pack, (file) => {
      if (offset + length > file.size()) {
        throw new DamagedFileError(packFileOf(pack), "it is truncated");
      }
      const frame = new Uint8Array(length);
      file.read(frame, 0, length, offset);
      if (this.#hashOf(frame) !== hash) {
        throw new DamagedFileError(packFileOf(pack), `wrong checksum after byte ${offset}`);
      }
      return frame;
    });
  }

  /** Reads a whole pack, and returns its size. Throws DamagedFileError. */
  check(id: string): number {
    return this.#reading(id, (file) => {
      const end = Math.max(0, file.size() - digestBytes);
      const buffer = new Uint8Array(Math.min(checkedBytes, end));
      const hasher = this.#deps.newSha256();
      for (let at = 0; at < end; at += buffer.length) {
        const length = file.read(buffer, 0, Math.min(buffer.length, end - at), at);
        hasher.update(buffer.subarray(0, length));
      }
      const digest = new Uint8Array(digestBytes);
      file.read(digest, 0, digestBytes, end);
      if (!equalBytes(digest, hasher.digest())) {
        throw new DamagedFileError(packFileOf(id), "wrong checksum");
      }
      return end + digestBytes;
    });
  }

  #reading<Value>(id: string, read: (file: DiskFile) => Value): Value {
    try {
      using file = this.#deps.disk.openFile(this.#pathOf(id), "read");
      return read(file);
    } catch (failure) {
      throw failure instanceof DiskError ? unreadableFile(packFileOf(id), failure) : failure;
    }
  }

  // --- writing, with the directory's lock

  /** Returns `former` instead of a new blob if it has the same content. */
  add(kind: BlobKind, content: Uint8Array, former: Blob | null = null): Blob {
    const frame = this.#deps.compression.zstd(content);
    const isSame = former?.length === frame.length && former.hash === this.#hashOf(frame);
    return isSame ? former : this.addFrame(kind, frame);
  }

  addFrame(kind: BlobKind, frame: Uint8Array): Blob {
    const pack = this.#open.getOrInsertComputed(kind, () => this.#begin());
    const offset = pack.length;
    pack.file.write(frame, 0, frame.length, offset);
    pack.hasher.update(frame);
    pack.length += frame.length;
    this.addedBytes += frame.length;
    if (pack.length >= maxPackBytes) {
      this.#end(kind, pack);
    }
    return { pack: pack.id, offset, length: frame.length, hash: this.#hashOf(frame) };
  }

  /**
   * Makes the new packs durable. No pack is synced earlier, because a server that waits for an
   * acknowledgement would give up.
   */
  commit(): void {
    const { disk } = this.#deps;
    for (const [kind, pack] of this.#open) {
      this.#end(kind, pack);
    }
    for (const id of this.#uncommitted) {
      {
        using file = disk.openFile(this.#pathOf(id), "update");
        file.syncNow();
      }
      disk.rename(this.#pathOf(id), `${this.#root}/${packFileOf(id)}`);
      this.#uncommitted.delete(id);
    }
    disk.syncDirectoryNow(`${this.#root}/packs`);
    this.#sizes.clear();
  }

  remove(id: string): void {
    this.#deps.disk.remove(this.#pathOf(id));
  }

  /** Removes the packs that a killed command has left. */
  removeUnfinished(): void {
    for (const id of this.#idsWith(temporarySuffix)) {
      this.#deps.disk.remove(`${this.#root}/packs/${id}${temporarySuffix}`);
    }
  }

  #begin(): OpenPack {
    const { disk, random, newSha256 } = this.#deps;
    const id = random.bytes(idBytes).toHex();
    this.#uncommitted.add(id);
    return { id, file: disk.openFile(this.#pathOf(id), "create"), hasher: newSha256(), length: 0 };
  }

  #end(kind: BlobKind, pack: OpenPack): void {
    this.#open.delete(kind);
    using file = pack.file;
    file.write(pack.hasher.digest(), 0, digestBytes, pack.length);
  }

  #idsWith(suffix: string): readonly string[] {
    const { disk } = this.#deps;
    const directory = `${this.#root}/packs`;
    return (disk.exists(directory) ? disk.list(directory) : [])
      .filter((name) => name.endsWith(suffix))
      .map((name) => name.slice(0, -suffix.length))
      .filter((id) => packIdForm.test(id));
  }

  #pathOf(id: string): string {
    return `${this.#root}/packs/${id}${this.#uncommitted.has(id) ? temporarySuffix : packSuffix}`;
  }

  #hashOf(frame: Uint8Array): string {
    return this.#deps.xxh64(frame).toString(16);
  }
}
