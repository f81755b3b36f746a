// Encodes JSON like Go's encoding/json, with the same escapes, `omitempty` and sorted map keys.

import { compareText } from "../base/text.ts";
import { withoutLoneSurrogates } from "./json-surrogates.ts";

const escaped = /[<>&\u2028\u2029]/g;
const longNumber = /\d{16}/;
const longNumbers = /\d{16,}/g;
const maxInt64 = 2n ** 63n - 1n;

/** Keys whose value is undefined are left out. With an indent, one member per line. */
export function goJson(value: unknown, indent = ""): string {
  const plain = JSON.stringify(value, null, indent);
  const text = mayBeRounded(plain) ? JSON.stringify(value, asInt64, indent) : plain;
  // In JSON these characters can only occur inside strings, so replacing them everywhere is safe.
  return withoutLoneSurrogates(text).replace(escaped, escapeOf);
}

/**
 * Whether JSON.stringify may have rounded a large integer. Digits that are not the text of a double
 * come from a string or an exact integer.
 */
function mayBeRounded(json: string): boolean {
  const isRounded = (digits: string): boolean =>
    !Number.isSafeInteger(Number(digits)) && `${Number(digits)}` === digits;
  // One expression for both forms would take six times as long.
  return (
    json.includes("e+") ||
    (longNumber.test(json) && (json.match(longNumbers) ?? []).some(isRounded))
  );
}

/**
 * The double that is nearest to the largest int64 is 2^63, and clients reject a whole response that
 * contains it.
 */
function asInt64(_key: string, value: unknown): unknown {
  if (typeof value !== "number" || !Number.isInteger(value) || Number.isSafeInteger(value)) {
    return value;
  }
  return JSON.rawJSON(`${value >= 2 ** 63 ? maxInt64 : BigInt(Math.max(value, -(2 ** 63)))}`);
}

/** Saturates a duration or a Unix time in nanoseconds, which Go limits to about 292 years. */
export function atMostInt64(nanos: bigint): bigint {
  return nanos > maxInt64 ? maxInt64 : nanos;
}

/** Undefined for "", 0, false, null, and an empty list or map: what `omitempty` leaves out. */
export function omitEmpty<T>(value: T): T | undefined {
  if (value === null || value === undefined || value === "" || value === 0 || value === false) {
    return undefined;
  }
  return typeof value === "object" && isEmpty(value) ? undefined : value;
}

function isEmpty(value: object): boolean {
  return (Array.isArray(value) ? value : Object.keys(value)).length === 0;
}

/** A map with its keys in order, as Go's encoder writes maps. */
export function sortedMap<T>(map: Readonly<Record<string, T>>): Record<string, T> {
  const keys = Object.keys(map).sort(compareText);
  return Object.fromEntries(keys.map((key) => [key, map[key] as T]));
}

function escapeOf(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}
