// Formats and parses the dates of HTTP (RFC 9110, 5.6.7), as seconds since 1970.

// biome-ignore-all lint/style/noRestrictedGlobals: these conversions read no clock

import { parseGoTime } from "./go-time.ts";

const nanosPerSecond = 1_000_000_000n;
/** `Date.parse` also accepts texts such as "1". The obsolete form of asctime names no zone. */
const form =
  /^(?:[A-Za-z]{3,9}, \d\d[ -]\w{3}[ -](?:\d\d){1,2} \d\d(?::[0-5]\d){2} GMT|\w{3} \w{3} [ \d]\d \d\d(?::[0-5]\d){2} \d{4})$/;

export function httpDate(seconds: number): string {
  return new Date(seconds * 1000).toUTCString();
}

/** Returns null if the text is invalid. */
export function parseHttpDate(text: string): number | null {
  const millis = form.test(text) ? Date.parse(`${text.replace(" GMT", "")} GMT`) : Number.NaN;
  return Number.isNaN(millis) ? null : millis / 1000;
}

/** Reduces a time in RFC 3339 to the precision of HTTP. Returns null if it is invalid. */
export function wholeSecondsOf(time: string): number | null {
  const nanos = parseGoTime(time);
  return nanos === null ? null : Number(nanos / nanosPerSecond);
}
