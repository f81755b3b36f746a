// Holds the heads of records: the long or soon evicted ones that this process wrote to a segment, or a log's oldest ones. A head is a record's fixed
// fields and its subject, which is all that the removal of a message needs.

import type { CopyBytes } from "../../base/bytes.ts";
import { blockBytes } from "../block/block.ts";
import type { Cached } from "../block/block-cache.ts";
import type { Records } from "../block/single-record.ts";
import { fieldOffset, readUint64 } from "../log/record.ts";

/** A longer head is not kept, so that heads take at most 3 % of the size of long records. */
const maxHeadBytes = 256;
/** The approximate memory use of the object and its views. */
const headsOverhead = 300;

export class RecordHeads implements Cached, Records {
  bytes: Uint8Array = new Uint8Array(maxHeadBytes);
  view: DataView = new DataView(this.bytes.buffer);
  /** True if one of the records is longer than a block. */
  hasLongRecords = false;
  wasUsed = true;
  cacheSlot = -1;
  isTransient = false;
  readonly isPinned = false;
  readonly evict: () => void;
  /** The offset of each head, in the order of their sequences. */
  readonly #offsets: number[] = [];
  #used = 0;

  constructor(onEvict: () => void) {
    this.evict = onEvict;
  }

  /** An eighth is added for `#offsets`. */
  get cachedBytes(): number {
    return this.bytes.length + this.bytes.length / 8 + headsOverhead;
  }

  get isFull(): boolean {
    return this.#used + maxHeadBytes > this.bytes.length;
  }

  /** Changes `cachedBytes`, so the object must not be in the cache. */
  grow(): void {
    const grown = new Uint8Array(2 * this.bytes.length);
    grown.set(this.bytes);
    this.bytes = grown;
    this.view = new DataView(grown.buffer);
  }

  /** Adds the head of the record at `at`, whose sequence is above all others. The object must not be full. */
  add({ bytes, view }: Pick<Records, "bytes" | "view">, at: number, copy: CopyBytes): void {
    const length = fieldOffset.content + view.getUint16(at + fieldOffset.subjectLength, true);
    this.hasLongRecords ||= view.getInt32(at, true) > blockBytes;
    if (length <= maxHeadBytes) {
      copy(bytes, at, at + length, this.bytes, this.#used);
      this.#offsets.push(this.#used);
      this.#used += length;
    }
  }

  removeBelow(sequence: number): void {
    const offsets = this.#offsets;
    const count = this.#lowerBound(sequence);
    const start = offsets[count] ?? this.#used;
    this.bytes.copyWithin(0, start, this.#used);
    this.#used -= start;
    for (let index = count; index < offsets.length; index++) {
      offsets[index - count] = (offsets[index] ?? 0) - start;
    }
    offsets.length -= count;
  }

  find(sequence: number): number {
    const offsets = this.#offsets;
    this.wasUsed = true;
    // Without gaps in the sequences, the position follows directly.
    const guess = sequence - this.#sequenceAt(0);
    if (guess >= 0 && guess < offsets.length && this.#sequenceAt(guess | 0) === sequence) {
      return offsets[guess | 0] ?? -1;
    }
    const low = this.#lowerBound(sequence);
    return low < offsets.length && this.#sequenceAt(low) === sequence ? (offsets[low] ?? -1) : -1;
  }

  #lowerBound(sequence: number): number {
    let low = 0;
    let high = this.#offsets.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#sequenceAt(middle) < sequence) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low;
  }

  #sequenceAt(index: number): number {
    return readUint64(this.view, (this.#offsets[index] ?? 0) + fieldOffset.sequence);
  }
}
