// Implements a copy-on-write file: changed pages are kept in memory, and the rest is read from the
// underlying file.

import type { DiskFile, OnSynced } from "../../ports/disk.ts";

const pageBytes = 4096;

export class ChangedFile {
  readonly #openBelow: (() => DiskFile) | null;
  /**
   * The underlying file. It is open only while this file is, because there may be more such files
   * than file descriptors.
   */
  #below: DiskFile | null = null;
  #users = 0;
  readonly #pages: Map<number, Uint8Array> = new Map();
  /** The length of the part of the underlying file that is still visible. */
  #belowLength: number;
  #length: number;

  /** `openBelow` is null if there is no underlying file. */
  constructor(openBelow: (() => DiskFile) | null, length: number) {
    this.#openBelow = openBelow;
    this.#belowLength = length;
    this.#length = length;
  }

  get length(): number {
    return this.#length;
  }

  open(path: string): DiskFile {
    let isOpen = true;
    this.#users++;
    return {
      path,
      size: () => this.#length,
      read: (into, start, length, position) => this.read(into, start, length, position),
      readCached: (into, start, length, position) => this.read(into, start, length, position),
      load: (_position, _length, _aheadBytes, onDone) => void Promise.resolve().then(onDone),
      write: (bytes, start, length, position) => this.write(bytes, start, length, position),
      writeAll: (parts, position) => {
        let at = position;
        for (const part of parts) {
          this.write(part, 0, part.length, at);
          at += part.length;
        }
      },
      truncate: (length) => this.truncate(length),
      sync: (onDone: OnSynced) => {
        void Promise.resolve().then(() => onDone(null));
      },
      syncNow: () => undefined,
      canOverwrite: () => true,
      overwrite: (bytes, length, position, onDone) => {
        this.write(bytes, 0, length, position);
        void Promise.resolve().then(() => onDone(null));
      },
      // Closing keeps the changed pages.
      [Symbol.dispose]: () => {
        this.#users -= isOpen ? 1 : 0;
        isOpen = false;
        if (this.#users === 0) {
          this.#below?.[Symbol.dispose]();
          this.#below = null;
        }
      },
    };
  }

  read(into: Uint8Array, start: number, length: number, position: number): number {
    const end = Math.min(position + length, this.#length);
    for (let at = position; at < end;) {
      const page = Math.floor(at / pageBytes);
      const count = Math.min(end, (page + 1) * pageBytes) - at;
      const changed = this.#pages.get(page);
      const to = start + at - position;
      if (changed === undefined) {
        this.#readBelow(into, to, count, at);
      } else {
        const from = at - page * pageBytes;
        into.set(changed.subarray(from, from + count), to);
      }
      at += count;
    }
    return Math.max(0, end - position);
  }

  /** Reads from the underlying file. Bytes beyond its end are zeros. */
  #readBelow(into: Uint8Array, start: number, length: number, position: number): void {
    const there = Math.max(0, Math.min(length, this.#belowLength - position));
    into.fill(0, start, start + length);
    if (there > 0 && this.#openBelow !== null) {
      this.#below ??= this.#openBelow();
      this.#below.read(into, start, there, position);
    }
  }

  write(bytes: Uint8Array, start: number, length: number, position: number): void {
    for (let done = 0; done < length;) {
      const at = position + done;
      const page = Math.floor(at / pageBytes);
      const from = at - page * pageBytes;
      const count = Math.min(length - done, pageBytes - from);
      this.#page(page).set(bytes.subarray(start + done, start + done + count), from);
      done += count;
    }
    this.#length = Math.max(this.#length, position + length);
  }

  #page(number: number): Uint8Array {
    let page = this.#pages.get(number);
    if (page === undefined) {
      page = new Uint8Array(pageBytes);
      this.#readBelow(page, 0, pageBytes, number * pageBytes);
      this.#pages.set(number, page);
    }
    return page;
  }

  truncate(length: number): void {
    this.#belowLength = Math.min(this.#belowLength, length);
    for (const [number, page] of this.#pages) {
      if (number * pageBytes >= length) {
        this.#pages.delete(number);
      } else {
        page.fill(0, Math.min(pageBytes, length - number * pageBytes));
      }
    }
    this.#length = length;
  }
}
