// Tracks one file of the Raft journal or the redo log, from its creation or reuse until it becomes
// a spare.

import { assert } from "../../base/assert.ts";
import type { DiskFile } from "../../ports/disk.ts";
import type { LogDeps } from "../log/log-deps.ts";
import { type WalPosition, walBlockBytes } from "./wal-format.ts";

const spareSuffix = ".spare";

/** A retired file whose blocks a later one can overwrite. Recovery never reads it. */
export interface Spare {
  readonly path: string;
  readonly generation: number;
  readonly allocatedEnd: number;
}

export class WalFile implements WalPosition {
  readonly path: string;
  readonly generation: number;
  /** The offset of the next batch. */
  end: number;
  durableEnd: number;
  /** The blocks before this offset have been written, so overwriting them changes no metadata. */
  allocatedEnd: number;
  /** True once the file durably has its name. */
  isListed = false;
  /** Null once it is written. */
  #head: Uint8Array | null;
  /**
   * A spare keeps its name until the new header is durable, so that its old batches can never be
   * taken for current ones.
   */
  #currentPath: string;

  /** Does not touch the disk. */
  constructor(path: string, generation: number, head: Uint8Array, spare?: Spare) {
    assert(generation > (spare?.generation ?? 0), "a file's generation must increase");
    this.path = path;
    this.generation = generation;
    this.end = Math.ceil(head.length / walBlockBytes) * walBlockBytes;
    this.durableEnd = this.end;
    this.allocatedEnd = spare?.allocatedEnd ?? 0;
    this.#currentPath = spare?.path ?? path;
    this.#head = new Uint8Array(this.end);
    this.#head.set(head);
  }

  get currentPath(): string {
    return this.#currentPath;
  }

  /** The first call writes the header. Throws DiskError. */
  open({ files }: LogDeps): DiskFile {
    const head = this.#head;
    const isNew = head !== null && this.#currentPath === this.path;
    const file = files.file(this.#currentPath, isNew ? "create" : "update");
    if (head !== null) {
      file.write(head, 0, head.length, 0);
      this.#head = null;
    }
    return file;
  }

  /** Gives a former spare its own name. Throws DiskError. */
  takeName(deps: LogDeps): void {
    this.#rename(deps, this.path);
  }

  /** Takes the file out of its log, like deleting it. Throws DiskError. */
  retire(deps: LogDeps): Spare {
    const { generation, allocatedEnd } = this;
    assert(this.durableEnd === this.end, "a file with unfinished writes would be recycled");
    this.#rename(
      deps,
      `${this.path.slice(0, this.path.lastIndexOf("/"))}/.${generation}${spareSuffix}`,
    );
    return { path: this.#currentPath, generation, allocatedEnd };
  }

  #rename({ files, disk }: LogDeps, path: string): void {
    files.close(this.#currentPath);
    disk.rename(this.#currentPath, path);
    this.#currentPath = path;
  }
}

/**
 * Deletes the spares of an earlier run, which may contain erased messages or plaintext. Throws
 * DiskError.
 */
export function removeSpares({ disk, files }: LogDeps, directory: string): void {
  const names = disk.isDirectory(directory) ? disk.list(directory) : [];
  const spares = names.filter((name) => /^\.\d+\.spare$/.test(name));
  for (const name of spares) {
    files.remove(`${directory}/${name}`);
  }
  if (spares.length > 0) {
    disk.syncDirectoryNow(directory);
  }
}
