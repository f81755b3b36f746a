// Creates and modifies the leaves and forks of a subject tree in an arena. A change may move a
// record, in which case the caller must update the parent's reference to it.

import { offsetInPage, WordArena } from "../base/word-arena.ts";
import {
  capacityFor,
  capacityOf,
  childOffset,
  childrenAt,
  countOf,
  denseKind,
  forkKind,
  forkSize,
  forkWords,
  keyIndexOf,
  keysAt,
  kindOf,
  leafKind,
  leafSize,
  leafWords,
  lengthOf,
  lengthShift,
  terminalWord,
  wordsFor,
} from "./subject-node.ts";

const byteValues = 256;

/**
 * Buffers the bytes of a record while it is rebuilt, because an allocation can move the arena's
 * first page.
 */
let scratch: Uint8Array = new Uint8Array(byteValues);

export class SubjectRecords {
  #arena: WordArena = new WordArena();

  get arena(): WordArena {
    return this.#arena;
  }

  head(record: number): number {
    return this.#arena.wordsOf(record)[offsetInPage(record)] ?? 0;
  }

  isLeaf(record: number): boolean {
    return kindOf(this.head(record)) === leafKind;
  }

  length(record: number): number {
    return lengthOf(this.head(record));
  }

  /** Returns the length of the common prefix of the record's bytes and bytes[at, end). */
  sharedLength(record: number, bytes: Uint8Array, at: number, end: number): number {
    const page = this.#arena.bytesOf(record);
    const start = this.#bytesAt(record);
    const max = Math.min(this.length(record), end - at);
    let shared = 0;
    while (shared < max && page[start + shared] === bytes[at + shared]) {
      shared++;
    }
    return shared;
  }

  makeLeaf(bytes: Uint8Array, start: number, end: number): number {
    const leaf = this.#arena.allocate(leafSize(end - start));
    const offset = offsetInPage(leaf);
    const words = this.#arena.wordsOf(leaf);
    clearWords(words, offset, leafWords);
    words[offset] = leafKind | ((end - start) << lengthShift);
    copyShort(bytes, start, end - start, this.#arena.bytesOf(leaf), (offset + leafWords) * 4);
    return leaf;
  }

  /**
   * Puts a fork above the record, and moves the record's first `shared` bytes to it. Returns the
   * fork.
   */
  split(record: number, shared: number): number {
    const length = this.#load(record, 0);
    const fork = this.#makeFork(shared, 2);
    if (shared === length) {
      this.setTerminal(fork, this.#withBytes(record, length, length));
    } else {
      this.addChild(fork, scratch[shared] ?? 0, this.#withBytes(record, shared + 1, length));
    }
    return fork;
  }

  free(record: number): void {
    this.#arena.free(record, this.#sizeOf(record));
  }

  setTerminal(fork: number, leaf: number): void {
    this.#arena.willChange(fork, forkWords);
    this.#arena.wordsOf(fork)[offsetInPage(fork) + terminalWord] = leaf;
  }

  childOffset(fork: number, byte: number): number {
    const words = this.#arena.wordsOf(fork);
    return childOffset(words, offsetInPage(fork), byte);
  }

  /**
   * Adds a child for `byte`, which must not have one yet. Returns the fork, which may have moved.
   */
  addChild(fork: number, byte: number, child: number): number {
    const count = countOf(this.#arena.wordsOf(fork), offsetInPage(fork));
    const roomy = this.#isFull(fork) ? this.#withCapacity(fork, capacityFor(count + 1)) : fork;
    const words = this.#arena.wordsOf(roomy);
    const offset = offsetInPage(roomy);
    this.#arena.willChange(roomy, sizeAt(words, offset));
    const children = childrenAt(words, offset);
    words[offset + 1] = (words[offset + 1] ?? 0) + 1;
    if (kindOf(words[offset] ?? 0) === denseKind) {
      words[children + byte] = child;
      return roomy;
    }
    const page = this.#arena.bytesOf(roomy);
    const keys = keysAt(words, offset);
    const position = keyIndexOf(page, keys, count, byte);
    for (let at = count; at > position; at--) {
      page[keys + at] = page[keys + at - 1] ?? 0;
      words[children + at] = words[children + at - 1] ?? 0;
    }
    page[keys + position] = byte;
    words[children + position] = child;
    return roomy;
  }

  /**
   * Removes the existing child for `byte`. Returns the fork, which may have moved and may be left
   * with one child or none.
   */
  dropChild(fork: number, byte: number): number {
    const words = this.#arena.wordsOf(fork);
    const offset = offsetInPage(fork);
    const children = childrenAt(words, offset);
    const count = countOf(words, offset) - 1;
    this.#arena.willChange(fork, sizeAt(words, offset));
    words[offset + 1] = (words[offset + 1] ?? 0) - 1;
    if (kindOf(words[offset] ?? 0) === denseKind) {
      words[children + byte] = 0;
    } else {
      const page = this.#arena.bytesOf(fork);
      const keys = keysAt(words, offset);
      for (let at = keyIndexOf(page, keys, count + 1, byte); at < count; at++) {
        page[keys + at] = page[keys + at + 1] ?? 0;
        words[children + at] = words[children + at + 1] ?? 0;
      }
    }
    // Shrink with hysteresis, so that repeatedly adding and removing one subject does not
    // reallocate the fork.
    const wanted = capacityFor(count + (count >>> 2) + 1);
    return wanted < capacityOf(words, offset) / 2 ? this.#withCapacity(fork, wanted) : fork;
  }

  /**
   * Merges a fork that has only one branch into that branch. Returns the record that takes its
   * place, or the unchanged fork.
   */
  joined(fork: number): number {
    const words = this.#arena.wordsOf(fork);
    const offset = offsetInPage(fork);
    const terminal = words[offset + terminalWord] ?? 0;
    const count = countOf(words, offset);
    if (count + (terminal === 0 ? 0 : 1) > 1) {
      return fork;
    }
    const length = this.#load(fork, 0);
    if (count === 0) {
      this.free(fork);
      return this.#withBytes(terminal, 0, length);
    }
    const byte = this.#onlyKey(fork);
    const child = words[childOffset(words, offset, byte)] ?? 0;
    const end = this.#load(child, length + 1);
    scratch[length] = byte;
    this.free(fork);
    return this.#withBytes(child, 0, end);
  }

  /**
   * Copies a record's bytes, the suffix of a leaf or the prefix of a fork, to `scratch` at
   * `offset`. Returns their end.
   */
  #load(record: number, offset: number): number {
    const length = this.length(record);
    if (offset + length > scratch.length) {
      const longer = new Uint8Array(2 * (offset + length));
      longer.set(scratch);
      scratch = longer;
    }
    copyShort(this.#arena.bytesOf(record), this.#bytesAt(record), length, scratch, offset);
    return offset + length;
  }

  /** Creates a fork whose prefix is the first `length` bytes of `scratch`. */
  #makeFork(length: number, capacity: number): number {
    const size = forkSize(length, capacity);
    const fork = this.#arena.allocate(size);
    const offset = offsetInPage(fork);
    const words = this.#arena.wordsOf(fork);
    clearWords(words, offset, size);
    words[offset] = forkKind(capacity) | (length << lengthShift);
    words[offset + 1] = capacity << 16;
    copyShort(scratch, 0, length, this.#arena.bytesOf(fork), (offset + forkWords) * 4);
    return fork;
  }

  /** Returns a copy of the record with the bytes scratch[start, end), and frees the original. */
  #withBytes(record: number, start: number, end: number): number {
    const length = end - start;
    const head = this.head(record);
    const oldSize = this.#sizeOf(record);
    const fixed = kindOf(head) === leafKind ? leafWords : forkWords;
    const tail = oldSize - fixed - wordsFor(lengthOf(head));
    const size = fixed + wordsFor(length) + tail;
    const made = this.#arena.allocate(size);
    const from = this.#arena.wordsOf(record);
    const to = this.#arena.wordsOf(made);
    const source = offsetInPage(record);
    const target = offsetInPage(made);
    for (let word = 0; word < fixed; word++) {
      to[target + word] = from[source + word] ?? 0;
    }
    for (let left = tail; left > 0; left--) {
      to[target + size - left] = from[source + oldSize - left] ?? 0;
    }
    const marks = head & ((1 << lengthShift) - 1);
    to[target] = marks | (length << lengthShift);
    copyShort(scratch, start, length, this.#arena.bytesOf(made), (target + fixed) * 4);
    this.#arena.free(record, oldSize);
    return made;
  }

  /**
   * Copies the tree under `root` to a new arena and discards the old arena. Returns the new root.
   */
  compact(root: number): number {
    const old = this.#arena;
    this.#arena = new WordArena();
    const copied = this.#copy(old, root);
    // These copies still refer to records in the old arena.
    const open = [copied];
    for (let record = open.pop(); record !== undefined; record = open.pop()) {
      if (!this.isLeaf(record)) {
        this.#copyBelow(old, record, open);
      }
    }
    return copied;
  }

  #copy(old: WordArena, record: number): number {
    const from = old.wordsOf(record);
    const source = offsetInPage(record);
    const size = sizeAt(from, source);
    const made = this.#arena.allocate(size);
    this.#arena.wordsOf(made).set(from.subarray(source, source + size), offsetInPage(made));
    return made;
  }

  #copyBelow(old: WordArena, fork: number, copies: number[]): void {
    const words = this.#arena.wordsOf(fork);
    const at = offsetInPage(fork);
    const terminal = words[at + terminalWord] ?? 0;
    const children = childrenAt(words, at);
    const positions = kindOf(words[at] ?? 0) === denseKind ? byteValues : countOf(words, at);
    if (terminal !== 0) {
      this.setTerminal(fork, this.#copy(old, terminal));
    }
    for (let position = 0; position < positions; position++) {
      // An allocation may replace the page's array.
      const child = this.#arena.wordsOf(fork)[children + position] ?? 0;
      if (child !== 0) {
        const copied = this.#copy(old, child);
        this.#arena.wordsOf(fork)[children + position] = copied;
        copies.push(copied);
      }
    }
  }

  /** Where the bytes of a record begin in its page. */
  #bytesAt(record: number): number {
    return (offsetInPage(record) + (this.isLeaf(record) ? leafWords : forkWords)) * 4;
  }

  #sizeOf(record: number): number {
    return sizeAt(this.#arena.wordsOf(record), offsetInPage(record));
  }

  #isFull(fork: number): boolean {
    const words = this.#arena.wordsOf(fork);
    const offset = offsetInPage(fork);
    return countOf(words, offset) === capacityOf(words, offset);
  }

  #onlyKey(fork: number): number {
    const words = this.#arena.wordsOf(fork);
    const offset = offsetInPage(fork);
    if (kindOf(words[offset] ?? 0) !== denseKind) {
      return this.#arena.bytesOf(fork)[keysAt(words, offset)] ?? 0;
    }
    const children = childrenAt(words, offset);
    let byte = 0;
    while (words[children + byte] === 0) {
      byte++;
    }
    return byte;
  }

  /** Returns a copy of the fork with a different capacity, and frees the original. */
  #withCapacity(fork: number, capacity: number): number {
    const made = this.#makeFork(this.#load(fork, 0), capacity);
    const from = this.#arena.wordsOf(fork);
    const source = offsetInPage(fork);
    this.setTerminal(made, from[source + terminalWord] ?? 0);
    const children = childrenAt(from, source);
    const isDense = kindOf(from[source] ?? 0) === denseKind;
    const page = this.#arena.bytesOf(fork);
    const keys = keysAt(from, source);
    const positions = isDense ? byteValues : countOf(from, source);
    for (let position = 0; position < positions; position++) {
      const child = from[children + position] ?? 0;
      if (child !== 0) {
        this.addChild(made, isDense ? position : (page[keys + position] ?? 0), child);
      }
    }
    this.free(fork);
    return made;
  }
}

function sizeAt(words: Uint32Array, offset: number): number {
  const head = words[offset] ?? 0;
  return kindOf(head) === leafKind
    ? leafSize(lengthOf(head))
    : forkSize(lengthOf(head), capacityOf(words, offset));
}

// For the few bytes of a record, loops are faster than the typed arrays' own methods, and need no
// views.
function copyShort(
  from: Uint8Array,
  start: number,
  length: number,
  into: Uint8Array,
  offset: number,
): void {
  for (let at = 0; at < length; at++) {
    into[offset + at] = from[start + at] ?? 0;
  }
}

function clearWords(words: Uint32Array, offset: number, count: number): void {
  for (let at = offset; at < offset + count; at++) {
    words[at] = 0;
  }
}
