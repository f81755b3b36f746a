// Matches the PONGs of a link with its PINGs. The peer answers in order, so a PONG also proves that
// everything which the peer had written before that PING was sent has arrived.

import { assert } from "../base/assert.ts";

/** Further PINGs are only counted. */
const maxAwaitedPongs = 1024;
/** PINGs without a callback leave the rest of `maxAwaitedPongs` to the others. */
const maxAwaitedProbes = 256;

export type OnPong = (sentMillis: number) => void;

interface AwaitedPong {
  readonly sentMillis: number;
  onPong: OnPong | null;
  /** This PING, and the later ones that were only counted. */
  count: number;
}

export class AwaitedPongs {
  readonly #queue: AwaitedPong[] = [];

  /** When the oldest unanswered PING was sent; null if there is none. */
  get oldestMillis(): number | null {
    return this.#queue[0]?.sentMillis ?? null;
  }

  /** If true, the callback of the next PING would not be called. */
  get isFull(): boolean {
    return this.#queue.length >= maxAwaitedPongs;
  }

  add(sentMillis: number, onPong: OnPong | null): void {
    const last = this.#queue.at(-1);
    if (last && this.#queue.length >= (onPong === null ? maxAwaitedProbes : maxAwaitedPongs)) {
      last.count += 1;
    } else {
      this.#queue.push({ sentMillis, onPong, count: 1 });
    }
  }

  /** Handles a PONG. One that answers no PING is ignored. */
  answer(): void {
    const first = this.#queue[0];
    if (first !== undefined) {
      const { onPong, sentMillis } = first;
      first.onPong = null;
      assert(first.count > 0, "a PING is answered once");
      first.count -= 1;
      if (first.count === 0) {
        this.#queue.shift();
      }
      onPong?.(sentMillis);
    }
  }
}
