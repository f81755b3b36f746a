// Defines the arena layout of the nodes of a subject radix tree. A leaf contains a subject's
// message count, its first and last sequence, and the remaining bytes of the subject. A fork (inner
// node) contains a shared prefix and sorted children.
//
// leaf   head | messages low | first low | last low | first high + messages high << 21 |
//        last high | rest of the subject
// fork   head | count, capacity << 16 | leaf that ends here | prefix | keys (sparse) | children
//
// The head contains the kind (2 bits), a leaf's stale flags for first and last (2 bits), and the
// length of the bytes.

export const leafKind = 1;
export const sparseKind = 2;
export const denseKind = 3;
const kindMask = 3;
const staleFirst = 4;
const staleLast = 8;
export const lengthShift = 4;

export const leafWords = 6;
export const forkWords = 3;
export const terminalWord = 2;
/** A fork with more children than this is dense: it has a child reference for every byte value. */
const maxSparseChildren = 96;
const denseChildren = 256;
const twoTo32 = 2 ** 32;
const highBits = 21;
const highMask = (1 << highBits) - 1;

export function kindOf(head: number): number {
  return head & kindMask;
}

export function lengthOf(head: number): number {
  return head >>> lengthShift;
}

/** The number of words before a node's bytes. */
export function fixedWordsOf(head: number): number {
  return kindOf(head) === leafKind ? leafWords : forkWords;
}

export function wordsFor(byteCount: number): number {
  return (byteCount + 3) >>> 2;
}

export function leafSize(length: number): number {
  return leafWords + wordsFor(length);
}

/** Returns a fork's size in words. Only a sparse fork stores keys. */
export function forkSize(length: number, capacity: number): number {
  const keys = capacity === denseChildren ? 0 : wordsFor(capacity);
  return forkWords + wordsFor(length) + keys + capacity;
}

/** Returns the capacity to allocate for a fork with `count` children. */
export function capacityFor(count: number): number {
  if (count > maxSparseChildren) {
    return denseChildren;
  }
  if (count <= 4) {
    return count <= 2 ? 2 : 4;
  }
  let step = 4;
  while (count > step * 4) {
    step *= 2;
  }
  return Math.ceil(count / step) * step;
}

/** Returns whether a fork with this capacity is sparse or dense. */
export function forkKind(capacity: number): number {
  return capacity === denseChildren ? denseKind : sparseKind;
}

export function countOf(words: Uint32Array, at: number): number {
  return (words[at + 1] ?? 0) & 0xffff;
}

export function capacityOf(words: Uint32Array, at: number): number {
  return (words[at + 1] ?? 0) >>> 16;
}

/** Returns the word offset of a fork's children within its page. */
export function childrenAt(words: Uint32Array, at: number): number {
  const head = words[at] ?? 0;
  const keys = kindOf(head) === denseKind ? 0 : wordsFor(capacityOf(words, at));
  return at + forkWords + wordsFor(lengthOf(head)) + keys;
}

/** Returns the byte offset of a sparse fork's keys within its page. */
export function keysAt(words: Uint32Array, at: number): number {
  return (at + forkWords + wordsFor(lengthOf(words[at] ?? 0))) * 4;
}

/** Returns the index of `byte` among the sorted keys, or the index at which to insert it. */
export function keyIndexOf(bytes: Uint8Array, keys: number, count: number, byte: number): number {
  let low = 0;
  let high = count;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((bytes[keys + middle] ?? 0) < byte) {
      low = middle + 1;
    } else {
      high = middle;
    }
  }
  return low;
}

/**
 * Returns the page offset of the word that references the child for `byte`, or -1 if there is no
 * such child.
 */
export function childOffset(words: Uint32Array, at: number, byte: number): number {
  const head = (words[at | 0] ?? 0) | 0;
  const prefixEnd = ((at | 0) + forkWords + (((head >>> lengthShift) + 3) >>> 2)) | 0;
  if ((head & kindMask) === denseKind) {
    const offset = (prefixEnd + byte) | 0;
    return words[offset] === 0 ? -1 : offset;
  }
  const counts = (words[(at + 1) | 0] ?? 0) | 0;
  const count = counts & 0xffff;
  // Compare four keys at a time: a byte of `odd` is zero where the key matches.
  const wanted = Math.imul(byte, 0x01010101);
  for (let position = 0; position < count; position += 4) {
    const odd = (words[(prefixEnd + (position >> 2)) | 0] ?? 0) ^ wanted;
    const zeros = (odd - 0x01010101) & ~odd & 0x80808080;
    if (zeros !== 0) {
      const found = position + ((31 - Math.clz32(zeros & -zeros)) >>> 3);
      return found < count ? (prefixEnd + (((counts >>> 16) + 3) >>> 2) + found) | 0 : -1;
    }
  }
  return -1;
}

/**
 * Skips the addition when `high` is 0, because the JIT compiler would treat the sum, and values
 * derived from it, as floating point.
 */
function joined(low: number, high: number): number {
  return high === 0 ? low : low + high * twoTo32;
}

export function firstOf(words: Uint32Array, at: number): number {
  return joined(words[(at + 2) | 0] ?? 0, (words[(at + 4) | 0] ?? 0) & highMask);
}

export function lastOf(words: Uint32Array, at: number): number {
  return joined(words[(at + 3) | 0] ?? 0, (words[(at + 5) | 0] ?? 0) | 0);
}

/** The decoded numbers and flags of a leaf. */
export class SubjectEntry {
  messages = 0;
  first = 0;
  last = 0;
  isFirstStale = false;
  isLastStale = false;

  read(words: Uint32Array, at: number): void {
    const head = (words[at | 0] ?? 0) | 0;
    this.messages = joined(words[(at + 1) | 0] ?? 0, (words[(at + 4) | 0] ?? 0) >>> highBits);
    this.first = firstOf(words, at);
    this.last = lastOf(words, at);
    this.isFirstStale = (head & staleFirst) !== 0;
    this.isLastStale = (head & staleLast) !== 0;
  }

  /** Updates this entry and the leaf from which it was read. */
  writeNumbers(
    words: Uint32Array,
    at: number,
    messages: number,
    first: number,
    last: number,
  ): void {
    words[(at + 1) | 0] = messages | 0;
    words[(at + 2) | 0] = first | 0;
    words[(at + 3) | 0] = last | 0;
    // The high words stay zero in almost every stream.
    if (messages + first + last + this.messages + this.first + this.last >= twoTo32) {
      words[at + 4] = (Math.floor(messages / twoTo32) << highBits) | Math.floor(first / twoTo32);
      words[at + 5] = Math.floor(last / twoTo32);
    }
    this.messages = messages;
    this.first = first;
    this.last = last;
  }

  /** Like `writeNumbers`, for the flags. */
  writeFlags(words: Uint32Array, at: number, isFirstStale: boolean, isLastStale: boolean): void {
    const flags = (isFirstStale ? staleFirst : 0) | (isLastStale ? staleLast : 0);
    words[at] = ((words[at] ?? 0) & ~(staleFirst | staleLast)) | flags;
    this.isFirstStale = isFirstStale;
    this.isLastStale = isLastStale;
  }
}
