// Traverses a subject tree in byte order without modifying it, either completely or only along the
// branches that may match a set of patterns.

import { textAt, utf8Bytes } from "../base/text.ts";
import { offsetInPage, type WordArena } from "../base/word-arena.ts";
import { anyByte, deadState, type PatternSteps } from "./pattern-steps.ts";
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

/**
 * Called for each subject; returning false ends the walk. The subject's string is only built if
 * `subject.text` is read.
 */
export type SubjectVisit = (handle: number, subject: SubjectBytes) => boolean | undefined;

const byteValues = 256;

/** The subject at the walk's current position. Valid only during the visit. */
export class SubjectBytes {
  bytes: Uint8Array = new Uint8Array(64);
  length = 0;
  /** Only subjects that sort after this one are visited. Null once the walk has passed it. */
  #after: Uint8Array | null;

  constructor(after: string) {
    this.#after = after === "" ? null : utf8Bytes(after);
  }

  /**
   * True if every subject with the current prefix sorts before `#after`, so that the branch can be
   * skipped.
   */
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
  #compareWith(text: Uint8Array): number {
    const shared = Math.min(this.length, text.length);
    for (let at = 0; at < shared; at++) {
      const difference = (this.bytes[at] ?? 0) - (text[at] ?? 0);
      if (difference !== 0) {
        return difference;
      }
    }
    return 0;
  }

  get text(): string {
    return textAt(this.bytes, 0, this.length);
  }

  add(page: Uint8Array, start: number, count: number): void {
    this.#reserve(this.length + count);
    const { bytes, length } = this;
    for (let index = 0; index < count; index++) {
      bytes[length + index] = page[start + index] ?? 0;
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

/** Where a walk has stopped. The next one continues there, even if the tree has changed. */
export class WalkPosition {
  /** All subjects up to this text have been passed. It need not be a subject itself. */
  after: string;
  /** The walk stops when it has visited this many more nodes, matching or not. */
  nodesLeft: number = Number.POSITIVE_INFINITY;
  /** The walk has reached the end of the tree. */
  isComplete = false;

  constructor(after = "") {
    this.after = after;
  }

  allow(nodes: number): this {
    this.nodesLeft = nodes;
    return this;
  }
}

/**
 * Visits the subjects after the position that match one of the patterns, or all of them if that is
 * null, and advances it.
 */
export function walkSubjects(
  arena: WordArena,
  root: number,
  patterns: PatternSteps | null,
  visit: SubjectVisit,
  position: WalkPosition,
): void {
  if (root === 0 || patterns?.starts.length === 0) {
    position.isComplete = true;
  } else {
    new Walk(arena, patterns, visit, position).run(root);
  }
}

/** A fork whose children are being visited. */
interface Level {
  fork: number;
  /** The live matcher states are at [from, to). */
  from: number;
  to: number;
  /** The length of the subject at the fork. */
  length: number;
  /** The children at [position, end) remain. */
  position: number;
  end: number;
  /** Only stored, so that the compiler keeps the reads of `#prefetch`. */
  prefetched: number;
}

/**
 * A depth-first walk with its own stack, because the depth of the tree grows with the length of the
 * subjects.
 */
class Walk {
  readonly #arena: WordArena;
  /** Null if every subject matches. */
  readonly #steps: PatternSteps | null;
  readonly #visit: SubjectVisit;
  readonly #subject: SubjectBytes;
  readonly #position: WalkPosition;
  /** A stack of the live matcher states for each level of the current path. */
  readonly #states: number[];
  /**
   * The forks on the current path that have further children, up to `#depth`. The objects beyond
   * that are reused.
   */
  readonly #levels: Level[] = [];
  #depth = 0;

  constructor(
    arena: WordArena,
    steps: PatternSteps | null,
    visit: SubjectVisit,
    position: WalkPosition,
  ) {
    this.#arena = arena;
    this.#position = position;
    this.#subject = new SubjectBytes(position.after);
    this.#visit = visit;
    this.#steps = steps;
    // Without patterns, one state that never ends stands for all subjects.
    this.#states = steps?.starts.slice() ?? [0];
  }

  run(root: number): void {
    let continues = this.#enter(root, 0, this.#states.length);
    while (continues && this.#depth > 0) {
      continues = this.#resume(this.#levels[this.#depth - 1] as Level);
    }
    this.#position.isComplete = continues;
    if (!continues) {
      this.#position.after = this.#subject.text;
    }
  }

  /**
   * Counts the node that was just entered, unless an earlier walk has passed it. Returns false if
   * the walk must stop after it.
   */
  #mayContinue(): boolean {
    return !this.#subject.isBehind || --this.#position.nodesLeft > 0;
  }

  /**
   * Returns false if the visitor ended the walk. The live states are at [from, to); deeper levels
   * are stored after them.
   */
  #enter(record: number, from: number, to: number): boolean {
    const words = this.#arena.wordsOf(record);
    const page = this.#arena.bytesOf(record);
    const at = offsetInPage(record);
    const head = words[at] ?? 0;
    const isLeaf = kindOf(head) === leafKind;
    const start = (at + (isLeaf ? leafWords : forkWords)) * 4;
    const length = lengthOf(head);
    let first = from;
    let end = to;
    // Most nodes of a dense tree have no bytes of their own.
    if (length > 0) {
      first = to;
      end = this.#follow(page, start, length, from, to);
      if (end === first) {
        return true;
      }
      this.#subject.add(page, start, length);
    }
    if (this.#subject.isBefore) {
      return true;
    }
    if (!isLeaf) {
      this.#push(record, first, end);
    }
    return this.#offer(isLeaf ? record : (words[at + terminalWord] ?? 0), first, end);
  }

  #offer(leaf: number, from: number, to: number): boolean {
    if (leaf === 0 || !this.#subject.isBehind) {
      return true;
    }
    for (let index = from; index < to; index++) {
      if (this.#steps === null || this.#steps.accepts(this.#states[index] ?? 0)) {
        return this.#visit(leaf, this.#subject) !== false;
      }
    }
    return true;
  }

  #push(fork: number, from: number, to: number): void {
    const words = this.#arena.wordsOf(fork);
    const at = offsetInPage(fork);
    const level = this.#levels[this.#depth] ?? {
      fork,
      from,
      to,
      length: 0,
      position: 0,
      end: 0,
      prefetched: 0,
    };
    this.#levels[this.#depth++] = level;
    level.fork = fork;
    level.from = from;
    level.to = to;
    level.length = this.#subject.length;
    const wanted =
      to - from === 1 ? (this.#steps?.wanted(this.#states[from] ?? 0) ?? anyByte) : anyByte;
    if (wanted === anyByte) {
      level.position = 0;
      level.end = kindOf(words[at] ?? 0) === denseKind ? byteValues : countOf(words, at);
      level.prefetched = this.#prefetch(words, childrenAt(words, at), level.end);
    } else {
      const offset = wanted < 0 ? -1 : childOffset(words, at, wanted);
      level.position = offset - childrenAt(words, at);
      level.end = offset < 0 ? level.position : level.position + 1;
    }
  }

  /**
   * Reads the first word of each child. In a large tree each is a cache miss, and the CPU overlaps
   * those of one short loop.
   */
  #prefetch(words: Uint32Array, children: number, count: number): number {
    const arena = this.#arena;
    let heads = 0;
    for (let at = children; at < children + count; at++) {
      const child = words[at] ?? 0;
      heads |= arena.wordsOf(child)[offsetInPage(child)] ?? 0;
    }
    return heads;
  }

  /**
   * Enters the fork's remaining children, until one of them is a fork too. Returns false if the
   * walk has stopped.
   */
  #resume(level: Level): boolean {
    const { fork, from, to, length } = level;
    const words = this.#arena.wordsOf(fork);
    const page = this.#arena.bytesOf(fork);
    const at = offsetInPage(fork);
    const isDense = kindOf(words[at] ?? 0) === denseKind;
    const children = childrenAt(words, at);
    const keys = keysAt(words, at);
    const depth = this.#depth;
    for (let { position } = level; position < level.end; position++) {
      const child = words[children + position] ?? 0;
      const byte = isDense ? position : (page[keys + position] ?? 0);
      const end = child === 0 ? to : this.#followByte(byte, from, to);
      if (end !== to) {
        this.#subject.length = length;
        this.#subject.addByte(byte);
        if (position === level.end - 1) {
          // The last child takes over the level, so a literal prefix needs only one.
          this.#depth--;
          return this.#enter(child, to, end) && this.#mayContinue();
        }
        const continues = this.#enter(child, to, end) && this.#mayContinue();
        if (!continues || this.#depth > depth) {
          level.position = position + 1;
          return continues;
        }
      }
    }
    this.#depth--;
    return true;
  }

  /**
   * Advances the states at [from, to) over the given bytes, stores the survivors at `to`, and
   * returns their end index.
   */
  #follow(page: Uint8Array, start: number, length: number, from: number, to: number): number {
    if (this.#steps === null) {
      return to + 1;
    }
    let kept = to;
    for (let index = from; index < to; index++) {
      let state = this.#states[index] ?? deadState;
      const examined = this.#steps.isInTail(state) ? 0 : length;
      for (let offset = 0; offset < examined && state !== deadState; offset++) {
        state = this.#steps.step(state, page[start + offset] ?? 0);
      }
      if (state !== deadState) {
        this.#states[kept] = state;
        kept++;
      }
    }
    return kept;
  }

  #followByte(byte: number, from: number, to: number): number {
    if (this.#steps === null) {
      return to + 1;
    }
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
}
