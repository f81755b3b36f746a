// Traverses a subject tree in byte order without modifying it, either completely or only along the branches that may match a set
// of patterns.

import { byteTextAt } from "../base/byte-text.ts";
import { WordArena } from "../base/word-arena.ts";
import { anyByte, deadState, PatternSteps } from "./pattern-steps.ts";
import {
  childOffset,
  childrenAt,
  countOf,
  denseKind,
  forkWords,
  keysAt,
  kindOf,
  leafKind,
  leafWords,
  lengthOf,
  terminalWord,
} from "./subject-node.ts";

/** Called for each subject; returning false ends the walk. The subject's string is only built if `subject.text` is read. */
export type SubjectVisit = (handle: number, subject: SubjectBytes) => boolean | undefined;

const byteValues = 256;

/** The subject at the walk's current position. Valid only during the visit. */
export class SubjectBytes {
  bytes: Uint8Array = new Uint8Array(64);
  length = 0;
  /** Only subjects that sort after this one are visited. Null once the walk has passed it. */
  #after: string | null;

  constructor(after: string) {
    this.#after = after === "" ? null : after;
  }

  /** True if every subject with the current prefix sorts before `#after`, so that the branch can be skipped. */
  get isBefore(): boolean {
    return this.#after !== null && this.#compareWith(this.#after) < 0;
  }

  /** True if the current subject sorts after `#after`, in which case all later subjects do too. */
  get isBehind(): boolean {
    const after = this.#after;
    if (after === null) {
      return true;
    }
    // If one is a prefix of the other, the shorter sorts first.
    const order = this.#compareWith(after) || this.length - after.length;
    this.#after = order > 0 ? null : after;
    return order > 0;
  }

  /** Compares only up to the length of the shorter of the two. */
  #compareWith(text: string): number {
    const shared = Math.min(this.length, text.length);
    for (let at = 0; at < shared; at++) {
      const difference = (this.bytes[at] ?? 0) - text.charCodeAt(at);
      if (difference !== 0) {
        return difference;
      }
    }
    return 0;
  }

  /** The subject as byte text. */
  get text(): string {
    return byteTextAt(this.bytes, 0, this.length);
  }

  add(page: Uint8Array, start: number, count: number): void {
    this.#reserve(this.length + count);
    for (let index = 0; index < count; index++) {
      this.bytes[this.length + index] = page[start + index] ?? 0;
    }
    this.length += count;
  }

  addByte(byte: number): void {
    this.#reserve(this.length + 1);
    this.bytes[this.length] = byte;
    this.length++;
  }

  #reserve(length: number): void {
    if (length > this.bytes.length) {
      const longer = new Uint8Array(length * 2);
      longer.set(this.bytes.subarray(0, this.length));
      this.bytes = longer;
    }
  }
}

/** Visits the subjects that sort after the byte text `after`, or all subjects if it is "". */
export function walkAll(arena: WordArena, root: number, visit: SubjectVisit, after: string): void {
  if (root !== 0) {
    visitAll(arena, root, new SubjectBytes(after), visit);
  }
}

export function walkMatching(
  arena: WordArena,
  root: number,
  patterns: readonly string[],
  visit: SubjectVisit,
  after: string,
): void {
  if (root !== 0 && patterns.length > 0) {
    new MatchingWalk(arena, patterns, visit, after).run(root);
  }
}

/** False when the visitor ended the walk. */
function visitAll(
  arena: WordArena,
  record: number,
  subject: SubjectBytes,
  visit: SubjectVisit,
): boolean {
  const words = arena.wordsOf(record);
  const page = arena.bytesOf(record);
  const at = WordArena.offset(record);
  const head = words[at] ?? 0;
  const before = subject.length;
  if (kindOf(head) === leafKind) {
    subject.add(page, (at + leafWords) * 4, lengthOf(head));
    const goesOn = !subject.isBehind || visit(record, subject) !== false;
    subject.length = before;
    return goesOn;
  }
  subject.add(page, (at + forkWords) * 4, lengthOf(head));
  if (subject.isBefore) {
    subject.length = before;
    return true;
  }
  const terminal = words[at + terminalWord] ?? 0;
  if (terminal !== 0 && subject.isBehind && visit(terminal, subject) === false) {
    return false;
  }
  const isDense = kindOf(head) === denseKind;
  const children = childrenAt(words, at);
  const keys = keysAt(words, at);
  const positions = isDense ? byteValues : countOf(words, at);
  const length = subject.length;
  for (let position = 0; position < positions; position++) {
    const child = words[children + position] ?? 0;
    if (child !== 0) {
      subject.addByte(isDense ? position : (page[keys + position] ?? 0));
      if (!visitAll(arena, child, subject, visit)) {
        return false;
      }
      subject.length = length;
    }
  }
  subject.length = before;
  return true;
}

class MatchingWalk {
  readonly #arena: WordArena;
  readonly #steps: PatternSteps;
  readonly #visit: SubjectVisit;
  readonly #subject: SubjectBytes;
  /** A stack of the live matcher states for each level of the current path. */
  #states: Int32Array;

  constructor(arena: WordArena, patterns: readonly string[], visit: SubjectVisit, after: string) {
    this.#arena = arena;
    this.#subject = new SubjectBytes(after);
    this.#visit = visit;
    this.#steps = new PatternSteps(patterns);
    this.#states = new Int32Array(Math.max(16, 4 * patterns.length));
  }

  run(root: number): void {
    this.#states.set(this.#steps.starts);
    this.#enter(root, 0, this.#steps.starts.length);
  }

  /** Returns false if the visitor ended the walk. The live states are at [from, to); deeper levels are stored after them. */
  #enter(record: number, from: number, to: number): boolean {
    const words = this.#arena.wordsOf(record);
    const page = this.#arena.bytesOf(record);
    const at = WordArena.offset(record);
    const head = words[at] ?? 0;
    const isLeaf = kindOf(head) === leafKind;
    const start = (at + (isLeaf ? leafWords : forkWords)) * 4;
    const before = this.#subject.length;
    const end = this.#follow(page, start, lengthOf(head), from, to);
    if (end === to) {
      return true;
    }
    this.#subject.add(page, start, lengthOf(head));
    const goesOn =
      this.#subject.isBefore ||
      (isLeaf
        ? this.#offer(record, to, end)
        : this.#offer(words[at + terminalWord] ?? 0, to, end) && this.#descend(record, to, end));
    this.#subject.length = before;
    return goesOn;
  }

  #offer(leaf: number, from: number, to: number): boolean {
    if (leaf === 0 || !this.#subject.isBehind) {
      return true;
    }
    for (let index = from; index < to; index++) {
      if (this.#steps.accepts(this.#states[index] ?? 0)) {
        return this.#visit(leaf, this.#subject) !== false;
      }
    }
    return true;
  }

  #descend(fork: number, from: number, to: number): boolean {
    const words = this.#arena.wordsOf(fork);
    const page = this.#arena.bytesOf(fork);
    const at = WordArena.offset(fork);
    if (to - from === 1) {
      const wanted = this.#steps.wanted(this.#states[from] ?? 0);
      if (wanted !== anyByte) {
        const position = wanted < 0 ? -1 : childOffset(words, at, wanted);
        return position < 0 || this.#enterChild(words[position] ?? 0, wanted, from, to);
      }
    }
    const isDense = kindOf(words[at] ?? 0) === denseKind;
    const children = childrenAt(words, at);
    const keys = keysAt(words, at);
    const positions = isDense ? byteValues : countOf(words, at);
    for (let position = 0; position < positions; position++) {
      const child = words[children + position] ?? 0;
      const byte = isDense ? position : (page[keys + position] ?? 0);
      if (child !== 0 && !this.#enterChild(child, byte, from, to)) {
        return false;
      }
    }
    return true;
  }

  #enterChild(child: number, byte: number, from: number, to: number): boolean {
    const end = this.#followByte(byte, from, to);
    if (end === to) {
      return true;
    }
    this.#subject.addByte(byte);
    const goesOn = this.#enter(child, to, end);
    this.#subject.length--;
    return goesOn;
  }

  /** Advances the states at [from, to) over the given bytes, stores the survivors at `to`, and returns their end index. */
  #follow(page: Uint8Array, start: number, length: number, from: number, to: number): number {
    const end = this.#reserve(to, to - from);
    let kept = to;
    for (let index = from; index < to; index++) {
      let state = this.#states[index] ?? deadState;
      for (let offset = 0; offset < length && state !== deadState; offset++) {
        state = this.#steps.step(state, page[start + offset] ?? 0);
      }
      if (state !== deadState && kept < end) {
        this.#states[kept] = state;
        kept++;
      }
    }
    return kept;
  }

  #followByte(byte: number, from: number, to: number): number {
    this.#reserve(to, to - from);
    let kept = to;
    for (let index = from; index < to; index++) {
      const state = this.#steps.step(this.#states[index] ?? 0, byte);
      if (state !== deadState) {
        this.#states[kept] = state;
        kept++;
      }
    }
    return kept;
  }

  #reserve(start: number, count: number): number {
    if (start + count > this.#states.length) {
      const longer = new Int32Array((start + count) * 2);
      longer.set(this.#states);
      this.#states = longer;
    }
    return start + count;
  }
}
