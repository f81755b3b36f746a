// Matches subject patterns one byte at a time, so that a walk of a subject tree can skip branches
// where no pattern can match. A matcher state is a single number. Patterns with wildcards at the
// same positions share one byte trie and one state, so many patterns cost little more than one.

import { byteCharacter, utf8Bytes, utf8Length } from "../base/text.ts";
import { anyTail, anyToken, separator, tokensOf } from "./tokens.ts";

const dot = separator.charCodeAt(0);

/**
 * A node has three words: its first child, its next sibling, and its incoming byte combined with
 * the flag bits below.
 */
const nodeWords = 3;
const siblingWord = 1;
const bitsWord = 2;
const byteMask = 0xff;
/** The node has a `*` wildcard, which matches one or more bytes other than a dot. */
const tokenBit = 0x100;
/** The node has a `>` wildcard, which matches one or more bytes of any value. */
const tailBit = 0x200;
/** A pattern ends here. */
const endBit = 0x400;

const onlyRoot: readonly number[] = [0];

/** The state in which no subject with the bytes seen so far can match. */
export const deadState: number = -1;
export const anyByte: number = -1;
export const noByte: number = -2;

/**
 * A state is twice a node's index, plus one if the node's wildcard has consumed at least one byte.
 */
export class PatternSteps {
  /** The initial states, one per trie. */
  readonly starts: readonly number[];
  /** Node 0 is always a root, so 0 as a child or sibling means none. */
  readonly #nodes: Int32Array;
  #nodeCount = 0;

  constructor(patterns: readonly string[]) {
    const max = patterns.reduce((sum, pattern) => sum + utf8Length(pattern) + 1, 0);
    this.#nodes = new Int32Array(max * nodeWords);
    if (patterns.length === 1) {
      this.#write(patterns[0] ?? "", this.#newNode(0));
      this.starts = onlyRoot;
    } else {
      this.starts = this.#writeByShape(patterns);
    }
  }

  /** Returns the state after consuming one more byte. */
  step(state: number, byte: number): number {
    const nodes = this.#nodes;
    const at = Math.imul(state >> 1, nodeWords);
    const bits = nodes[(at + bitsWord) | 0] ?? 0;
    if ((bits & (tokenBit | tailBit)) !== 0) {
      if (byte !== dot || (bits & tailBit) !== 0) {
        return state | 1;
      }
      // A dot ends the `*` token, and the node's only possible child is that dot.
      const next = nodes[at] ?? 0;
      return (state & 1) === 1 && next !== 0 ? next << 1 : deadState;
    }
    for (let child = nodes[at] ?? 0; child !== 0;) {
      const offset = Math.imul(child, nodeWords);
      if (((nodes[(offset + bitsWord) | 0] ?? 0) & byteMask) === byte) {
        return child << 1;
      }
      child = nodes[(offset + siblingWord) | 0] ?? 0;
    }
    return deadState;
  }

  /** Whether a subject that ends here matches. */
  accepts(state: number): boolean {
    const bits = this.#nodes[(state >>> 1) * nodeWords + bitsWord] ?? 0;
    return (bits & endBit) !== 0 && ((bits & (tokenBit | tailBit)) === 0 || (state & 1) === 1);
  }

  /** Whether a `>` has matched, after which no byte changes the state. */
  isInTail(state: number): boolean {
    const bits = this.#nodes[(state >>> 1) * nodeWords + bitsWord] ?? 0;
    return (bits & tailBit) !== 0 && (state & 1) === 1;
  }

  /** The only byte that keeps the state alive, or `anyByte`, or `noByte`. */
  wanted(state: number): number {
    const nodes = this.#nodes;
    const at = (state >>> 1) * nodeWords;
    if (((nodes[at + bitsWord] ?? 0) & (tokenBit | tailBit)) !== 0) {
      return anyByte;
    }
    const child = (nodes[at] ?? 0) * nodeWords;
    if (child === 0) {
      return noByte;
    }
    return nodes[child + siblingWord] === 0 ? (nodes[child + bitsWord] ?? 0) & byteMask : anyByte;
  }

  /** Returns whether any pattern matches the subject in bytes[start, start + length). */
  matchesAt(bytes: Uint8Array, start: number, length: number): boolean {
    const end = (start + length) | 0;
    for (const begin of this.starts) {
      let state = begin | 0;
      for (let at = start | 0; at < end && state !== deadState; at = (at + 1) | 0) {
        state = this.step(state, bytes[at] ?? 0) | 0;
      }
      if (state !== deadState && this.accepts(state)) {
        return true;
      }
    }
    return false;
  }

  /** Returns the initial states. */
  #writeByShape(patterns: readonly string[]): readonly number[] {
    const roots = new Map<string, number>();
    for (const pattern of patterns) {
      const shape = shapeOf(tokensOf(pattern));
      const root = roots.get(shape) ?? this.#newNode(0);
      roots.set(shape, root);
      this.#write(pattern, root);
    }
    return [...roots.values()].map((root) => root * 2);
  }

  #write(text: string, root: number): void {
    const pattern = utf8Bytes(text);
    let node = root;
    for (let at = 0; at < pattern.length; at++) {
      const byte = pattern[at] ?? 0;
      const isLast = at === pattern.length - 1;
      const isWholeToken =
        (at === 0 || pattern[at - 1] === dot) && (isLast || pattern[at + 1] === dot);
      const wildcard = isWholeToken ? wildcardOf(byteCharacter(byte), isLast) : 0;
      if (wildcard === 0) {
        node = this.#childFor(node, byte);
      } else {
        this.#mark(node, wildcard);
      }
    }
    this.#mark(node, endBit);
  }

  #mark(node: number, bit: number): void {
    const at = node * nodeWords + bitsWord;
    this.#nodes[at] = (this.#nodes[at] ?? 0) | bit;
  }

  #childFor(node: number, byte: number): number {
    const nodes = this.#nodes;
    const first = nodes[node * nodeWords] ?? 0;
    for (let child = first; child !== 0; child = nodes[child * nodeWords + siblingWord] ?? 0) {
      if (((nodes[child * nodeWords + bitsWord] ?? 0) & byteMask) === byte) {
        return child;
      }
    }
    const made = this.#newNode(byte);
    nodes[made * nodeWords + siblingWord] = first;
    nodes[node * nodeWords] = made;
    return made;
  }

  #newNode(byte: number): number {
    const made = this.#nodeCount;
    this.#nodes[made * nodeWords + bitsWord] = byte;
    this.#nodeCount += 1;
    return made;
  }
}

/** Returns a key that identifies the kinds and positions of a pattern's wildcards. */
function shapeOf(tokens: readonly string[]): string {
  let shape = "";
  for (const [position, token] of tokens.entries()) {
    if (wildcardOf(token, position === tokens.length - 1) !== 0) {
      shape += `${token}${position}`;
    }
  }
  return shape;
}

function wildcardOf(token: string, isLast: boolean): number {
  return token === anyToken ? tokenBit : token === anyTail && isLast ? tailBit : 0;
}
