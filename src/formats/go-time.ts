// Formats and parses times and durations in Go's notation, which the configuration and the JSON of
// nats-server use.

import { accepted, type Result, refused } from "../base/result.ts";
import { utf8Bytes } from "../base/text.ts";
import {
  bigNanosPerMicro,
  bigNanosPerSecond,
  microsOfNanos,
  microsPerSecond,
  nanosPerMicro,
} from "../base/time-units.ts";
import { writeDigits } from "./digits.ts";
import { goQuote } from "./go-quote.ts";

const maxDuration = (1n << 63n) - 1n;
/** Go accepts no leap second, and an offset of 24 hours, which Temporal does not. */
const timeForm =
  /^(\d{4}-\d\d-\d\dT\d\d:\d\d:[0-5]\d)(\.\d+)?(?:Z|([+-])([01]\d|2[0-4]):([0-5]\d))$/;
const durationPart = /^(\d*)(?:\.(\d*))?([^\d.]*)/;

const unitNanos: ReadonlyMap<string, bigint> = new Map([
  ["ns", 1n],
  ["us", 1_000n],
  ["µs", 1_000n],
  ["μs", 1_000n],
  ["ms", 1_000_000n],
  ["s", bigNanosPerSecond],
  ["m", 60n * bigNanosPerSecond],
  ["h", 3_600n * bigNanosPerSecond],
]);

/** Go's zero time, 1 January of the year 1, which stands for a time that is not set. */
export const zeroTime = "0001-01-01T00:00:00Z";
export const zeroTimeNanos: bigint = -62_135_596_800_000_000_000n;
/** The years 0 to 9999, which RFC 3339 can express. */
export const minTimeNanos: bigint = -62_167_219_200_000_000_000n;
export const maxTimeNanos: bigint = 253_402_300_799_999_999_999n;

const secondsPerDay = 86_400;
const maxCachedDays = 4096;
/** The dates of recent results, by days since 1970. A list has many times, on few days. */
const dates: Map<number, Uint8Array> = new Map();
const timeBytes: Uint8Array = utf8Bytes("0000-00-00T00:00:00.000000000Z");
/** The day whose date is in `timeBytes`. */
let writtenDay: number | null = null;
const [hoursAt, minutesAt, secondsAt, pointAt] = [11, 14, 17, 19];
const [point, zero, utcZone] = [0x2e, 0x30, 0x5a];
/** The starts of `timeBytes`, by length. */
const timeViews: readonly Uint8Array[] = Array.from({ length: timeBytes.length + 1 }, (_, length) =>
  timeBytes.subarray(0, length),
);
const decoder: TextDecoder = new TextDecoder();
const secondTexts: readonly string[] = Array.from({ length: 60 }, (_, seconds) => `${seconds}s`);

/**
 * Formats nanoseconds since 1970 as RFC 3339 in UTC, without trailing zeros in the fraction. A time
 * that RFC 3339 cannot express, such as a JWT's distant expiry, becomes the nearest that it can.
 */
export function goTime(anyNanos: bigint): string {
  const nanos =
    anyNanos < minTimeNanos ? minTimeNanos : anyNanos > maxTimeNanos ? maxTimeNanos : anyNanos;
  let seconds = Number(nanos / bigNanosPerSecond);
  let fraction = Number(nanos % bigNanosPerSecond);
  if (fraction < 0) {
    seconds -= 1;
    fraction += 1_000_000_000;
  }
  return timeText(seconds, fraction);
}

/** Like `goTime`, for microseconds and the nanoseconds after them. Usual times need no bigint. */
export function goTimeOfMicros(micros: number, restNanos = 0): string {
  if (micros < 0 || !Number.isSafeInteger(micros) || restNanos < 0 || restNanos >= nanosPerMicro) {
    return goTime(BigInt(micros) * bigNanosPerMicro + BigInt(restNanos));
  }
  const seconds = Math.floor(micros / microsPerSecond);
  return timeText(seconds, (micros - seconds * microsPerSecond) * nanosPerMicro + restNanos);
}

/** `fraction` is in nanoseconds. */
function timeText(seconds: number, fraction: number): string {
  const day = Math.floor(seconds / secondsPerDay);
  // With 32-bit integers, a remainder needs no function call.
  const ofDay = (seconds - day * secondsPerDay) | 0;
  const minutes = (ofDay / 60) | 0;
  // Joining strings would allocate each part, and the encoder of a response would have to flatten
  // the result.
  const bytes = timeBytes;
  if (day !== writtenDay) {
    bytes.set(dates.get(day) ?? addDate(day));
    writtenDay = day;
  }
  writeDigits(bytes, hoursAt, 2, (minutes / 60) | 0);
  writeDigits(bytes, minutesAt, 2, minutes % 60);
  writeDigits(bytes, secondsAt, 2, ofDay % 60);
  bytes[pointAt] = point;
  writeDigits(bytes, pointAt + 1, 9, fraction);
  let end = fraction === 0 ? pointAt : pointAt + 10;
  while (end > pointAt && bytes[end - 1] === zero) {
    end--;
  }
  bytes[end] = utcZone;
  return decoder.decode(timeViews[end + 1]);
}

function addDate(day: number): Uint8Array {
  if (dates.size >= maxCachedDays) {
    dates.clear();
  }
  const instant = Temporal.Instant.fromEpochMilliseconds(day * secondsPerDay * 1000);
  const date = utf8Bytes(instant.toString().slice(0, hoursAt));
  dates.set(day, date);
  return date;
}

/**
 * Rewrites an RFC 3339 time as Go prints it, in its own zone. Returns null for UTC, and for a text
 * that Go cannot print.
 */
export function zonedGoTime(text: string): string | null {
  const [local, zone] = [text.slice(0, -6), text.slice(-6)];
  const nanos = /^[+-](?!00:00|24)\d\d:\d\d$/.test(zone) ? parseGoTime(`${local}Z`) : null;
  return nanos === null ? null : goTime(nanos).replace("Z", zone);
}

/** "1h2m3.5s", "354µs", "0s". */
export function goDuration(nanos: number): string {
  const sign = nanos < 0 ? "-" : "";
  const length = Math.abs(Math.trunc(nanos));
  if (length === 0) {
    return "0s";
  }
  if (length < 1000) {
    return `${sign}${length}ns`;
  }
  if (length < 1_000_000) {
    return `${sign}${(length / 1000) | 0}${decimals((length | 0) % 1000, 3)}µs`;
  }
  if (length < 1_000_000_000) {
    return `${sign}${(length / 1_000_000) | 0}${decimals((length | 0) % 1_000_000, 6)}ms`;
  }
  const seconds = Math.floor(length / 1_000_000_000);
  const rest = `${seconds % 60}${decimals(length % 1_000_000_000, 9)}s`;
  const minutes = Math.floor(seconds / 60);
  if (minutes === 0) {
    return sign + rest;
  }
  const hours = Math.floor(minutes / 60);
  return hours === 0 ? `${sign}${minutes}m${rest}` : `${sign}${hours}h${minutes % 60}m${rest}`;
}

/** Formats an uptime in whole seconds, using days and years where needed: "3d4h5m6s", "0s". */
export function goUptime(nanos: bigint): string {
  return goUptimeOfMicros(microsOfNanos(nanos));
}

export function goUptimeOfMicros(micros: number): string {
  const seconds = micros > 0 ? Math.floor(micros / microsPerSecond) : 0;
  const minutes = Math.floor(seconds / 60);
  const last = secondTexts[seconds - minutes * 60] ?? "0s";
  if (minutes === 0) {
    return last;
  }
  const hours = Math.floor(minutes / 60);
  const days = Math.floor(hours / 24);
  const years = Math.floor(days / 365);
  let text = years > 0 ? `${years}y` : "";
  if (days > 0) {
    text += `${days % 365}d`;
  }
  if (hours > 0) {
    text += `${hours % 24}h`;
  }
  return `${text}${minutes % 60}m${last}`;
}

/**
 * Returns "." and the digits without trailing zeros, or "" if the value is 0. It has at most nine
 * digits.
 */
function decimals(value: number, width: number): string {
  let significant = value | 0;
  if (significant === 0) {
    return "";
  }
  let digits = width;
  while (significant % 10 === 0) {
    significant = (significant / 10) | 0;
    digits--;
  }
  return `.${pad(significant, digits)}`;
}

function pad(value: number, width: number): string {
  const text = `${value}`;
  return text.length < width ? text.padStart(width, "0") : text;
}

/**
 * Parses RFC 3339 into nanoseconds since 1970 (negative for earlier times). Returns null if the
 * text is invalid.
 */
export function parseGoTime(text: string): bigint | null {
  const found = timeForm.exec(text);
  if (found === null) {
    return null;
  }
  const [, local, fraction = "", sign, hours = 0, minutes = 0] = found;
  const offsetSeconds = (Number(hours) * 60 + Number(minutes)) * (sign === "-" ? -60 : 60);
  try {
    const { epochNanoseconds } = Temporal.Instant.from(`${local}${fraction.slice(0, 10)}Z`);
    return epochNanoseconds - BigInt(offsetSeconds) * bigNanosPerSecond;
  } catch {
    return null;
  }
}

/**
 * Parses "1h2m3.5s", "-2ms" or "0" into nanoseconds. Returns null if the text is invalid or the
 * value exceeds 63 bits.
 */
export function parseGoDuration(text: string): bigint | null {
  const duration = readGoDuration(text);
  return duration.ok ? duration.value : null;
}

/** Like `parseGoDuration`, but a refusal is Go's error message. */
export function readGoDuration(text: string): Result<bigint, string> {
  const isNegative = text.startsWith("-");
  let rest = isNegative || text.startsWith("+") ? text.slice(1) : text;
  if (rest === "0") {
    return accepted(0n);
  }
  let sum = 0n;
  do {
    const [part = "", whole = "", fraction = "", unit = ""] = durationPart.exec(rest) ?? [];
    const nanos = unitNanos.get(unit);
    if (whole === "" && fraction === "") {
      return refused(`time: invalid duration ${goQuote(text)}`);
    }
    if (nanos === undefined) {
      const problem = unit === "" ? "missing unit" : `unknown unit ${goQuote(unit)}`;
      return refused(`time: ${problem} in duration ${goQuote(text)}`);
    }
    sum += BigInt(whole) * nanos + (BigInt(fraction) * nanos) / 10n ** BigInt(fraction.length);
    rest = rest.slice(part.length);
  } while (rest !== "");
  return sum > maxDuration
    ? refused(`time: invalid duration ${goQuote(text)}`)
    : accepted(isNegative ? -sum : sum);
}
