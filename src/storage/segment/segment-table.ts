// Keeps the file offset and first sequence of each block of a segment, and builds that table for a
// segment without a footer. The tables of finished segments are loaded on demand and cached like
// blocks.

import { blockBytes } from "../block/block.ts";
import type { Cached } from "../block/block-cache.ts";
import { fieldOffset, readUint64, recordKind } from "../log/record.ts";
import type { RecordVisitor } from "../log/record-walk.ts";

const entryBytes = 16;
const tableOverhead = 120;

/** Locates the stored heads of the sequences from `first` to before `end`. */
export interface StoredPage {
  readonly first: number;
  readonly end: number;
  readonly offset: number;
  readonly length: number;
}

const noPages: readonly StoredPage[] = [];

export class SegmentTable implements Cached {
  /** The offset at which the last block ends. */
  end = 0;
  /** The records of heads that follow the last block (stored-heads.ts). */
  heads: readonly StoredPage[] = noPages;
  wasUsed = true;
  cacheSlot = -1;
  readonly isPinned = false;
  isTransient = false;
  readonly staysWhenIdle = true;
  onEvict: (() => void) | null = null;
  readonly #firsts: number[] = [];
  readonly #offsets: number[] = [];

  get count(): number {
    return this.#firsts.length;
  }

  get cachedBytes(): number {
    return this.#firsts.length * entryBytes + tableOverhead;
  }

  evict(): void {
    this.onEvict?.();
  }

  /**
   * Adds a block and returns its entry number. `offset` is its file offset, or -1 while that is
   * unknown.
   */
  add(first: number, offset: number): number {
    this.#firsts.push(first);
    return this.#offsets.push(offset) - 1;
  }

  settle(entry: number, offset: number): void {
    this.#offsets[entry] = offset;
  }

  firstOf(entry: number): number {
    return this.#firsts[entry] ?? 0;
  }

  /** Whether another block follows the one that can contain the sequence. */
  hasBlockAfter(sequence: number): boolean {
    return this.firstOf(this.count - 1) > sequence;
  }

  offsetOf(entry: number): number {
    return this.#offsets[entry] ?? -1;
  }

  /**
   * Returns the end offset of a block. If the next block is not yet written, that is the end of the
   * table.
   */
  endOf(entry: number): number {
    const next = this.#offsets[entry + 1] ?? -1;
    return next < 0 ? this.end : next;
  }

  /**
   * Returns the only entry whose block can contain the sequence, or -1 if all blocks start after
   * it.
   */
  find(sequence: number): number {
    const firsts = this.#firsts;
    let low = 0;
    let high = firsts.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((firsts[middle] ?? 0) <= sequence) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low - 1;
  }
}

/** Builds the block table of a segment without a footer while its records are scanned. */
export class TableBuilder implements RecordVisitor {
  readonly table: SegmentTable;
  /** The lowest sequence that the next message can have. */
  #next: number;
  /** The file offset of the scanned bytes. */
  #origin: number;
  #blockStart = -1;

  constructor(table: SegmentTable, next: number, origin: number) {
    this.table = table;
    this.#next = next;
    this.#origin = origin;
  }

  moved(origin: number): void {
    this.#origin = origin;
  }

  record(bytes: Uint8Array, view: DataView, at: number): void {
    const offset = this.#origin + at;
    if (this.#blockStart < 0 || offset + view.getUint32(at, true) - this.#blockStart > blockBytes) {
      this.table.add(this.#next, offset);
      this.#blockStart = offset;
    }
    const kind = bytes[at + fieldOffset.kind];
    if (kind === recordKind.message || kind === recordKind.erased) {
      this.#next = Math.max(this.#next, readUint64(view, at + fieldOffset.sequence) + 1);
    } else if (kind === recordKind.sealed) {
      // A frame stores its last sequence in the `timeMicros` field.
      this.#next = Math.max(this.#next, readUint64(view, at + fieldOffset.timeMicros) + 1);
    }
  }

  damaged(_bytes: Uint8Array, _view: DataView, from: number): void {
    if (this.#blockStart < 0) {
      this.table.add(this.#next, this.#origin + from);
      this.#blockStart = this.#origin + from;
    }
  }
}
