// Copies a stored header block without the lines that the server is about to write itself. A
// message that was republished, here or on another server, may already have such lines.

import { lineStop } from "./publish/nats-headers.ts";

const lineEndLength = 2;

/**
 * Copies the whole lines between `start` and `end` into `to` at offset `at`, and returns the offset
 * after them. `omitted` lists the keys to skip, each with its colon. Keys are case-sensitive.
 */
export function copyLinesBut(
  omitted: readonly string[],
  bytes: Uint8Array,
  start: number,
  end: number,
  to: Uint8Array,
  at: number,
): number {
  let written = at | 0;
  for (let line = start | 0; line < end;) {
    const next = Math.min(end, lineStop(bytes, line, end) + lineEndLength) | 0;
    if (!startsWithAny(omitted, bytes, line, next)) {
      for (let from = line; from < next; from = (from + 1) | 0) {
        to[written] = bytes[from] ?? 0;
        written = (written + 1) | 0;
      }
    }
    line = next;
  }
  return written;
}

/** `key` includes its colon. */
export function hasLine(key: string, bytes: Uint8Array, start: number, end: number): boolean {
  for (let line = start; line < end; line = lineStop(bytes, line, end) + lineEndLength) {
    if (startsAt(bytes, line, end, key)) {
      return true;
    }
  }
  return false;
}

function startsWithAny(
  keys: readonly string[],
  bytes: Uint8Array,
  start: number,
  end: number,
): boolean {
  for (const key of keys) {
    if (startsAt(bytes, start, end, key)) {
      return true;
    }
  }
  return false;
}

function startsAt(bytes: Uint8Array, start: number, end: number, key: string): boolean {
  // Most keys share a prefix, so the last character is compared first.
  const last = key.length - 1;
  if (start + last >= end || bytes[start + last] !== key.charCodeAt(last)) {
    return false;
  }
  for (let at = 0; at < last; at++) {
    if (bytes[start + at] !== key.charCodeAt(at)) {
      return false;
    }
  }
  return true;
}
