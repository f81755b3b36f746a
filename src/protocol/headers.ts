// Reads and edits message header blocks as bytes. A block is NATS/1.0, an optional status, and
// `Key: value` lines up to an empty line. Any input is tolerated: malformed lines are preserved but
// never match. Keys are case-sensitive.

import { concatBytes } from "../base/bytes.ts";
import { textOfBytes, utf8Bytes } from "../base/text.ts";
import { trim } from "../base/trim.ts";
export interface HeaderStatus {
  /** 0 if the block has no status. */
  readonly code: number;
  readonly description: string;
}

const versionLine = "NATS/1.0";
const carriageReturn = 0x0d;
const lineFeed = 0x0a;
const colon = 0x3a;
const space = 0x20;

const empty: Uint8Array = new Uint8Array(0);

interface Line {
  readonly start: number;
  /** The offset of the line's CRLF. */
  readonly end: number;
  /** The offset just after the line's CRLF. */
  readonly next: number;
}

/**
 * Builds a block from these entries, in order. With a status, the first line is
 * `NATS/1.0 <status>`.
 */
export function headerBlock(
  entries: readonly (readonly [key: string, value: string])[],
  status = "",
): Uint8Array {
  const first = status === "" ? versionLine : `${versionLine} ${oneLine(status)}`;
  const lines = entries.map(([key, value]) => headerLine(key, value)).join("");
  return utf8Bytes(`${first}\r\n${lines}\r\n`);
}

/** Status and description of the first line, "503" or "408 Request Timeout". */
export function statusOf(block: Uint8Array): HeaderStatus {
  const first = linesOf(block).next().value;
  const text = first === undefined ? "" : textOfBytes(block.subarray(first.start, first.end));
  const found = text.startsWith(versionLine)
    ? /^\s*(\d{3})(?:\s(.*))?$/.exec(text.slice(versionLine.length))
    : null;
  return { code: Number(found?.[1] ?? 0), description: (found?.[2] ?? "").trim() };
}

/** Returns the first value of the key without leading spaces, or null. */
export function headerValue(block: Uint8Array, key: string): string | null {
  const wanted = utf8Bytes(key);
  for (const line of headerLinesOf(block)) {
    if (isLineOf(block, line, wanted)) {
      return valueIn(block, line, wanted.length);
    }
  }
  return null;
}

/** All lines in order; a line without a colon is left out. */
export function headerEntries(block: Uint8Array): readonly (readonly [string, string])[] {
  const entries: [string, string][] = [];
  for (const line of headerLinesOf(block)) {
    const at = block.subarray(line.start, line.end).indexOf(colon);
    if (at > 0) {
      const key = textOfBytes(block.subarray(line.start, line.start + at));
      entries.push([key, valueIn(block, line, at)]);
    }
  }
  return entries;
}

/** Returns the block with a header appended. If the block is empty, creates a new one. */
export function withHeader(block: Uint8Array, key: string, value: string): Uint8Array {
  const line = utf8Bytes(`${headerLine(key, value)}\r\n`);
  const kept = block.length === 0 ? utf8Bytes(`${versionLine}\r\n`) : withoutEnd(block);
  return concatBytes([kept, line]);
}

/** Like `withHeader`, but first removes any existing values of the key. */
export function withOnlyHeader(block: Uint8Array, key: string, value: string): Uint8Array {
  return withHeader(withoutHeader(block, key), key, value);
}

/**
 * Removes all lines with this key. Returns an empty array if neither a header nor a status remains.
 */
export function withoutHeader(block: Uint8Array, key: string): Uint8Array {
  const wanted = utf8Bytes(key);
  return withoutLines(block, (line) => isLineOf(block, line, wanted));
}

/**
 * Like `withoutHeader`, for every key that matches `isUnwanted`. Lines without a colon are kept.
 */
export function withoutHeaders(
  block: Uint8Array,
  isUnwanted: (key: string) => boolean,
): Uint8Array {
  return withoutLines(block, (line) => {
    const at = block.subarray(line.start, line.end).indexOf(colon);
    return at > 0 && isUnwanted(textOfBytes(block.subarray(line.start, line.start + at)));
  });
}

function withoutLines(block: Uint8Array, isUnwanted: (line: Line) => boolean): Uint8Array {
  const kept: Uint8Array[] = [];
  let from = 0;
  for (const line of headerLinesOf(block)) {
    if (isUnwanted(line)) {
      kept.push(block.subarray(from, line.start));
      from = line.next;
    }
  }
  if (from === 0) {
    return block;
  }
  kept.push(block.subarray(from));
  const left = concatBytes(kept);
  return left.length <= versionLine.length + 4 ? empty : left;
}

/** Replaces the separators in the key and the value, so that neither can inject a header line. */
function headerLine(key: string, value: string): string {
  return `${key.replace(/[\r\n:]/g, "_")}: ${trim(oneLine(value), " \t")}\r\n`;
}

/** Replaces CR and LF in text that becomes part of a header line. */
export function oneLine(text: string): string {
  return text.replace(/[\r\n]/g, " ");
}

/** Returns the block without its terminating empty line. */
function withoutEnd(block: Uint8Array): Uint8Array {
  const endsLine = (length: number): boolean =>
    block[length - 2] === carriageReturn && block[length - 1] === lineFeed;
  if (!endsLine(block.length)) {
    return concatBytes([block, utf8Bytes("\r\n")]);
  }
  return endsLine(block.length - 2) ? block.subarray(0, block.length - 2) : block;
}

function* linesOf(block: Uint8Array): Generator<Line, undefined> {
  for (let start = 0; start < block.length; ) {
    const end = lineEnd(block, start);
    const next = Math.min(end + 2, block.length);
    yield { start, end, next };
    start = next;
  }
  return undefined;
}

/** Yields every line after the version line. */
function* headerLinesOf(block: Uint8Array): Generator<Line, undefined> {
  let isFirst = true;
  for (const line of linesOf(block)) {
    if (!isFirst) {
      yield line;
    }
    isFirst = false;
  }
  return undefined;
}

/** Where the next CRLF begins, or the end of the block. */
function lineEnd(block: Uint8Array, start: number): number {
  for (let at = block.indexOf(carriageReturn, start); at !== -1; ) {
    if (block[at + 1] === lineFeed) {
      return at;
    }
    at = block.indexOf(carriageReturn, at + 1);
  }
  return block.length;
}

function isLineOf(block: Uint8Array, line: Line, key: Uint8Array): boolean {
  if (line.end - line.start <= key.length || block[line.start + key.length] !== colon) {
    return false;
  }
  for (const [at, byte] of key.entries()) {
    if (block[line.start + at] !== byte) {
      return false;
    }
  }
  return true;
}

function valueIn(block: Uint8Array, line: Line, keyLength: number): string {
  let start = line.start + keyLength + 1;
  while (start < line.end && block[start] === space) {
    start++;
  }
  return textOfBytes(block.subarray(start, line.end));
}
