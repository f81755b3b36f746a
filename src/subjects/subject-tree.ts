// Maps literal subjects to their message count and their first and last sequence. It is a radix
// tree in an arena, so that millions of subjects need no heap objects.

import {
  type ByteSnapshot,
  type ByteSource,
  joinedSnapshot,
  numberBytes,
  takeNumber,
} from "../base/byte-snapshot.ts";
import type { Gradual } from "../base/gradual.ts";
import { TextBytes } from "../base/text-bytes.ts";
import { offsetInPage, pageOf } from "../base/word-arena.ts";
import type { PatternSteps } from "./pattern-steps.ts";
import { LowerBoundSearch } from "./subject-bounds.ts";
import {
  childOffset,
  fixedWordsOf,
  kindOf,
  leafKind,
  leafWords,
  lengthOf,
  SubjectEntry,
  terminalWord,
} from "./subject-node.ts";
import { SubjectRecords } from "./subject-records.ts";
import { type SubjectVisit, WalkPosition, walkSubjects } from "./subject-walk.ts";

/** The arena is compacted when less than 1/`sparseShare` of its memory is in use. */
const sparseShare = 4;
const smallArenaBytes = 1 << 20;

/**
 * A handle identifies a subject's entry and is valid until the next insert or remove. Handle 0
 * means not found.
 */
export class SubjectTree {
  readonly #records: SubjectRecords = new SubjectRecords();
  #root = 0;
  #size = 0;
  /**
   * Caches the last subject looked up and its entry (0 if unknown), because lookups usually repeat.
   */
  #known: TextBytes | null = null;
  #knownVersion = 0;
  #knownEntry = 0;
  /** The entry that was read last, and its handle or 0. A put consults one entry several times. */
  readonly #decoded: SubjectEntry = new SubjectEntry();
  #decodedHandle = 0;
  readonly #key: TextBytes = new TextBytes();
  /**
   * The location of the reference to the current record: the parent record (0 for the root) and a
   * word offset in its page.
   */
  #linkRecord = 0;
  #linkWord = 0;

  get size(): number {
    return this.#size;
  }

  get memoryBytes(): number {
    return this.#records.arena.memoryBytes + this.#key.bytes.length + 128;
  }

  /** Returns the handle of a subject. */
  find(subject: string): number {
    return this.findBytes(this.#key.set(subject));
  }

  findBytes(subject: TextBytes): number {
    const isKnown = subject === this.#known && subject.version === this.#knownVersion;
    if (this.#knownEntry === 0 || !isKnown) {
      this.#known = subject;
      this.#knownVersion = subject.version;
      this.#knownEntry = this.findAt(subject.bytes, subject.start, subject.length);
    }
    return this.#knownEntry;
  }

  /** The handle that `find` or `insert` returned last, or 0 if it is no longer valid. */
  get lastFound(): number {
    return this.#knownEntry;
  }

  /** Returns the subject's handle, creating a zeroed entry if there is none. */
  insert(subject: string): number {
    return this.insertBytes(this.#key.set(subject));
  }

  insertBytes(subject: TextBytes): number {
    if (this.findBytes(subject) === 0) {
      this.#size++;
      this.#decodedHandle = 0;
      this.#knownEntry = this.#add(subject.bytes, subject.start, subject.start + subject.length);
    }
    return this.#knownEntry;
  }

  /** Returns false if the subject was not present. */
  remove(subject: string): boolean {
    const { bytes, start, length } = this.#key.set(subject);
    return this.removeAt(bytes, start, length);
  }

  removeAt(bytes: Uint8Array, start: number, length: number): boolean {
    if (!this.#takeOut(bytes, start, length)) {
      return false;
    }
    this.#size--;
    this.#decodedHandle = 0;
    if (this.#size === 0) {
      this.clear();
    } else if (this.#isSparse()) {
      this.#root = this.#records.compact(this.#root);
    }
    return true;
  }

  /** The result is valid until the next call with another handle. */
  entry(handle: number): Readonly<SubjectEntry> {
    if (handle !== this.#decodedHandle) {
      this.#decodedHandle = handle;
      this.#decoded.read(this.#records.arena.wordsOf(handle), offsetInPage(handle));
    }
    return this.#decoded;
  }

  messages(handle: number): number {
    return this.entry(handle).messages;
  }

  first(handle: number): number {
    return this.entry(handle).first;
  }

  last(handle: number): number {
    return this.entry(handle).last;
  }

  isFirstStale(handle: number): boolean {
    return this.entry(handle).isFirstStale;
  }

  isLastStale(handle: number): boolean {
    return this.entry(handle).isLastStale;
  }

  set(handle: number, messages: number, first: number, last: number): void {
    const { arena } = this.#records;
    arena.willChange(handle, leafWords);
    const words = arena.wordsOf(handle);
    this.entry(handle).writeNumbers(words, offsetInPage(handle), messages, first, last);
  }

  /**
   * Sets the flags that mark an entry's first and last sequence as stale. The tree only stores
   * them.
   */
  setStale(handle: number, isFirstStale: boolean, isLastStale: boolean): void {
    const entry = this.entry(handle);
    if (entry.isFirstStale !== isFirstStale || entry.isLastStale !== isLastStale) {
      const { arena } = this.#records;
      arena.willChange(handle, 1);
      entry.writeFlags(arena.wordsOf(handle), offsetInPage(handle), isFirstStale, isLastStale);
    }
  }

  /**
   * Returns a lower bound for the first sequence from `from` on of any matching subject, or
   * Infinity if there is none. It gives up after about `maxNodes` nodes, and then returns `from`.
   */
  lowerBound(patterns: PatternSteps, from: number, maxNodes: number): number {
    return new LowerBoundSearch(this.#records.arena, patterns, from).run(this.#root, maxNodes);
  }

  /**
   * Returns whether the tree is non-empty and every subject starts with this text. Only the root is
   * examined.
   */
  allBegin(prefix: string | null): boolean {
    if (prefix === null || this.#root === 0) {
      return false;
    }
    const { bytes, length } = this.#key.set(prefix);
    return this.#records.sharedLength(this.#root, bytes, 0, length) === length;
  }

  /**
   * Visits the subjects after the position in byte order, until `visit` returns false or the
   * position allows no more. The visitor may update entries, but must not insert or remove any.
   */
  each(visit: SubjectVisit, position: WalkPosition = new WalkPosition()): void {
    walkSubjects(this.#records.arena, this.#root, null, visit, position);
  }

  /**
   * Like `each`, for the subjects that match any of the patterns. Visits each once, and skips
   * branches that cannot match.
   */
  match(
    patterns: PatternSteps,
    visit: SubjectVisit,
    position: WalkPosition = new WalkPosition(),
  ): void {
    walkSubjects(this.#records.arena, this.#root, patterns, visit, position);
  }

  clear(): void {
    this.#records.arena.clear();
    this.#root = 0;
    this.#size = 0;
    this.#decodedHandle = 0;
    this.#knownEntry = 0;
  }

  /** Captures the raw state for `load`. */
  snapshot(): ByteSnapshot {
    return joinedSnapshot([numberBytes(this.#root, this.#size), this.#records.arena.snapshot()]);
  }

  /**
   * Restores a snapshot into an empty tree. Only the page lengths are validated, so the data must
   * be intact.
   */
  *load(source: ByteSource): Gradual<boolean> {
    const [root, size] = [takeNumber(source), takeNumber(source)];
    if (root === null || size === null || !(yield* this.#records.arena.load(source))) {
      return false;
    }
    this.#root = root;
    this.#size = size;
    return true;
  }

  findAt(bytes: Uint8Array, start: number, length: number): number {
    const { arena } = this.#records;
    const end = (start + length) | 0;
    let at = start | 0;
    let record = this.#root | 0;
    let words = arena.wordsOf(record);
    while (record !== 0) {
      const offset = offsetInPage(record);
      const head = (words[offset] ?? 0) | 0;
      const known = lengthOf(head);
      const isLeaf = kindOf(head) === leafKind;
      const rest = offset + fixedWordsOf(head);
      if (known > 0 && (known > end - at || !areSame(words, rest, bytes, at, known))) {
        return 0;
      }
      at = (at + known) | 0;
      if (at === end) {
        return isLeaf ? record : (words[offset + terminalWord] ?? 0) | 0;
      }
      const linkOffset = isLeaf ? -1 : childOffset(words, offset, bytes[at] ?? 0) | 0;
      if (linkOffset < 0) {
        return 0;
      }
      const child = (words[linkOffset] ?? 0) | 0;
      if (pageOf(child) !== pageOf(record)) {
        words = arena.wordsOf(child);
      }
      record = child;
      at = (at + 1) | 0;
    }
    return 0;
  }

  #setLink(record: number, word: number): void {
    this.#linkRecord = record;
    this.#linkWord = word;
  }

  #relink(record: number): void {
    if (this.#linkRecord === 0) {
      this.#root = record;
    } else {
      const { arena } = this.#records;
      const link = this.#linkRecord - offsetInPage(this.#linkRecord) + this.#linkWord;
      arena.willChange(link, 1);
      arena.wordsOf(link)[this.#linkWord] = record;
    }
  }

  /** Inserts a subject that is not yet in the tree. */
  #add(bytes: Uint8Array, start: number, end: number): number {
    const records = this.#records;
    let at = start;
    let record = this.#root;
    this.#setLink(0, 0);
    while (record !== 0) {
      const shared = records.sharedLength(record, bytes, at, end);
      if (records.isLeaf(record) || shared < records.length(record)) {
        return this.#split(record, shared, bytes, at, end);
      }
      at += shared;
      if (at === end) {
        const leaf = records.makeLeaf(bytes, end, end);
        records.setTerminal(record, leaf);
        return leaf;
      }
      const byte = bytes[at] ?? 0;
      const linkOffset = records.childOffset(record, byte);
      if (linkOffset < 0) {
        const leaf = records.makeLeaf(bytes, at + 1, end);
        this.#relink(records.addChild(record, byte, leaf));
        return leaf;
      }
      this.#setLink(record, linkOffset);
      record = records.arena.wordsOf(record)[linkOffset] ?? 0;
      at++;
    }
    this.#root = records.makeLeaf(bytes, start, end);
    return this.#root;
  }

  /**
   * Inserts a fork above `record`, with the bytes that it shares with the new subject. Returns the
   * new subject's entry.
   */
  #split(record: number, shared: number, bytes: Uint8Array, at: number, end: number): number {
    const records = this.#records;
    const fork = records.split(record, shared);
    const leaf = records.makeLeaf(bytes, Math.min(end, at + shared + 1), end);
    if (at + shared === end) {
      records.setTerminal(fork, leaf);
    } else {
      records.addChild(fork, bytes[at + shared] ?? 0, leaf);
    }
    this.#relink(fork);
    return leaf;
  }

  /** Returns false if the subject is not present. */
  #takeOut(bytes: Uint8Array, start: number, length: number): boolean {
    const entry = this.findAt(bytes, start, length);
    if (entry === 0) {
      return false;
    }
    this.#knownEntry = 0;
    const records = this.#records;
    const end = start + length;
    let record = this.#root;
    let at = start;
    this.#setLink(0, 0);
    while (record !== entry) {
      at += records.length(record);
      if (at === end) {
        records.setTerminal(record, 0);
        break;
      }
      const linkOffset = records.childOffset(record, bytes[at] ?? 0);
      const child = records.arena.wordsOf(record)[linkOffset] ?? 0;
      if (child === entry) {
        record = records.dropChild(record, bytes[at] ?? 0);
        this.#relink(record);
        break;
      }
      this.#setLink(record, linkOffset);
      record = child;
      at++;
    }
    if (record === entry) {
      this.#root = 0;
    } else {
      this.#relink(records.joined(record));
    }
    records.free(entry);
    return true;
  }

  #isSparse(): boolean {
    const { memoryBytes, usedWords } = this.#records.arena;
    return memoryBytes > smallArenaBytes && usedWords * 4 * sparseShare < memoryBytes;
  }
}

/** Compares `count` bytes with those that begin at a word of a page. Words are little-endian. */
function areSame(
  words: Uint32Array,
  firstWord: number,
  bytes: Uint8Array,
  start: number,
  count: number,
): boolean {
  const first = firstWord | 0;
  const at = start | 0;
  const length = count | 0;
  let word = 0;
  for (let index = 0; index < length; index++) {
    word = (index & 3) === 0 ? (words[(first + (index >> 2)) | 0] ?? 0) | 0 : word >> 8;
    if ((word & 0xff) !== bytes[(at + index) | 0]) {
      return false;
    }
  }
  return true;
}
