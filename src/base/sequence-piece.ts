// Implements the pieces (containers) of a `SequenceSet`: a full span, a bitmap, or a short list of
// runs. A sequence number is split into a `key` (the high bits), which selects the piece, and a
// `low` 16-bit offset within it.

/** Log2 of the number of sequences per key. */
const pieceBits = 16;
export const pieceSize: number = 1 << pieceBits;
export const bitmapWords: number = pieceSize / 32;
/** A longer list of runs becomes a bitmap. */
const maxRuns = 256;
/**
 * A bitmap that lacks at most this many offsets becomes a list of runs again, so that a few old
 * messages do not cost 8 KiB each.
 */
const maxHolesAsRuns = maxRuns / 2;
const lastLow = pieceSize - 1;
/** Numbers below this limit fit in 32 bits, so bit operations work on them. */
const smallLimit = 2 ** 32;

/**
 * Covers `spans * 65,536` sequences starting at `key * 65,536`. Only a full piece can have more
 * than one span.
 */
export interface SequencePiece {
  readonly key: number;
  readonly spans: number;
  count: number;
  /**
   * Pairs of first and last offsets; null if the piece is full or a bitmap. Runs are never
   * adjacent.
   */
  runs: Uint16Array<ArrayBuffer> | null;
  runCount: number;
  bits: Int32Array<ArrayBuffer> | null;
}

export function keyOf(sequence: number): number {
  // Shift where possible: the JIT compiler would treat a quotient, and everything derived from it,
  // as floating point.
  return sequence < smallLimit ? sequence >>> pieceBits : Math.floor(sequence / pieceSize);
}

export function lowOf(sequence: number): number {
  return sequence & lastLow;
}

export function startOf(key: number): number {
  return key * pieceSize;
}

export function endOf(key: number): number {
  return key * pieceSize + lastLow;
}

export function emptyPiece(key: number): SequencePiece {
  return { key, spans: 1, count: 0, runs: new Uint16Array(4), runCount: 0, bits: null };
}

export function fullPiece(key: number, spans: number): SequencePiece {
  return { key, spans, count: spans * pieceSize, runs: null, runCount: 0, bits: null };
}

/**
 * Returns a piece that contains every sequence of one key as a single run, so that sequences can be
 * removed from it.
 */
export function wholeRun(key: number): SequencePiece {
  const runs = Uint16Array.of(0, lastLow);
  return { key, spans: 1, count: pieceSize, runs, runCount: 1, bits: null };
}

export function bitmapPiece(key: number, bits: Int32Array<ArrayBuffer>): SequencePiece {
  const piece = { key, spans: 1, count: countBits(bits), runs: null, runCount: 0, bits };
  shrinkIfNearlyFull(piece, bits);
  return piece;
}

function shrinkIfNearlyFull(piece: SequencePiece, bits: Int32Array): void {
  if (piece.count < pieceSize - maxHolesAsRuns) {
    return;
  }
  const runs = new Uint16Array(2 * (pieceSize - piece.count + 1));
  let count = 0;
  for (let first = nextBit(bits, 0, 0); first >= 0; count++) {
    const end = nextBit(bits, first, -1);
    runs[2 * count] = first;
    runs[2 * count + 1] = end < 0 ? lastLow : end - 1;
    first = end < 0 ? -1 : nextBit(bits, end, 0);
  }
  piece.runs = runs;
  piece.runCount = count;
  piece.bits = null;
}

export function isFull(piece: SequencePiece): boolean {
  return piece.runs === null && piece.bits === null;
}

export function areJoined(left: SequencePiece, right: SequencePiece): boolean {
  return isFull(left) && isFull(right) && left.key + left.spans === right.key;
}

export function contains(piece: SequencePiece, low: number): boolean {
  const { bits, runs } = piece;
  if (bits !== null) {
    return ((bits[low >>> 5] ?? 0) & (1 << (low & 31))) !== 0;
  }
  if (runs === null) {
    return true;
  }
  const run = runAt(piece, runs, low);
  return run < piece.runCount && (runs[2 * run] ?? 0) <= low;
}

/** Returns false if the offset was already present. */
export function addTo(piece: SequencePiece, low: number): boolean {
  if (contains(piece, low)) {
    return false;
  }
  piece.count++;
  if (piece.runs !== null && !addToRuns(piece, piece.runs, low)) {
    piece.bits = bitsOf(piece);
    piece.runs = null;
  }
  const { bits } = piece;
  if (bits !== null) {
    bits[low >>> 5] = (bits[low >>> 5] ?? 0) | (1 << (low & 31));
    shrinkIfNearlyFull(piece, bits);
  }
  return true;
}

/** Adds the offsets from `first` to `last` inclusive. The piece must not be full. */
export function addRangeTo(piece: SequencePiece, first: number, last: number): void {
  let at = first;
  while (piece.runs !== null) {
    at = nextAbsentIn(piece, at);
    if (at < 0 || at > last) {
      return;
    }
    const next = nextPresentIn(piece, at);
    const end = next < 0 ? last : Math.min(last, next - 1);
    addTo(piece, at);
    const { runs } = piece;
    if (runs !== null && end > at) {
      // The last offset is added on its own, which joins the run to the following one.
      runs[2 * runAt(piece, runs, at) + 1] = end - 1;
      piece.count += end - 1 - at;
      addTo(piece, end);
    }
  }
  if (piece.bits !== null) {
    piece.count += last - at + 1 - countBitsBetween(piece.bits, at, last);
    fillBits(piece.bits, at, last, -1);
    shrinkIfNearlyFull(piece, piece.bits);
  }
}

/** Removes an offset. The offset must be present and the piece must not be full. */
export function takeFrom(piece: SequencePiece, low: number): void {
  if (piece.runs !== null && shortenRun(piece, piece.runs, low)) {
    piece.count--;
  } else {
    takeRangeFrom(piece, low, low);
  }
}

/**
 * Removes an offset at either end of its run, as a queue does. Returns false if it is in the
 * middle.
 */
function shortenRun(piece: SequencePiece, runs: Uint16Array, low: number): boolean {
  const at = 2 * runAt(piece, runs, low);
  const isFirst = runs[at] === low;
  const isLast = runs[at + 1] === low;
  if (isFirst && isLast) {
    piece.runCount--;
    for (let word = at; word < 2 * piece.runCount; word++) {
      runs[word] = runs[word + 2] ?? 0;
    }
  } else if (isFirst) {
    runs[at] = low + 1;
  } else if (isLast) {
    runs[at + 1] = low - 1;
  }
  return isFirst || isLast;
}

/** Removes the offsets from `first` to `last` inclusive. The piece must not be full. */
export function takeRangeFrom(piece: SequencePiece, first: number, last: number): void {
  piece.count -= countIn(piece, first, last);
  if (piece.runs === null || !takeFromRuns(piece, piece.runs, first, last)) {
    piece.bits = bitsOf(piece);
    piece.runs = null;
    fillBits(piece.bits, first, last, 0);
  }
}

/** Returns false, and changes nothing, if splitting a run would exceed `maxRuns`. */
function takeFromRuns(
  piece: SequencePiece,
  runs: Uint16Array,
  first: number,
  last: number,
): boolean {
  let from = runAt(piece, runs, first);
  const to = runAt(piece, runs, last + 1);
  const start = from < piece.runCount ? (runs[2 * from] ?? 0) : first;
  if (start < first && from === to) {
    if (piece.runCount < maxRuns) {
      runs[2 * from] = last + 1;
    }
    return insertRun(piece, runs, from, start, first - 1);
  }
  if (start < first) {
    runs[2 * from++ + 1] = first - 1;
  }
  if (to < piece.runCount) {
    runs[2 * to] = Math.max(runs[2 * to] ?? 0, last + 1);
  }
  runs.copyWithin(2 * from, 2 * to, 2 * piece.runCount);
  piece.runCount -= to - from;
  return true;
}

/** Returns the first present offset at or after `low`, or -1. The piece must not be full. */
export function nextPresentIn(piece: SequencePiece, low: number): number {
  const { bits, runs } = piece;
  if (bits !== null) {
    return nextBit(bits, low, 0);
  }
  if (runs === null) {
    return low;
  }
  const run = runAt(piece, runs, low);
  return run < piece.runCount ? Math.max(low, runs[2 * run] ?? 0) : -1;
}

/** Returns the first absent offset at or after `low`, or -1. The piece must not be full. */
export function nextAbsentIn(piece: SequencePiece, low: number): number {
  const { bits, runs } = piece;
  if (bits !== null) {
    return nextBit(bits, low, -1);
  }
  if (runs === null) {
    return -1;
  }
  const run = runAt(piece, runs, low);
  if (run >= piece.runCount || (runs[2 * run] ?? 0) > low) {
    return low;
  }
  const last = runs[2 * run + 1] ?? 0;
  return last === lastLow ? -1 : last + 1;
}

/** Returns the last absent offset at or before `low`, or -1. The piece must not be full. */
export function previousAbsentIn(piece: SequencePiece, low: number): number {
  const { runs } = piece;
  if (runs !== null) {
    const run = runAt(piece, runs, low);
    const first = runs[2 * run] ?? 0;
    return run >= piece.runCount || first > low ? low : first - 1;
  }
  let at = low;
  while (at >= 0 && contains(piece, at)) {
    at = piece.bits?.[at >>> 5] === -1 ? (at & ~31) - 1 : at - 1;
  }
  return at;
}

/** Counts the present offsets from `first` to `last` inclusive. The piece must not be full. */
export function countIn(piece: SequencePiece, first: number, last: number): number {
  if (first === 0 && last === lastLow) {
    return piece.count;
  }
  const { bits, runs, runCount } = piece;
  if (bits !== null) {
    return countBitsBetween(bits, first, last);
  }
  let count = 0;
  let run = runs === null ? 0 : runAt(piece, runs, first);
  for (; runs !== null && run < runCount && (runs[2 * run] ?? 0) <= last; run++) {
    const from = Math.max(first, runs[2 * run] ?? 0);
    const to = Math.min(last, runs[2 * run + 1] ?? 0);
    count += Math.max(0, to - from + 1);
  }
  return count;
}

/** Returns the piece's contents as a bitmap. The piece must not be full. */
export function bitsOf(piece: SequencePiece): Int32Array<ArrayBuffer> {
  const bits = piece.bits ?? new Int32Array(bitmapWords);
  const { runs } = piece;
  for (let run = 0; runs !== null && run < piece.runCount; run++) {
    fillBits(bits, runs[2 * run] ?? 0, runs[2 * run + 1] ?? 0, -1);
  }
  return bits;
}

/** Returns the index of the first run that ends at or after `low`. */
function runAt(piece: SequencePiece, runs: Uint16Array, low: number): number {
  let from = 0;
  let to = piece.runCount;
  while (from < to) {
    const middle = (from + to) >>> 1;
    if ((runs[2 * middle + 1] ?? 0) < low) {
      from = middle + 1;
    } else {
      to = middle;
    }
  }
  return from;
}

/** Returns false if adding the offset would exceed `maxRuns`. */
function addToRuns(piece: SequencePiece, runs: Uint16Array, low: number): boolean {
  const run = runAt(piece, runs, low);
  const joinsBefore = run > 0 && runs[2 * run - 1] === low - 1;
  const joinsAfter = run < piece.runCount && runs[2 * run] === low + 1;
  if (joinsBefore && joinsAfter) {
    runs[2 * run - 1] = runs[2 * run + 1] ?? 0;
    runs.copyWithin(2 * run, 2 * run + 2, 2 * piece.runCount);
    piece.runCount--;
  } else if (joinsBefore) {
    runs[2 * run - 1] = low;
  } else if (joinsAfter) {
    runs[2 * run] = low;
  } else {
    return insertRun(piece, runs, run, low, low);
  }
  return true;
}

function insertRun(
  piece: SequencePiece,
  runs: Uint16Array,
  run: number,
  first: number,
  last: number,
): boolean {
  if (piece.runCount === maxRuns) {
    return false;
  }
  let list = runs;
  if (2 * piece.runCount === runs.length) {
    const longer = new Uint16Array(2 * runs.length);
    longer.set(runs);
    piece.runs = longer;
    list = longer;
  }
  list.copyWithin(2 * run + 2, 2 * run, 2 * piece.runCount);
  list[2 * run] = first;
  list[2 * run + 1] = last;
  piece.runCount++;
  return true;
}

/** Sets the bits from `first` to `last` inclusive if `value` is -1, and clears them if it is 0. */
function fillBits(bits: Int32Array, first: number, last: number, value: number): void {
  const from = first >>> 5;
  const to = last >>> 5;
  for (let word = from; word <= to; word++) {
    const mask =
      (word === from ? -1 << (first & 31) : -1) & (word === to ? -1 >>> (31 - (last & 31)) : -1);
    bits[word] = ((bits[word] ?? 0) & ~mask) | (value & mask);
  }
}

/**
 * Returns the first set bit at or after `low` (the first clear bit if `flip` is -1), or -1 if there
 * is none.
 */
function nextBit(bits: Int32Array, low: number, flip: number): number {
  let word = low >>> 5;
  let rest = ((bits[word] ?? 0) ^ flip) & (-1 << (low & 31));
  while (rest === 0) {
    word++;
    if (word === bitmapWords) {
      return -1;
    }
    rest = (bits[word] ?? 0) ^ flip;
  }
  return word * 32 + (31 - Math.clz32(rest & -rest));
}

function countBitsBetween(bits: Int32Array, first: number, last: number): number {
  const from = first >>> 5;
  const to = last >>> 5;
  let count = 0;
  for (let word = from; word <= to; word++) {
    let rest = bits[word] ?? 0;
    rest &= word === from ? -1 << (first & 31) : -1;
    rest &= word === to ? -1 >>> (31 - (last & 31)) : -1;
    count += onesIn(rest);
  }
  return count;
}

function countBits(bits: Int32Array): number {
  return countBitsBetween(bits, 0, lastLow);
}

function onesIn(word: number): number {
  const pairs = word - ((word >>> 1) & 0x55555555);
  const fours = (pairs & 0x33333333) + ((pairs >>> 2) & 0x33333333);
  return Math.imul((fours + (fours >>> 4)) & 0x0f0f0f0f, 0x01010101) >>> 24;
}
