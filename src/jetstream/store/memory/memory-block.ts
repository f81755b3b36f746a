// Stores messages with nearby sequences as consecutive records in one buffer, and finds them by
// sequence. It defines the record layout; the store decides which messages exist and maintains the
// links between those of a subject.
//
// record  previous | next | time low | time high, restNanos << 21, expires << 31 | body length |
//         lengths of subject and headers, 16 bits each | [expiry low | high] |
//         subject, headers, body
//
// The fields are 32-bit words. `previous` and `next` are the distances to the neighbouring messages
// with the same subject. assembly/consumer/stored-record.ts also reads this layout.

import { assert } from "../../../base/assert.ts";
import type { CopyBytes } from "../../../base/bytes.ts";
import type { TextBytes } from "../../../base/text-bytes.ts";
import type { MessageContent } from "../../../storage/log/record.ts";
import type { RemovalBatch } from "../index/removal-batch.ts";
import type {} from "../message-store.ts";
import type { MessageView } from "../message-view.ts";
import { isOfSlab } from "./block-slabs.ts";

/** The link value for a neighbour that is unknown or too far away to encode. */
export const farAway: number = 0xffff_ffff;

const fixedWords = 6;
const expiryWords = 2;
const highBits = 21;
const highMask = (1 << highBits) - 1;
const restMask = 0x3ff;
const expiresFlag = 0x8000_0000;
const maxUint16 = 0xffff;
const twoTo32 = 2 ** 32;
const noOffset = 0xffff_ffff;
const minSlots = 16;
const minBytes = 1024;
/** Up to this length, a loop is cheaper than a call to the copy function. */
const shortCopy = 16;

export class MemoryBlock {
  readonly first: number;
  #words: Uint32Array<ArrayBuffer>;
  #bytes: Uint8Array<ArrayBuffer>;
  /** The end of the records, in words. */
  #end = 0;
  #deadWords = 0;
  #live = 0;
  /**
   * The word offset of each record. A dense block has one slot per sequence from `first` on, and a
   * sparse block one per record.
   */
  #offsets: Uint32Array;
  /** In a sparse block, each record's sequence minus `first`. Null in a dense block. */
  #distances: Uint32Array | null = null;
  #count = 0;

  /** `words` must be zeroed, and the block takes ownership of it. */
  constructor(first: number, words: Uint32Array<ArrayBuffer>) {
    this.first = first;
    this.#words = words;
    this.#bytes = new Uint8Array(words.buffer, words.byteOffset, words.byteLength);
    this.#offsets = new Uint32Array(minSlots);
  }

  /** The size of the message's record in a block. */
  static recordBytes(message: MessageContent, subject: TextBytes): number {
    return recordWords(message, subject) * 4;
  }

  /** The current buffer, which is replaced when the block is resized. */
  get words(): Uint32Array {
    return this.#words;
  }

  get capacityBytes(): number {
    return this.#bytes.length;
  }

  get usedBytes(): number {
    return this.#end * 4;
  }

  get deadBytes(): number {
    return this.#deadWords * 4;
  }

  get live(): number {
    return this.#live;
  }

  /** The sequence after the last one that has a slot. */
  get end(): number {
    const last = this.#count - 1;
    return this.first + (this.#distances === null ? last : (this.#distances[last] ?? 0)) + 1;
  }

  /** The block's memory use in addition to its record buffer. */
  get overheadBytes(): number {
    return 256 + this.#offsets.byteLength + (this.#distances?.byteLength ?? 0);
  }

  /** Grows the buffer, up to `max` bytes, to fit `bytes` more. Returns false if they do not fit. */
  makeRoom(bytes: number, max: number): boolean {
    return this.usedBytes + bytes <= this.#bytes.length || this.#grow(this.usedBytes + bytes, max);
  }

  /**
   * Appends a message, for which there must be space. `previous` is the previous sequence on its
   * subject: 0 if none, -1 if unknown. `next` is the distance to the next one, or 0 if unknown.
   */
  append(
    message: MessageContent,
    subject: TextBytes,
    previous: number,
    next: number,
    copy: CopyBytes,
  ): void {
    const { sequence, headerLength, bodyBytes, bodyStart, bodyLength } = message;
    assert(
      subject.length <= maxUint16 && headerLength <= maxUint16,
      "the subject and the headers of a message are each limited to 65,535 bytes",
    );
    const at = this.#end;
    this.#addSlot(sequence - this.first, at);
    const words = this.#words;
    words[at] = distanceTo(sequence, previous);
    words[at + 1] = next;
    words[at + 2] = message.timeMicros >>> 0;
    const high = Math.floor(message.timeMicros / twoTo32) & highMask;
    words[at + 3] = high | (message.restNanos << highBits);
    words[at + 4] = bodyLength;
    words[at + 5] = subject.length | (headerLength << 16);
    let start = (at + fixedWords) * 4;
    if (message.expiresMicros > 0) {
      words[at + 3] = (words[at + 3] ?? 0) | expiresFlag;
      words[at + fixedWords] = message.expiresMicros >>> 0;
      words[at + fixedWords + 1] = Math.floor(message.expiresMicros / twoTo32);
      start += expiryWords * 4;
    }
    const bytes = this.#bytes;
    subject.writeTo(bytes, start);
    start += subject.length;
    if (headerLength > 0) {
      const { headerBytes, headerStart } = message;
      copy(headerBytes, headerStart, headerStart + headerLength, bytes, start);
      start += headerLength;
    }
    if (bodyLength > shortCopy) {
      copy(bodyBytes, bodyStart, bodyStart + bodyLength, bytes, start);
    } else {
      for (let index = 0; index < bodyLength; index++) {
        bytes[start + index] = bodyBytes[bodyStart + index] ?? 0;
      }
    }
    this.#end = (start + bodyLength + 3) >>> 2;
  }

  /** Returns the word offset of the message's record, or -1 if there is none. */
  find(sequence: number): number {
    const slot = sequence - this.first;
    const offset = this.#distances === null ? this.#offsets[slot] : this.#sparseOffset(slot);
    return offset === undefined || offset === noOffset || slot >= this.#slots() ? -1 : offset;
  }

  read(sequence: number, at: number, into: MessageView): void {
    const words = this.#words;
    const timeHigh = words[at + 3] ?? 0;
    const lengths = words[at + 5] ?? 0;
    const expires = timeHigh >= expiresFlag;
    into.sequence = sequence;
    into.timeMicros = (words[at + 2] ?? 0) + (timeHigh & highMask) * twoTo32;
    into.restNanos = (timeHigh >>> highBits) & restMask;
    into.bytes = this.#bytes;
    into.recordStart = at * 4;
    into.recordsEnd = this.#end * 4;
    into.expiresMicros = expires ? wide(words, at + fixedWords) : 0;
    const start = (at + fixedWords + (expires ? expiryWords : 0)) * 4;
    into.subjectStart = start;
    into.subjectLength = lengths & maxUint16;
    into.headerStart = start + into.subjectLength;
    into.headerLength = lengths >>> 16;
    into.bodyStart = into.headerStart + into.headerLength;
    into.bodyLength = words[at + 4] ?? 0;
  }

  /** Adds the messages from `batch.next` to before `below`, or as many as the batch takes. */
  addTo(batch: RemovalBatch, below: number): void {
    const words = this.#words;
    const bytes = this.#bytes;
    const offsets = this.#offsets;
    const distances = this.#distances;
    const end = this.#indexFrom(below) | 0;
    let expected = -1;
    for (let index = this.#indexFrom(batch.next) | 0; index < end; index++) {
      const at = (offsets[index] ?? noOffset) | 0;
      if (at < 0) {
        continue;
      }
      const slot = distances === null ? index : (distances[index] ?? 0);
      if (slot !== expected) {
        batch.next = this.first + slot;
      }
      expected = slot + 1;
      const expires = ((words[at + 3] ?? 0) | 0) < 0;
      const lengths = (words[at + 5] ?? 0) | 0;
      const subjectLength = lengths & maxUint16;
      const headerLength = (lengths >> 16) & maxUint16;
      const start = (at + fixedWords + (expires ? expiryWords : 0)) << 2;
      const content = (subjectLength + headerLength + ((words[at + 4] ?? 0) | 0)) | 0;
      if (!batch.add(bytes, start, subjectLength, headerLength, content, expires, false)) {
        return;
      }
    }
  }

  /** Returns the position in `#offsets` of the first sequence from this one on. */
  #indexFrom(sequence: number): number {
    const slot = Math.max(0, sequence - this.first);
    return this.#distances === null ? Math.min(slot, this.#count) : this.#sparseIndex(slot);
  }

  /**
   * The distance to the previous message with the same subject: 0 if there is none, `farAway` if
   * unknown.
   */
  previousAt(at: number): number {
    return this.#words[at] ?? 0;
  }

  nextAt(at: number): number {
    return this.#words[at + 1] ?? 0;
  }

  setPrevious(at: number, distance: number): void {
    this.#words[at] = Math.min(distance, farAway);
  }

  setNext(at: number, distance: number): void {
    this.#words[at + 1] = Math.min(distance, farAway);
  }

  /** Removes a record. If `erases` is set, its bytes are zeroed. */
  drop(sequence: number, at: number, erases: boolean): void {
    const size = this.#sizeAt(at);
    const slot = sequence - this.first;
    if (erases) {
      this.#words.fill(0, at, at + size);
    }
    const index = this.#distances === null ? slot : this.#sparseIndex(slot);
    this.#offsets[index] = noOffset;
    this.#deadWords += size;
    this.#live--;
  }

  /** Removes the records from `from` to before `below`. */
  dropRange(from: number, below: number): void {
    const offsets = this.#offsets;
    const end = this.#indexFrom(below) | 0;
    for (let index = this.#indexFrom(from) | 0; index < end; index++) {
      const at = (offsets[index] ?? noOffset) | 0;
      if (at >= 0) {
        this.#deadWords += this.#sizeAt(at);
        this.#live--;
        offsets[index] = noOffset;
      }
    }
  }

  /**
   * True if the remaining records are contiguous at the end. A block that is emptied from the front
   * needs no compaction.
   */
  isTail(firstPresent: number): boolean {
    return this.#distances === null && this.#live === this.end - firstPresent;
  }

  /** Returns a new block with the live records of this block and, if given, the next one. */
  compacted(next: MemoryBlock | null): MemoryBlock {
    const liveBytes = this.usedBytes - this.deadBytes;
    const moreBytes = next === null ? 0 : next.usedBytes - next.deadBytes;
    const made = new MemoryBlock(this.first, new Uint32Array((liveBytes + moreBytes + 3) >>> 2));
    const live = this.#live + (next?.live ?? 0);
    made.#offsets = new Uint32Array(live);
    made.#distances = new Uint32Array(live);
    made.#take(this);
    if (next !== null) {
      made.#take(next);
    }
    made.#densify();
    return made;
  }

  /** Releases the space that was reserved for further messages. */
  seal(): void {
    const isLoose = this.#end < this.#words.length - (this.#words.length >>> 4);
    if (isLoose && !isOfSlab(this.#words)) {
      this.#resize(this.#end);
    }
    if (this.#distances === null) {
      this.#offsets = this.#offsets.slice(0, this.#count);
    }
  }

  #slots(): number {
    return this.#distances === null ? this.#count : twoTo32;
  }

  #take(from: MemoryBlock): void {
    for (let index = 0; index < from.#count; index++) {
      const at = from.#offsets[index] ?? noOffset;
      if (at !== noOffset) {
        const size = from.#sizeAt(at);
        this.#words.set(from.#words.subarray(at, at + size), this.#end);
        const slot = from.#distances === null ? index : (from.#distances[index] ?? 0);
        this.#addSlot(slot + from.first - this.first, this.#end);
        this.#end += size;
      }
    }
  }

  #addSlot(slot: number, at: number): void {
    const index = this.#distances === null ? slot : this.#count;
    this.#reserve(index + 1);
    if (index > this.#count) {
      this.#offsets.fill(noOffset, this.#count, index);
    }
    this.#offsets[index] = at;
    if (this.#distances !== null) {
      this.#distances[index] = slot;
    }
    this.#count = index + 1;
    this.#live++;
  }

  /** Converts a sparse block to one slot per sequence, if that takes no more memory. */
  #densify(): void {
    const distances = this.#distances;
    const slots = this.#count === 0 ? 0 : (distances?.[this.#count - 1] ?? 0) + 1;
    if (distances === null || slots > 2 * this.#count) {
      return;
    }
    const offsets = new Uint32Array(slots).fill(noOffset);
    for (let index = 0; index < this.#count; index++) {
      offsets[distances[index] ?? 0] = this.#offsets[index] ?? noOffset;
    }
    this.#offsets = offsets;
    this.#distances = null;
    this.#count = slots;
  }

  #sparseIndex(slot: number): number {
    const distances = this.#distances ?? this.#offsets;
    let low = 0;
    let high = this.#count;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((distances[middle] ?? 0) < slot) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low;
  }

  #sparseOffset(slot: number): number {
    const index = this.#sparseIndex(slot);
    return index < this.#count && this.#distances?.[index] === slot
      ? (this.#offsets[index] ?? noOffset)
      : noOffset;
  }

  #sizeAt(at: number): number {
    const words = this.#words;
    const lengths = words[at + 5] ?? 0;
    const fixed = fixedWords + ((words[at + 3] ?? 0) >= expiresFlag ? expiryWords : 0);
    const content = (lengths & maxUint16) + (lengths >>> 16) + (words[at + 4] ?? 0);
    return fixed + ((content + 3) >>> 2);
  }

  #reserve(slots: number): void {
    if (slots > this.#offsets.length) {
      const length = Math.max(slots, this.#offsets.length * 2);
      this.#offsets = longer(this.#offsets, length);
      this.#distances = this.#distances === null ? null : longer(this.#distances, length);
    }
  }

  /**
   * Doubles the buffer until it has `min` bytes or reaches `max`. Returns whether it has `min`
   * bytes.
   */
  #grow(min: number, max: number): boolean {
    let length = this.#bytes.length;
    while (length < min && length < max) {
      length = Math.min(max, Math.max(minBytes, length * 2));
    }
    if (length > this.#bytes.length) {
      this.#resize(length >>> 2);
    }
    return length >= min;
  }

  #resize(length: number): void {
    const words = new Uint32Array(length);
    words.set(this.#words.subarray(0, this.#end));
    this.#words = words;
    this.#bytes = new Uint8Array(words.buffer);
  }
}

function recordWords(message: MessageContent, subject: TextBytes): number {
  const fixed = fixedWords + (message.expiresMicros > 0 ? expiryWords : 0);
  const content = subject.length + message.headerLength + message.bodyLength;
  return fixed + ((content + 3) >>> 2);
}

function longer(numbers: Uint32Array, length: number): Uint32Array {
  const made = new Uint32Array(length);
  made.set(numbers);
  return made;
}

function distanceTo(sequence: number, previous: number): number {
  if (previous === 0) {
    return 0;
  }
  return previous < 0 ? farAway : Math.min(sequence - previous, farAway);
}

function wide(words: Uint32Array, at: number): number {
  return (words[at] ?? 0) + (words[at + 1] ?? 0) * twoTo32;
}
