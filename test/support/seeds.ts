// Decides how much of each simulation and fuzzer runs. A test states the amount for the full suite,
// and MIDGE_SCALE multiplies it. MIDGE_SEED repeats a single seed, and MIDGE_FIRST_SEED starts from
// another seed than the usual one.

import { firstSeed, minSeeds, onlySeed, scale } from "./seed-settings.ts";

const chosenSeed: number | null = onlySeed ?? firstSeed;

function consecutive(first: number, length: number): number[] {
  return Array.from({ length }, (_, at) => first + at);
}

/** Scales a number of rounds, bytes or seconds. The result is a whole number and at least `min`. */
export function scaled(count: number, min = 1): number {
  return Math.max(min, Math.round(count * scale));
}

/** The seed of a test that draws all of its rounds from one generator. */
export function seedOr(usual: number): number {
  return chosenSeed ?? usual;
}

/**
 * The seeds of a test that runs once per seed: `count` consecutive ones in the full suite, and
 * always at least one. A small scale does not reduce them below MIDGE_MIN_SEEDS.
 */
export function seeds(count: number, first = 1): number[] {
  return consecutive(
    seedOr(first),
    onlySeed === null ? scaled(count, Math.min(count, minSeeds)) : 1,
  );
}

/**
 * Like `seeds`, but never reduced. Use it if the test asserts that its seeds reached
 * some case.
 */
export function allSeeds(count: number): number[] {
  return scale >= 1 || onlySeed !== null ? seeds(count) : consecutive(seedOr(1), count);
}

/**
 * Like `allSeeds`, for a list that was picked by hand. A longer run continues after the last seed
 * of the list.
 */
export function pickedSeeds(picked: readonly number[]): number[] {
  const all = seeds(picked.length, (picked.at(-1) ?? 0) + 1 - picked.length);
  return chosenSeed === null ? [...picked, ...all.slice(picked.length)] : all;
}
