// Parses an integer with a size suffix, such as 512MiB, as a configuration file or stream metadata
// may have it.

import { accepted, type Result, refused } from "../base/result.ts";

const suffixes: ReadonlyMap<string, bigint> = new Map([
  ["", 1n],
  ...powers("k", 1),
  ...powers("m", 2),
  ...powers("g", 3),
  ...powers("t", 4),
  ...powers("p", 5),
  ...powers("e", 6),
]);

/** A bare letter is a power of 1000. Followed by b, i or ib, it is a power of 1024. */
function powers(letter: string, power: number): readonly [string, bigint][] {
  const binary = 1024n ** BigInt(power);
  return [
    [letter, 1000n ** BigInt(power)],
    [`${letter}b`, binary],
    [`${letter}i`, binary],
    [`${letter}ib`, binary],
  ];
}

/**
 * Parses an integer with an optional size suffix. The result must fit in a signed 64-bit integer.
 */
export function parseInteger(text: string): Result<bigint, string> {
  const parts = /^(-?[0-9]+)\s*([a-z]*)$/i.exec(text);
  if (parts?.[1] === undefined) {
    return refused(`expected integer, but got '${text}'`);
  }
  const factor = suffixes.get((parts[2] ?? "").toLowerCase());
  if (factor === undefined) {
    return refused(`unknown unit in integer '${text}'`);
  }
  const value = BigInt(parts[1]) * factor;
  return BigInt.asIntN(64, value) === value
    ? accepted(value)
    : refused(`integer '${text}' is out of the range`);
}
