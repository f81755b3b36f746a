// Reads the environment variables that select seeds. This file is separate from seeds.ts, because
// CI runs every test file that imports seeds.ts at two scales.

function setting(name: string): number | null {
  const text = process.env[name] ?? "";
  if (text === "") {
    return null;
  }
  const value = Number(text);
  if (!Number.isFinite(value) || value < 0) {
    throw new Error(`${name} must be a number that is not negative, but it is "${text}"`);
  }
  return value;
}

export const scale: number = setting("MIDGE_SCALE") ?? 1;
export const minSeeds: number = setting("MIDGE_MIN_SEEDS") || 1;
export const onlySeed: number | null = setting("MIDGE_SEED");
export const firstSeed: number | null = onlySeed === null ? setting("MIDGE_FIRST_SEED") : null;

/** Tests use smaller constants as seeds. A larger seed was derived from another one. */
const maxConstantSeed = 100_000;

/**
 * Adds the first seed to a seed that is a constant in a test. The seeds from seeds.ts are not below
 * the first seed, so they stay as they are and MIDGE_SEED repeats them.
 */
export function shiftedSeed(seed: number, first: number = firstSeed ?? 0): number {
  return seed >= 0 && seed < Math.min(first, maxConstantSeed) ? first + seed : seed;
}

/** Returns an equivalent seed that is never shifted. Generators use only the low 32 bits. */
export function fixedSeed(seed: number): number {
  return seed + 2 ** 32;
}
