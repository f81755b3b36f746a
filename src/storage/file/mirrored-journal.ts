// Stores a journal in two identical files, so that damage to either one loses nothing. The first
// entry is a snapshot, and each later one is a change. Entries are opaque, and are framed like
// small files, with a serial number that tells which copy is newer.

import { concatBytes } from "../../base/bytes.ts";
import { DiskError } from "../../base/server-error.ts";
import type { LogDeps } from "../log/log-deps.ts";
import { readUint64, writeUint64 } from "../log/record.ts";
import { framed, frameLength, replaceFile, replaceFileNow, unframed } from "./atomic-file.ts";
import { readAll } from "./open-files.ts";

const serialBytes = 8;
/**
 * The changes are replaced by a snapshot once they exceed this size and that of the previous
 * snapshot.
 */
const minChangeBytes = 32 * 1024;

interface Copy {
  readonly entries: readonly Uint8Array[];
  /** The serial number of the last entry, or 0. */
  readonly serial: number;
  readonly isWhole: boolean;
}

export interface FoundJournal {
  readonly entries: readonly Uint8Array[];
  /** True if a copy is missing, damaged or behind the other one. */
  readonly needsRepair: boolean;
}

export class MirroredJournal {
  readonly #deps: LogDeps;
  readonly #directory: string;
  readonly #names: readonly string[];
  #serial = 0;
  /** The size of each file. It is 0 until this process has written a snapshot. */
  #size = 0;
  #snapshotBytes = 0;

  constructor(deps: LogDeps, directory: string, name: string) {
    this.#deps = deps;
    this.#directory = directory;
    this.#names = [name, `${name}.copy`];
  }

  /** True if the next entry must be a snapshot. */
  get wantsSnapshot(): boolean {
    const changeBytes = this.#size - this.#snapshotBytes;
    return this.#size === 0 || changeBytes > Math.max(minChangeBytes, this.#snapshotBytes);
  }

  /** Returns null if neither file exists. Throws DiskError, also if neither contains a snapshot. */
  read(): FoundJournal | null {
    const copies = this.#names.map((name) => this.#readCopy(`${this.#directory}/${name}`));
    const [newest] = copies.filter((copy) => copy !== null).sort((a, b) => b.serial - a.serial);
    if (newest === undefined) {
      return null;
    }
    if (newest.serial === 0) {
      throw new DiskError(
        "DAMAGED",
        `${this.#directory}/${this.#names[0]} and its copy are damaged`,
      );
    }
    this.#serial = newest.serial;
    const needsRepair = copies.some((copy) => !copy?.isWhole || copy.serial < newest.serial);
    return { entries: newest.entries, needsRepair };
  }

  /** Replaces all entries, and blocks until that is durable. Throws DiskError. */
  replaceNow(snapshot: Uint8Array): void {
    const content = this.#snapshot(snapshot);
    for (const name of this.#names) {
      replaceFileNow(this.#deps, this.#directory, name, content);
    }
  }

  /**
   * Resolves when the entry is durable. Calls must not overlap, and none may follow a failure.
   * Rejects with DiskError.
   */
  async write(entry: Uint8Array, isSnapshot: boolean): Promise<void> {
    const failures = await Promise.all(isSnapshot ? this.#replace(entry) : this.#append(entry));
    const failure = failures.find((reason) => reason !== null);
    if (failure !== undefined) {
      throw new DiskError("EIO", failure);
    }
  }

  #replace(snapshot: Uint8Array): Promise<string | null>[] {
    const content = this.#snapshot(snapshot);
    return this.#names.map(
      (name) =>
        new Promise((done) => replaceFile(this.#deps, this.#directory, name, content, done)),
    );
  }

  #append(change: Uint8Array): Promise<string | null>[] {
    const { checksum, files, gate } = this.#deps;
    const frame = framed(this.#numbered(change), checksum);
    const paths = this.#names.map((name) => `${this.#directory}/${name}`);
    for (const path of paths) {
      files.file(path).write(frame, 0, frame.length, this.#size);
    }
    this.#size += frame.length;
    return paths.map(
      (path) =>
        new Promise((done) =>
          gate.run(
            (onEnded) => files.sync(path, onEnded),
            (failure) => {
              // The next snapshot replaces the file, so its descriptor must not stay cached.
              files.close(path);
              done(failure?.message ?? null);
            },
          ),
        ),
    );
  }

  #snapshot(snapshot: Uint8Array): Uint8Array {
    const content = this.#numbered(snapshot);
    this.#size = frameLength(content);
    this.#snapshotBytes = this.#size;
    return content;
  }

  #numbered(entry: Uint8Array): Uint8Array {
    const serial = new Uint8Array(serialBytes);
    writeUint64(new DataView(serial.buffer), 0, ++this.#serial);
    return concatBytes([serial, entry]);
  }

  #readCopy(path: string): Copy | null {
    const { disk, checksum } = this.#deps;
    if (!disk.exists(path)) {
      return null;
    }
    const bytes = readAll(disk, path);
    const entries: Uint8Array[] = [];
    let serial = 0;
    let end = 0;
    for (;;) {
      const content = unframed(bytes.subarray(end), checksum);
      if (content === null || content.length < serialBytes) {
        return { entries, serial, isWhole: end === bytes.length };
      }
      serial = readUint64(new DataView(content.buffer, content.byteOffset), 0);
      entries.push(content.subarray(serialBytes));
      end += frameLength(content);
    }
  }
}
