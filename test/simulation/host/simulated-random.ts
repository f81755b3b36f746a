// Generates random numbers from a seed. The same seed always produces the same sequence.
// MIDGE_FIRST_SEED shifts the seeds that are constants in tests, so it varies every simulation.

import type { Random } from "../../../src/ports/random.ts";
import { fixedSeed, shiftedSeed } from "../../support/seed-settings.ts";

export class SimulatedRandom implements Random {
  #state: number;

  constructor(seed: number) {
    this.#state = (Math.imul(shiftedSeed(seed), 2_654_435_761) ^ 0x9e37_79b9) >>> 0;
    // Discard the first values, which are similar for adjacent seeds.
    for (let turn = 0; turn < 4; turn++) {
      this.#next();
    }
  }

  bytes(length: number): Uint8Array {
    return Uint8Array.from({ length }, () => this.below(256));
  }

  below(bound: number): number {
    return Math.floor((this.#next() / 2 ** 32) * bound);
  }

  /** Returns an independent generator. Drawing from it does not affect this one. */
  fork(): SimulatedRandom {
    return new SimulatedRandom(fixedSeed(this.#next()));
  }

  /** Returns true with a probability of 1 in `inCases`. */
  isOne(inCases: number): boolean {
    return this.below(inCases) === 0;
  }

  pick<T>(from: readonly T[]): T {
    return from[this.below(from.length)] as T;
  }

  /** Returns 32 random bits, mixed by shifts, XORs and multiplications. */
  #next(): number {
    let state = (this.#state + 0x6d2b_79f5) >>> 0;
    this.#state = state;
    state = Math.imul(state ^ (state >>> 15), state | 1);
    state ^= state + Math.imul(state ^ (state >>> 7), state | 61);
    return (state ^ (state >>> 14)) >>> 0;
  }
}
