// Patterns followed byte by byte, so that a tree of subjects can be walked only where one of them may still match. A
// state is one number. Patterns with their wildcards at the same places share a tree of bytes and a state, so that many
// cost little more than one. It knows nothing of trees of subjects.

import { anyTail, anyToken, separator, tokensOf } from "./tokens.ts";

const dot = separator.charCodeAt(0);

/** Words of a node: its first child, its next sibling, and the byte that leads to it with its bits. */
const nodeWords = 3;
const siblingWord = 1;
const bitsWord = 2;
const byteMask = 0xff;
/** A `*` stands here: any bytes but a dot, at least one. */
const tokenBit = 0x100;
/** A `>` stands here: any bytes, at least one. */
const tailBit = 0x200;
/** A pattern ends here. */
const endBit = 0x400;

/** No subject with these first bytes can match. */
export const deadState: number = -1;
export const anyByte: number = -1;
export const noByte: number = -2;

/** A state is twice the place of a node, and one more when a byte of its wildcard was seen. */
export class PatternSteps {
  /** The states to begin with. */
  readonly starts: readonly number[];
  /** No node is a child at place 0. */
  readonly #nodes: Int32Array;
  #nodeCount = 0;

  /** Byte text. */
  constructor(patterns: readonly string[]) {
    const max = patterns.reduce((sum, pattern) => sum + pattern.length + 1, 0);
    this.#nodes = new Int32Array(max * nodeWords);
    const roots = new Map<string, number>();
    for (const pattern of patterns) {
      const tokens = tokensOf(pattern);
      const shape = shapeOf(tokens);
      const root = roots.get(shape) ?? this.#newNode(0);
      roots.set(shape, root);
      this.#write(tokens, root);
    }
    this.starts = [...roots.values()].map((root) => root * 2);
  }

  /** The state behind one more byte. */
  step(state: number, byte: number): number {
    const nodes = this.#nodes;
    const at = (state >>> 1) * nodeWords;
    const bits = nodes[at + bitsWord] ?? 0;
    if ((bits & (tokenBit | tailBit)) !== 0) {
      if (byte !== dot || (bits & tailBit) !== 0) {
        return state | 1;
      }
      // Behind the token nothing but a dot leads on.
      const next = nodes[at] ?? 0;
      return (state & 1) === 1 && next !== 0 ? next * 2 : deadState;
    }
    for (let child = nodes[at] ?? 0; child !== 0; ) {
      const place = child * nodeWords;
      if (((nodes[place + bitsWord] ?? 0) & byteMask) === byte) {
        return child * 2;
      }
      child = nodes[place + siblingWord] ?? 0;
    }
    return deadState;
  }

  /** Whether a subject that ends here matches. */
  accepts(state: number): boolean {
    const bits = this.#nodes[(state >>> 1) * nodeWords + bitsWord] ?? 0;
    return (bits & endBit) !== 0 && ((bits & (tokenBit | tailBit)) === 0 || (state & 1) === 1);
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

  /** Whether one of the patterns matches the subject that lies there. */
  matchesAt(bytes: Uint8Array, start: number, length: number): boolean {
    for (const begin of this.starts) {
      let state = begin;
      for (let at = start; at < start + length && state !== deadState; at++) {
        state = this.step(state, bytes[at] ?? 0);
      }
      if (state !== deadState && this.accepts(state)) {
        return true;
      }
    }
    return false;
  }

  #write(tokens: readonly string[], root: number): void {
    let node = root;
    for (const [position, token] of tokens.entries()) {
      if (position > 0) {
        node = this.#childFor(node, dot);
      }
      const wildcard = wildcardOf(token, position === tokens.length - 1);
      if (wildcard !== 0) {
        this.#mark(node, wildcard);
        continue;
      }
      for (let index = 0; index < token.length; index++) {
        node = this.#childFor(node, token.charCodeAt(index));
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

/** Where the wildcards stand. */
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
