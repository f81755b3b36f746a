// Implements a compact set of sequence numbers, such as the deleted sequences of a stream. Full
// spans take a few numbers each; the rest is stored as 8 KiB bitmaps or short lists of runs.

import {
  addRangeTo,
  addTo,
  areJoined,
  bitmapPiece,
  bitmapWords,
  bitsOf,
  contains,
  countIn,
  emptyPiece,
  endOf,
  fullPiece,
  isFull,
  keyOf,
  lowOf,
  nextAbsentIn,
  nextPresentIn,
  pieceSize,
  previousAbsentIn,
  type SequencePiece,
  startOf,
  takeFrom,
  takeRangeFrom,
  wholeRun,
} from "./sequence-piece.ts";

const dumpHeaderBytes = 8;
const runsFormat = 0;
const piecesFormat = 1;
/** The approximate memory use of a piece without its runs or bitmap. */
const pieceBytes = 96;

export class SequenceSet {
  /** Sorted by key. No piece is empty. */
  #pieces: SequencePiece[] = [];
  #size = 0;
  /**
   * Index of the piece found by the last search. Consecutive lookups are usually for nearby
   * sequences.
   */
  #hint = 0;

  get size(): number {
    return this.#size;
  }

  /** Approximate memory use in bytes. */
  get memoryBytes(): number {
    let bytes = 64;
    for (const piece of this.#pieces) {
      bytes += pieceBytes + (piece.runs?.byteLength ?? 0) + (piece.bits?.byteLength ?? 0);
    }
    return bytes;
  }

  /** An upper bound for the number of runs. */
  get maxRunCount(): number {
    return this.#pieces.reduce(
      (sum, { bits, count, runCount }) =>
        sum + (bits === null ? Math.max(1, runCount) : Math.min(count, pieceSize + 1 - count)),
      0,
    );
  }

  has(sequence: number): boolean {
    const piece = this.#size === 0 ? undefined : this.#pieceOf(keyOf(sequence));
    return piece !== undefined && contains(piece, lowOf(sequence));
  }

  /** Returns false if the sequence was already present. */
  add(sequence: number): boolean {
    const key = keyOf(sequence);
    const piece = this.#pieceOf(key) ?? this.#insert(emptyPiece(key));
    if (!addTo(piece, lowOf(sequence))) {
      return false;
    }
    this.#size++;
    if (piece.count === pieceSize) {
      this.#makeFull(key);
    }
    return true;
  }

  /** Adds every sequence from `first` to `last` inclusive. */
  addRange(first: number, last: number): void {
    let from = first;
    while (from <= last) {
      const key = keyOf(from);
      const spans = from === startOf(key) ? keyOf(last + 1) - key : 0;
      if (spans > 0) {
        this.#addFull(key, spans);
        from = startOf(key + spans);
      } else {
        const end = Math.min(last, endOf(key));
        this.#addWithin(key, lowOf(from), lowOf(end));
        from = end + 1;
      }
    }
  }

  /** Returns false if the sequence was not present. */
  remove(sequence: number): boolean {
    const key = keyOf(sequence);
    const found = this.#pieceOf(key);
    if (found === undefined || !contains(found, lowOf(sequence))) {
      return false;
    }
    const piece = isFull(found) ? this.#splitOut(this.#hint, key) : found;
    takeFrom(piece, lowOf(sequence));
    this.#size--;
    if (piece.count === 0) {
      this.#pieces.splice(this.#lowerBound(key), 1);
    }
    return true;
  }

  /** Removes every sequence from `first` to `last` inclusive, and returns the number removed. */
  removeRange(first: number, last: number): number {
    const before = this.#size;
    const firstKey = keyOf(first);
    const lastKey = keyOf(last);
    if (first > last || before === 0) {
      return 0;
    }
    // Removing both ends first splits any full piece that extends beyond the range.
    this.#removeWithin(firstKey, lowOf(first), lowOf(Math.min(last, endOf(firstKey))));
    if (lastKey > firstKey) {
      this.#removeWithin(lastKey, 0, lowOf(last));
      const from = this.#lowerBound(firstKey + 1);
      for (const { count } of this.#pieces.splice(from, this.#lowerBound(lastKey) - from)) {
        this.#size -= count;
      }
    }
    return before - this.#size;
  }

  /** Removes every sequence below `first`, and returns the number removed. */
  removeBelow(first: number): number {
    const head = this.#pieces[0];
    return head === undefined ? 0 : this.removeRange(startOf(head.key), first - 1);
  }

  clear(): void {
    this.#pieces = [];
    this.#size = 0;
    this.#hint = 0;
  }

  /** Returns an independent set with the same members. */
  copy(): SequenceSet {
    const set = new SequenceSet();
    set.#size = this.#size;
    set.#pieces = this.#pieces.map((piece) => ({
      ...piece,
      runs: piece.runs?.slice() ?? null,
      bits: piece.bits?.slice() ?? null,
    }));
    return set;
  }

  /** Counts the members from `first` to `last` inclusive. */
  countBetween(first: number, last: number): number {
    let count = 0;
    for (let at = this.#lowerBound(keyOf(first)); at < this.#pieces.length; at++) {
      const piece = this.#pieces[at];
      if (piece === undefined || startOf(piece.key) > last) {
        break;
      }
      const from = Math.max(first, startOf(piece.key));
      const to = Math.min(last, endOf(piece.key + piece.spans - 1));
      count += isFull(piece) ? Math.max(0, to - from + 1) : countIn(piece, lowOf(from), lowOf(to));
    }
    return count;
  }

  /** The first number from `from` on that is not in the set. */
  nextAbsent(from: number): number {
    for (let sequence = from; ;) {
      const key = keyOf(sequence);
      const piece = this.#pieceOf(key);
      if (piece === undefined) {
        return sequence;
      }
      const low = isFull(piece) ? -1 : nextAbsentIn(piece, lowOf(sequence));
      if (low >= 0) {
        return startOf(key) + low;
      }
      sequence = startOf(piece.key + piece.spans);
    }
  }

  /** The last number up to `upTo` that is not in the set; -1 when there is none. */
  previousAbsent(upTo: number): number {
    for (let sequence = upTo; sequence >= 0;) {
      const key = keyOf(sequence);
      const piece = this.#pieceOf(key);
      if (piece === undefined) {
        return sequence;
      }
      const low = isFull(piece) ? -1 : previousAbsentIn(piece, lowOf(sequence));
      if (low >= 0) {
        return startOf(key) + low;
      }
      sequence = startOf(piece.key) - 1;
    }
    return -1;
  }

  /** The first number from `from` on that is in the set; -1 when there is none. */
  nextPresent(from: number): number {
    for (let at = this.#lowerBound(keyOf(from)); at < this.#pieces.length; at++) {
      const piece = this.#pieces[at];
      if (piece === undefined) {
        break;
      }
      const start = Math.max(from, startOf(piece.key));
      const low = isFull(piece) ? lowOf(start) : nextPresentIn(piece, lowOf(start));
      if (low >= 0) {
        return start - lowOf(start) + low;
      }
    }
    return -1;
  }

  /**
   * Visits runs of consecutive members in order, starting at `from`, until `visit` returns false.
   * `visit` must not modify the set.
   */
  eachRun(visit: (first: number, last: number) => boolean | undefined, from = 0): void {
    for (let first = this.nextPresent(from); first >= 0;) {
      const end = this.nextAbsent(first);
      if (visit(first, end - 1) === false) {
        return;
      }
      first = this.nextPresent(end);
    }
  }

  /** Serializes the set for `load`, as runs or as pieces, whichever is smaller. */
  dump(): Uint8Array {
    const asPieces = this.#pieces.reduce(
      (sum, piece) => sum + 16 + (isFull(piece) ? 0 : bitmapWords * 4),
      dumpHeaderBytes,
    );
    const runs: number[] = [];
    this.eachRun((first, last) => dumpHeaderBytes + runs.push(first, last) * 8 <= asPieces);
    return asPieces < dumpHeaderBytes + runs.length * 8
      ? this.#dumpPieces(asPieces)
      : dumpRuns(runs);
  }

  /**
   * Deserializes the output of `dump`. Returns null if the bytes are malformed, or the pieces alone
   * exceed `maxMemoryBytes`.
   */
  static load(
    bytes: Uint8Array,
    maxMemoryBytes: number = Number.POSITIVE_INFINITY,
  ): SequenceSet | null {
    const set = new SequenceSet();
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    const format = bytes[0];
    const maxPieces = maxMemoryBytes / pieceBytes;
    const isLoaded =
      (format === runsFormat && set.#loadRuns(view, maxPieces)) ||
      (format === piecesFormat && set.#loadPieces(bytes, view, maxPieces));
    return isLoaded ? set : null;
  }

  #dumpPieces(length: number): Uint8Array {
    const bytes = new Uint8Array(length);
    const view = new DataView(bytes.buffer);
    bytes[0] = piecesFormat;
    let at = dumpHeaderBytes;
    for (const piece of this.#pieces) {
      view.setFloat64(at, piece.key, true);
      view.setFloat64(at + 8, isFull(piece) ? piece.spans : 0, true);
      at += 16;
      if (!isFull(piece)) {
        bytes.set(new Uint8Array(bitsOf(piece).buffer), at);
        at += bitmapWords * 4;
      }
    }
    return bytes;
  }

  #loadRuns(view: DataView, maxPieces: number): boolean {
    let minFirst = 0;
    for (let at = dumpHeaderBytes; at + 16 <= view.byteLength; at += 16) {
      const first = view.getFloat64(at, true);
      const last = view.getFloat64(at + 8, true);
      if (!areOrdered(minFirst, first, last) || this.#pieces.length > maxPieces) {
        return false;
      }
      this.addRange(first, last);
      minFirst = last + 1;
    }
    return view.byteLength % 16 === dumpHeaderBytes;
  }

  #loadPieces(bytes: Uint8Array, view: DataView, maxPieces: number): boolean {
    let at = dumpHeaderBytes;
    let minFirst = 0;
    while (at + 16 <= bytes.length) {
      const key = view.getFloat64(at, true);
      const spans = view.getFloat64(at + 8, true);
      at += 16;
      if (!areOrdered(minFirst, key, key + spans) || this.#pieces.length > maxPieces) {
        return false;
      }
      const end = at + (spans > 0 ? 0 : bitmapWords * 4);
      if (end > bytes.length) {
        return false;
      }
      const bits = bytes.slice(at, end).buffer;
      const piece = spans > 0 ? fullPiece(key, spans) : bitmapPiece(key, new Int32Array(bits));
      this.#pieces.push(piece);
      this.#size += piece.count;
      minFirst = key + piece.spans;
      at = end;
    }
    return at === bytes.length;
  }

  #pieceOf(key: number): SequencePiece | undefined {
    const hinted = this.#pieces[this.#hint];
    if (hinted !== undefined && hinted.key <= key && key < hinted.key + hinted.spans) {
      return hinted;
    }
    const at = this.#lowerBound(key);
    const piece = this.#pieces[at];
    if (piece === undefined || piece.key > key) {
      return undefined;
    }
    this.#hint = at;
    return piece;
  }

  /** Returns the index of the first piece that ends at or after the key. */
  #lowerBound(key: number): number {
    let low = 0;
    let high = this.#pieces.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const piece = this.#pieces[middle];
      if (piece !== undefined && piece.key + piece.spans <= key) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low;
  }

  #insert(piece: SequencePiece): SequencePiece {
    const at = this.#lowerBound(piece.key);
    this.#pieces.splice(at, 0, piece);
    this.#hint = at;
    return piece;
  }

  #addWithin(key: number, first: number, last: number): void {
    const piece = this.#pieceOf(key) ?? this.#insert(emptyPiece(key));
    if (!isFull(piece)) {
      const before = piece.count;
      addRangeTo(piece, first, last);
      this.#size += piece.count - before;
      if (piece.count === pieceSize) {
        this.#makeFull(key);
      }
    }
  }

  #addFull(key: number, spans: number): void {
    const from = this.#lowerBound(key);
    let to = from;
    let first = key;
    let end = key + spans;
    for (; to < this.#pieces.length; to++) {
      const piece = this.#pieces[to];
      if (piece === undefined || piece.key >= key + spans) {
        break;
      }
      this.#size -= piece.count;
      first = Math.min(first, piece.key);
      end = Math.max(end, piece.key + piece.spans);
    }
    this.#pieces.splice(from, to - from, fullPiece(first, end - first));
    this.#size += (end - first) * pieceSize;
    this.#joinFull(from);
  }

  #makeFull(key: number): void {
    const at = this.#lowerBound(key);
    this.#pieces[at] = fullPiece(key, 1);
    this.#joinFull(at);
  }

  /** Merges a full piece with adjacent full pieces. */
  #joinFull(index: number): void {
    let at = index;
    const before = this.#pieces[at - 1];
    let piece = this.#pieces[at];
    if (piece !== undefined && before !== undefined && areJoined(before, piece)) {
      piece = fullPiece(before.key, before.spans + piece.spans);
      this.#pieces.splice(at - 1, 2, piece);
      at--;
    }
    const after = this.#pieces[at + 1];
    if (piece !== undefined && after !== undefined && areJoined(piece, after)) {
      this.#pieces.splice(at, 2, fullPiece(piece.key, piece.spans + after.spans));
    }
    this.#hint = at;
  }

  /** Splits one key out of a full piece into a separate piece that can be modified. */
  #splitOut(at: number, key: number): SequencePiece {
    const whole = this.#pieces[at] ?? fullPiece(key, 1);
    const single = wholeRun(key);
    const parts = [single];
    if (key > whole.key) {
      parts.unshift(fullPiece(whole.key, key - whole.key));
    }
    const after = whole.key + whole.spans - key - 1;
    if (after > 0) {
      parts.push(fullPiece(key + 1, after));
    }
    this.#pieces.splice(at, 1, ...parts);
    return single;
  }

  #removeWithin(key: number, first: number, last: number): void {
    const found = this.#pieceOf(key);
    if (found === undefined) {
      return;
    }
    const piece = isFull(found) ? this.#splitOut(this.#hint, key) : found;
    const before = piece.count;
    takeRangeFrom(piece, first, last);
    this.#size -= before - piece.count;
    if (piece.count === 0) {
      this.#pieces.splice(this.#lowerBound(key), 1);
    }
  }
}

function areOrdered(minFirst: number, first: number, last: number): boolean {
  return (
    Number.isSafeInteger(first) && Number.isSafeInteger(last) && first >= minFirst && last >= first
  );
}

function dumpRuns(runs: readonly number[]): Uint8Array {
  const bytes = new Uint8Array(dumpHeaderBytes + runs.length * 8);
  const view = new DataView(bytes.buffer);
  for (const [index, sequence] of runs.entries()) {
    view.setFloat64(dumpHeaderBytes + index * 8, sequence, true);
  }
  return bytes;
}
