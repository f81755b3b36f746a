// Lists a stream's proposed messages in order of sequence, and links those of each subject.
// Messages and subjects are numbers that index columns, so neither needs an object or a string. The
// owner decides which messages are removed.

import { TextBytes } from "../../../base/text-bytes.ts";
import { SubjectTree } from "../../../subjects/subject-tree.ts";

/** Stands for no row and no subject. */
export const none: number = -1;
const maxSmallRows = 64;
const maxSmallNameBytes = 1024;

export class ProposedRows {
  // Columns by row.
  readonly sequences: number[] = [];
  readonly costs: number[] = [];
  readonly #names: number[] = [];
  readonly #nameLengths: number[] = [];
  // Columns for the rows that are linked so far: their subject, and their neighbours on it.
  readonly #subjects: number[] = [];
  readonly #next: number[] = [];
  readonly #previous: number[] = [];
  // Columns by subject. The first and last row may be removed ones.
  readonly #firstRows: number[] = [];
  readonly #lastRows: number[] = [];
  readonly #counts: number[] = [];
  /** Contains each subject's number, plus one, in place of a message count. */
  readonly #tree: SubjectTree = new SubjectTree();
  #nameBytes: Uint8Array = new Uint8Array(64);
  #nameEnd = 0;
  readonly #name: TextBytes = new TextBytes();
  readonly #isRemoved: (sequence: number) => boolean;
  readonly #onSubject: (subject: TextBytes) => void;

  /** `onSubject` is called once for each subject, in the order of their numbers. */
  constructor(isRemoved: (sequence: number) => boolean, onSubject: (subject: TextBytes) => void) {
    this.#isRemoved = isRemoved;
    this.#onSubject = onSubject;
  }

  clear(): void {
    this.sequences.length = 0;
    this.costs.length = 0;
    this.#names.length = 0;
    this.#nameLengths.length = 0;
    this.#nameEnd = 0;
    if (this.#counts.length > 0) {
      this.#subjects.length = 0;
      this.#next.length = 0;
      this.#previous.length = 0;
      this.#firstRows.length = 0;
      this.#lastRows.length = 0;
      this.#counts.length = 0;
      this.#tree.clear();
    }
  }

  /** Whether the object uses so little memory that an idle stream may keep it. */
  get isSmall(): boolean {
    return (
      this.sequences.length + this.#counts.length <= maxSmallRows &&
      this.#nameEnd <= maxSmallNameBytes
    );
  }

  add(sequence: number, cost: number, subject: TextBytes): void {
    const row = this.sequences.length;
    const { length } = subject;
    let name = this.#names[row - 1] ?? 0;
    if (row === 0 || !subject.equalsAt(this.#nameBytes, name, this.#nameLengths[row - 1] ?? 0)) {
      name = this.#nameEnd;
      this.#nameEnd += length;
      if (this.#nameEnd > this.#nameBytes.length) {
        const longer = new Uint8Array(4 * this.#nameEnd);
        longer.set(this.#nameBytes);
        this.#nameBytes = longer;
      }
      subject.writeTo(this.#nameBytes, name);
    }
    this.sequences.push(sequence);
    this.costs.push(cost);
    this.#names.push(name);
    this.#nameLengths.push(length);
  }

  /** Must be called once for a row that is removed. */
  removed(row: number): void {
    if (row < this.#subjects.length) {
      const subject = this.#subjects[row] ?? 0;
      this.#counts[subject] = (this.#counts[subject] ?? 0) - 1;
    }
  }

  /** The subject of a row, valid until the next call of any method. */
  nameOf(row: number): TextBytes {
    return this.#name.point(this.#nameBytes, this.#names[row] ?? 0, this.#nameLengths[row] ?? 0);
  }

  /** The first row whose sequence is at least `sequence`. */
  rowFrom(sequence: number): number {
    const { sequences } = this;
    // Proposed sequences are usually consecutive.
    const guess = sequence - (sequences[0] ?? 0);
    if (guess >= 0 && guess < sequences.length && sequences[guess] === sequence) {
      return guess;
    }
    let low = 0;
    for (let high = sequences.length; low < high;) {
      const middle = (low + high) >>> 1;
      if ((sequences[middle] ?? 0) < sequence) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low;
  }

  /** Returns the number of a subject, which need not have any rows. */
  subjectOf(name: TextBytes): number {
    this.link();
    return this.#numberOf(name);
  }

  /**
   * Links the rows that were added since the last call. Streams that never ask about subjects save
   * this work.
   */
  link(): void {
    for (let row = this.#subjects.length; row < this.sequences.length; row++) {
      const isSame = row > 0 && this.#names[row] === this.#names[row - 1];
      const subject = isSame ? (this.#subjects[row - 1] ?? 0) : this.#numberOf(this.nameOf(row));
      const last = this.#lastRows[subject] ?? none;
      this.#subjects.push(subject);
      this.#next.push(none);
      this.#previous.push(last);
      if (last !== none) {
        this.#next[last] = row;
      }
      this.#lastRows[subject] = row;
      if (!this.#isRowRemoved(row)) {
        const count = this.#counts[subject] ?? 0;
        this.#firstRows[subject] = count === 0 ? row : (this.#firstRows[subject] ?? row);
        this.#counts[subject] = count + 1;
      }
    }
  }

  /** The number of the subject's remaining rows. */
  countOf(subject: number): number {
    return this.#counts[subject] ?? 0;
  }

  /** The subject's first remaining row, or `none`. */
  firstRowOf(subject: number): number {
    if (this.countOf(subject) === 0) {
      return none;
    }
    const first = this.#firstRows[subject] ?? none;
    const row = this.#isRowRemoved(first) ? this.nextRow(first) : first;
    this.#firstRows[subject] = row;
    return row;
  }

  /** The next remaining row with the subject of this linked row, or `none`. */
  nextRow(row: number): number {
    let next = this.#next[row] ?? none;
    while (next !== none && this.#isRowRemoved(next)) {
      next = this.#next[next] ?? none;
    }
    return next;
  }

  /** The sequence of the subject's last remaining row, or 0. */
  lastSequenceOf(subject: number): number {
    if (this.countOf(subject) === 0) {
      return 0;
    }
    let row = this.#lastRows[subject] ?? none;
    while (this.#isRowRemoved(row)) {
      row = this.#previous[row] ?? none;
    }
    this.#lastRows[subject] = row;
    return this.sequences[row] ?? 0;
  }

  #isRowRemoved(row: number): boolean {
    return row !== none && this.#isRemoved(this.sequences[row] ?? 0);
  }

  #numberOf(name: TextBytes): number {
    const tree = this.#tree;
    const found = tree.findBytes(name);
    if (found !== 0) {
      return tree.messages(found) - 1;
    }
    this.#onSubject(name);
    this.#firstRows.push(none);
    this.#lastRows.push(none);
    tree.set(tree.insertBytes(name), this.#counts.push(0), 0, 0);
    return this.#counts.length - 1;
  }
}
