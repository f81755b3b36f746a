// Parses and formats the sizes and durations in a configuration.

import { accepted, type Result, refused } from "../../base/result.ts";
import { nanosPerMilli } from "../../base/time-units.ts";
import { goDuration, readGoDuration } from "../../formats/go-time.ts";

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

/** Parses an integer with an optional size suffix. The result must fit in a signed 64-bit integer. */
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

/** Parses a duration such as 1h30m or -1.5s into milliseconds, which may be fractional. */
export function parseDuration(text: string): Result<number, string> {
  const nanos = readGoDuration(text);
  return nanos.ok ? accepted(Number(nanos.value) / nanosPerMilli) : nanos;
}

/** Formats a duration as nats-server does: 2m0s, 1.5s, 250ms, 0s. */
export function formatDuration(millis: number): string {
  return goDuration(Math.round(millis * nanosPerMilli));
}

const byteUnits = ["K", "M", "G", "T", "P", "E"];

/** Formats a size as nats-server does: 512 B, 1.50 GB. */
export function friendlyBytes(bytes: number): string {
  if (bytes < 1024) {
    return `${bytes} B`;
  }
  const power = Math.min(Math.floor(Math.log(bytes) / Math.log(1024)), byteUnits.length);
  return `${(bytes / 1024 ** power).toFixed(2)} ${byteUnits[power - 1] ?? ""}B`;
}
