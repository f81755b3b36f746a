// Holds what a rollback knows about each key of a bucket, in typed arrays. A key is identified by
// the 64-bit hash of its subject, and takes about 50 bytes whatever its name and value are.

import { required } from "../base/assert.ts";
import { VarintReader } from "../formats/varint-reader.ts";
import { VarintWriter } from "../formats/varint-writer.ts";

/** A rollback compares a bucket with more keys in several shares. */
const maxComparedKeys = 1_000_000;
/** Rows are allocated in pages, so that growing copies only the index. */
const rowsPerPage = 16_384;
const firstSlots = 1024;

const numberColumns = {
  /** The sequence of the key's value in the point, or 0 if it had none or was deleted. */
  earlier: 0,
  /** The sequence of the key's last message in the bucket, or 0. */
  current: 1,
  /** A value of `keyState`. */
  state: 2,
} as const;
const [subjectHashColumn, valueColumn] = [3, 4];
const width = 5;

export const keyState = {
  /** The bucket has no value for the key. */
  absent: 0,
  /** The bucket has the point's value. */
  same: 1,
  /** The bucket has a value that the point does not have. */
  different: 2,
  /** The key's outcome was reported. */
  done: 3,
} as const;

/** Two views of the same memory. */
interface Page {
  readonly numbers: Float64Array;
  readonly hashes: BigUint64Array;
}

export class KeyTable {
  size = 0;
  readonly #pages: Page[] = [];
  /** An open hash table of row numbers plus 1, which is at most half full. */
  #slots: Uint32Array = new Uint32Array(firstSlots);

  isOverfull(): boolean {
    return this.size > maxComparedKeys;
  }

  /** Keeps the memory for the next keys. */
  clear(): void {
    this.size = 0;
    this.#slots.fill(0);
    for (const { numbers } of this.#pages) {
      numbers.fill(0);
    }
  }

  /** Adds a row of zeros for an unknown key. */
  rowOf(subjectHash: bigint): number {
    const slot = this.#slotOf(subjectHash);
    const known = this.#slots[slot] ?? 0;
    if (known > 0) {
      return known - 1;
    }
    const row = this.size++;
    if (row === this.#pages.length * rowsPerPage) {
      const numbers = new Float64Array(rowsPerPage * width);
      this.#pages.push({ numbers, hashes: new BigUint64Array(numbers.buffer) });
    }
    this.#setHash(row, subjectHashColumn, subjectHash);
    this.#slots[slot] = row + 1;
    if (2 * this.size > this.#slots.length) {
      this.#slots = new Uint32Array(2 * this.#slots.length);
      for (let moved = 0; moved < this.size; moved++) {
        this.#slots[this.#slotOf(this.#hash(moved, subjectHashColumn))] = moved + 1;
      }
    }
    return row;
  }

  get(row: number, column: keyof typeof numberColumns): number {
    return this.#pageOf(row).numbers[offsetOf(row) + numberColumns[column]] ?? 0;
  }

  set(row: number, column: keyof typeof numberColumns, value: number): void {
    this.#pageOf(row).numbers[offsetOf(row) + numberColumns[column]] = value;
  }

  /** The hash of the key's value and headers in the point. */
  earlierHash(row: number): bigint {
    return this.#hash(row, valueColumn);
  }

  setEarlierHash(row: number, hash: bigint): void {
    this.#setHash(row, valueColumn, hash);
  }

  #slotOf(subjectHash: bigint): number {
    const slots = this.#slots;
    let slot = Number(BigInt.asUintN(32, subjectHash)) % slots.length;
    for (let used = slots[slot] ?? 0; used > 0; used = slots[slot] ?? 0) {
      if (this.#hash(used - 1, subjectHashColumn) === subjectHash) {
        break;
      }
      slot = (slot + 1) % slots.length;
    }
    return slot;
  }

  #hash(row: number, column: number): bigint {
    return this.#pageOf(row).hashes[offsetOf(row) + column] ?? 0n;
  }

  #setHash(row: number, column: number, hash: bigint): void {
    this.#pageOf(row).hashes[offsetOf(row) + column] = hash;
  }

  #pageOf(row: number): Page {
    return required(this.#pages[Math.floor(row / rowsPerPage)], "the page of a key's row");
  }
}

function offsetOf(row: number): number {
  return (row % rowsPerPage) * width;
}

export interface QueuedKey {
  readonly subject: string;
  /** A row or a sequence. */
  readonly number: number;
}

/** A first-in, first-out queue that stores its keys as bytes. */
export class KeyQueue {
  readonly #bytes: VarintWriter = new VarintWriter();
  #offset = 0;

  add({ subject, number }: QueuedKey): void {
    this.#bytes.text(subject);
    this.#bytes.number(number);
  }

  /** Returns null if the queue is empty. */
  take(): QueuedKey | null {
    if (this.#offset === this.#bytes.length) {
      return null;
    }
    const reader = new VarintReader(this.#bytes.bytes.subarray(this.#offset));
    const key = { subject: reader.text(), number: reader.number() };
    this.#offset += reader.offset;
    return key;
  }
}
