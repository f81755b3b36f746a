// Collects the messages of a range that are removed together, and groups them by subject. The index
// then updates each subject once, and a filter is compared with each subject once.

import type { TextBytes } from "../../../base/text-bytes.ts";
import type { HeadVisitor } from "../../../storage/segment/head-page.ts";
import { type CostKind, messageCost } from "../message-cost.ts";
import type { SubjectFilter } from "../subject-filter.ts";

/** The most messages that one batch examines. */
export const maxBatchMessages = 8192;
/** The most sequences that a batch spans, so that their offsets are small integers. */
export const maxBatchSpan: number = 1 << 30;
/** A batch is full once its subjects take this much. One more of any length still fits. */
const maxSubjectBytes = 192 * 1024;
const longestSubjectBytes = 0xffff;
const tableMask = 2 * maxBatchMessages - 1;
const recentMask = 4096 - 1;
/** A batch also ends after this many collisions, which subjects can be chosen to cause. */
const maxCollisions = 4 * maxBatchMessages;

/** The 32-bit words that describe a subject. Sequences are offsets from the start of the batch. */
const word = { start: 0, length: 1, position: 2, count: 3, first: 4, last: 5 } as const;
const subjectWords = 6;
/** The count of a subject that does not match. */
const unwanted = -1;

/** A subject's messages in the batch. It has no others from `first` to `last`. */
export class SubjectRun {
  subjectStart = 0;
  subjectLength = 0;
  count = 0;
  first = 0;
  last = 0;
}

let shared: RemovalBatch | null = null;

export class RemovalBatch implements HeadVisitor {
  /** The number of messages to remove. */
  size = 0;
  /** The number of those that have a TTL. */
  expiring = 0;
  /** Their total cost, and the total length of their subjects, headers and bodies. */
  totalCost = 0;
  contentBytes = 0;
  /** The subjects, one after the other. */
  readonly bytes: Uint8Array = new Uint8Array(maxSubjectBytes + longestSubjectBytes);
  /** An open hash table with the offsets in `#subjects` plus one. */
  readonly #table: Int32Array = new Int32Array(tableMask + 1);
  readonly #subjects: Int32Array = new Int32Array(maxBatchMessages * subjectWords);
  readonly #offsets: Int32Array = new Int32Array(maxBatchMessages);
  readonly #costs: Int32Array = new Int32Array(maxBatchMessages);
  readonly #contents: Int32Array = new Int32Array(maxBatchMessages);
  /** The offset of each message's subject in `#subjects`. */
  readonly #owners: Int32Array = new Int32Array(maxBatchMessages);
  /** Pairs of a subject's start in `#sharedBytes` and the offset of its words. */
  readonly #recent: Int32Array = new Int32Array(2 * (recentMask + 1));
  #sharedBytes: Uint8Array | null = null;
  readonly #run: SubjectRun = new SubjectRun();
  #matcher: SubjectFilter | null = null;
  #cost: CostKind = "file";
  #from = 0;
  /** The offset of the next message's sequence. */
  #offset = 0;
  /** The number of further messages that the batch can examine. */
  #room = 0;
  #collisions = 0;
  #subjectsEnd = 0;
  #bytesEnd = 0;

  /** All stores share one batch, which is valid until the next call. Null matches all subjects. */
  static begin(from: number, matcher: SubjectFilter | null, cost: CostKind): RemovalBatch {
    shared ??= new RemovalBatch();
    shared.#reset(from, matcher, cost);
    return shared;
  }

  get isFull(): boolean {
    return this.#room <= 0;
  }

  /** The sequence of the next message to add. It advances with each, and is set after a gap. */
  get next(): number {
    return this.#from + this.#offset;
  }

  set next(sequence: number) {
    this.#offset = (sequence - this.#from) | 0;
  }

  /** Must be called for every message of the range, in order. See `HeadVisitor`. */
  add(
    bytes: Uint8Array,
    subjectStart: number,
    subjectLength: number,
    headerLength: number,
    contentBytes: number,
    expires: boolean,
    isShared: boolean,
  ): boolean {
    const at = isShared
      ? this.#sharedSubjectAt(bytes, subjectStart | 0, subjectLength | 0)
      : this.#subjectAt(bytes, subjectStart | 0, subjectLength | 0);
    if (this.#subjects[(at + word.count) | 0] !== unwanted) {
      this.#addMatch(at | 0, headerLength | 0, contentBytes | 0, expires);
    }
    this.#offset++;
    return --this.#room > 0;
  }

  /** Returns the sequence of a message to remove. They are in ascending order. */
  sequenceAt(position: number): number {
    return this.#from + (this.#offsets[position] ?? 0);
  }

  costAt(position: number): number {
    return this.#costs[position] ?? 0;
  }

  contentBytesAt(position: number): number {
    return this.#contents[position] ?? 0;
  }

  /** Numbers the batch's subjects from 0. */
  subjectNumberAt(position: number): number {
    return ((this.#owners[position] ?? 0) / subjectWords) | 0;
  }

  get subjectCount(): number {
    return this.#subjectsEnd / subjectWords;
  }

  pointAtSubject(position: number, into: TextBytes): TextBytes {
    const at = this.#owners[position] ?? 0;
    const subjects = this.#subjects;
    return into.point(this.bytes, subjects[at + word.start] ?? 0, subjects[at + word.length] ?? 0);
  }

  /** Visits the subjects that have messages to remove. The run is valid during the call. */
  eachRun(visit: (run: SubjectRun) => void): void {
    const [subjects, run] = [this.#subjects, this.#run];
    for (let at = 0; at < this.#subjectsEnd; at += subjectWords) {
      run.count = subjects[at + word.count] ?? 0;
      if (run.count > 0) {
        run.subjectStart = subjects[at + word.start] ?? 0;
        run.subjectLength = subjects[at + word.length] ?? 0;
        run.first = this.#from + (subjects[at + word.first] ?? 0);
        run.last = this.#from + (subjects[at + word.last] ?? 0);
        visit(run);
      }
    }
  }

  #reset(from: number, matcher: SubjectFilter | null, cost: CostKind): void {
    for (let at = 0; at < this.#subjectsEnd; at += subjectWords) {
      this.#table[this.#subjects[at + word.position] ?? 0] = 0;
    }
    this.#matcher = matcher;
    this.#sharedBytes = null;
    this.#from = from;
    this.#cost = cost;
    this.#offset = 0;
    this.#room = maxBatchMessages;
    this.#collisions = 0;
    this.#subjectsEnd = 0;
    this.#bytesEnd = 0;
    this.size = 0;
    this.expiring = 0;
    this.totalCost = 0;
    this.contentBytes = 0;
  }

  #addMatch(at: number, headerLength: number, contentBytes: number, expires: boolean): void {
    const subjects = this.#subjects;
    const count = (subjects[(at + word.count) | 0] ?? 0) | 0;
    const offset = this.#offset | 0;
    const position = this.size++ | 0;
    const cost = messageCost(this.#cost, 0, headerLength, (contentBytes - headerLength) | 0) | 0;
    if (count === 0) {
      subjects[(at + word.first) | 0] = offset;
    }
    subjects[(at + word.last) | 0] = offset;
    subjects[(at + word.count) | 0] = count + 1;
    this.#offsets[position] = offset;
    this.#owners[position] = at;
    this.#costs[position] = cost;
    this.#contents[position] = contentBytes;
    this.totalCost += cost;
    this.contentBytes += contentBytes;
    if (expires) {
      this.expiring++;
    }
  }

  /** Like `#subjectAt`, but hashes each shared subject once. */
  #sharedSubjectAt(bytes: Uint8Array, start: number, length: number): number {
    if (bytes !== this.#sharedBytes) {
      this.#sharedBytes = bytes;
      this.#recent.fill(-1);
    }
    const recent = this.#recent;
    const slot = 2 * ((start >> 2) & recentMask);
    if (recent[slot] !== start) {
      recent[slot] = start;
      recent[slot + 1] = this.#subjectAt(bytes, start, length);
    }
    return (recent[slot + 1] ?? 0) | 0;
  }

  /** Returns the offset of the subject's words, and adds the subject if it is new. */
  #subjectAt(bytes: Uint8Array, start: number, length: number): number {
    const table = this.#table;
    const subjects = this.#subjects;
    const own = this.bytes;
    let hash = length;
    for (let index = 0; index < length; index++) {
      hash = Math.imul(hash ^ (bytes[(start + index) | 0] ?? 0), 0x0100_0193);
    }
    let position = (hash ^ (hash >> 15)) & tableMask;
    for (let found = (table[position] ?? 0) | 0; found !== 0; found = (table[position] ?? 0) | 0) {
      const at = (found - 1) | 0;
      const known = (subjects[at + word.start] ?? 0) | 0;
      let left = subjects[at + word.length] === length ? length : -1;
      while (left > 0 && own[(known + left - 1) | 0] === bytes[(start + left - 1) | 0]) {
        left--;
      }
      if (left === 0) {
        return at;
      }
      position = (position + 1) & tableMask;
      if (++this.#collisions > maxCollisions) {
        this.#room = 0;
      }
    }
    return this.#addSubject(bytes, start, length, position);
  }

  #addSubject(bytes: Uint8Array, start: number, length: number, position: number): number {
    const subjects = this.#subjects;
    const own = this.bytes;
    const at = this.#subjectsEnd | 0;
    const copyStart = this.#bytesEnd | 0;
    for (let index = 0; index < length; index++) {
      own[(copyStart + index) | 0] = bytes[(start + index) | 0] ?? 0;
    }
    subjects[at + word.start] = copyStart;
    subjects[at + word.length] = length;
    subjects[at + word.position] = position;
    subjects[at + word.count] =
      this.#matcher?.matchesAt(bytes, start, length) === false ? unwanted : 0;
    this.#table[position] = at + 1;
    this.#subjectsEnd += subjectWords;
    this.#bytesEnd += length;
    if (this.#bytesEnd > maxSubjectBytes) {
      this.#room = 0;
    }
    return at;
  }
}
