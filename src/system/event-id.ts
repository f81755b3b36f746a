// Generates unique 22-character event ids from a random prefix and a counter.

import { base62, newToken } from "../base/ids.ts";
import type { Random } from "../ports/random.ts";

const prefixLength = 14;
/** 62^8 stays below 2^53. */
const counterLength = 8;

export class EventIds {
  readonly #prefix: string;
  #next = 0;

  constructor(random: Random) {
    this.#prefix = newToken(random, prefixLength);
  }

  next(): string {
    let rest = this.#next;
    this.#next += 1;
    let counter = "";
    for (let i = 0; i < counterLength; i++) {
      counter = base62.charAt(rest % base62.length) + counter;
      rest = Math.floor(rest / base62.length);
    }
    return this.#prefix + counter;
  }
}
