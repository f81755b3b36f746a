// Finds the lowest sequence that a subject tree has for a set of patterns. Unlike a walk
// (subject-walk.ts), it needs neither the subjects nor their order, and it does not match a leaf
// whose sequences cannot lower the result.

import { offsetInPage, pageOf, type WordArena } from "../base/word-arena.ts";
import { anyByte, deadState, type PatternSteps } from "./pattern-steps.ts";
import {
  childOffset,
  childrenAt,
  countOf,
  denseKind,
  firstOf,
  fixedWordsOf,
  keysAt,
  kindOf,
  lastOf,
  leafKind,
  lengthOf,
  terminalWord,
} from "./subject-node.ts";

const byteValues = 256;

export class LowerBoundSearch {
  readonly #arena: WordArena;
  readonly #steps: PatternSteps;
  readonly #from: number;
  #lowest: number = Number.POSITIVE_INFINITY;
  #nodes = 0;
  /** The forks to expand, each followed by the matcher's state after the fork's own bytes. */
  readonly #forks: number[] = [];

  constructor(arena: WordArena, steps: PatternSteps, from: number) {
    this.#arena = arena;
    this.#steps = steps;
    this.#from = from;
  }

  /** See `SubjectTree.lowerBound`. */
  run(root: number, maxNodes: number): number {
    const forks = this.#forks;
    for (const state of this.#steps.starts) {
      this.#enter(root, state);
    }
    for (let at = 0; at < forks.length; at += 2) {
      if (this.#nodes > maxNodes || this.#lowest <= this.#from) {
        return this.#from;
      }
      this.#expand(forks[at] ?? 0, forks[at + 1] ?? deadState);
    }
    return Math.max(this.#lowest, this.#from);
  }

  #enter(record: number, stateBefore: number): void {
    if (record === 0) {
      return;
    }
    const words = this.#arena.wordsOf(record);
    const at = offsetInPage(record);
    const head = words[at] ?? 0;
    const isLeaf = kindOf(head) === leafKind;
    const start = (at + fixedWordsOf(head)) * 4;
    const end = start + lengthOf(head);
    const page = this.#arena.bytesOf(record);
    let state = stateBefore;
    for (let offset = start; offset < end && state !== deadState; offset++) {
      state = this.#steps.step(state, page[offset] ?? 0);
    }
    if (state === deadState) {
      return;
    }
    if (!isLeaf) {
      this.#forks.push(record, state);
    } else if (this.#steps.accepts(state) && lastOf(words, at) >= this.#from) {
      this.#lowest = Math.min(this.#lowest, firstOf(words, at));
    }
  }

  #expand(fork: number, state: number): void {
    const steps = this.#steps;
    const words = this.#arena.wordsOf(fork);
    const at = offsetInPage(fork);
    this.#enter(words[at + terminalWord] ?? 0, state);
    const wanted = steps.wanted(state);
    if (wanted !== anyByte) {
      const offset = wanted < 0 ? -1 : childOffset(words, at, wanted);
      this.#nodes++;
      this.#enter(offset < 0 ? 0 : (words[offset] ?? 0), steps.step(state, wanted));
    } else {
      this.#enterAll(fork, state);
    }
  }

  #enterAll(fork: number, state: number): void {
    const steps = this.#steps;
    const words = this.#arena.wordsOf(fork);
    const at = offsetInPage(fork);
    const isDense = kindOf(words[at] ?? 0) === denseKind;
    const count = countOf(words, at);
    const children = childrenAt(words, at) | 0;
    const keys = keysAt(words, at);
    this.#nodes += count;
    const page = pageOf(fork);
    for (let position = 0; position < (isDense ? byteValues : count); position++) {
      const child = (words[(children + position) | 0] ?? 0) | 0;
      if (child === 0) {
        continue;
      }
      const own = pageOf(child) === page ? words : this.#arena.wordsOf(child);
      const start = offsetInPage(child);
      if (kindOf(own[start] ?? 0) !== leafKind || firstOf(own, start) < this.#lowest) {
        const byte = isDense ? position : (this.#arena.bytesOf(fork)[keys + position] ?? 0);
        this.#enter(child, steps.step(state, byte));
      }
    }
  }
}
