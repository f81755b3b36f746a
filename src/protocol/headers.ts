// Reads and edits message header blocks as bytes. A block is NATS/1.0, an optional status, and
// `Key: value` lines up to an empty line. Any input is tolerated: malformed lines are preserved but
// never match. Keys are case-sensitive.

import { textAt, utf8Bytes, utf8Length, writeText } from "../base/text.ts";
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
  const text = textAt(block, 0, lineEnd(block, 0));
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
    const length = keyLengthOf(block, line);
    if (length > 0) {
      entries.push([textAt(block, line.start, length), valueIn(block, line, length)]);
    }
  }
  return entries;
}

/** Returns the block with a header appended. If the block is empty, creates a new one. */
export function withHeader(block: Uint8Array, key: string, value: string): Uint8Array {
  return withLines(block, headerLine(key, value));
}

/** Like `withHeader`, for several headers in this order. */
export function withHeaders(
  block: Uint8Array,
  entries: readonly (readonly [key: string, value: string])[],
): Uint8Array {
  let lines = "";
  for (const [key, value] of entries) {
    lines += headerLine(key, value);
  }
  return withLines(block, lines);
}

/** The lines replace the block's terminating empty line, and are followed by a new one. */
function withLines(block: Uint8Array, lines: string): Uint8Array {
  const { length } = block;
  const endsLine = isLineEnd(block, length - 2);
  const before = length === 0 ? `${versionLine}\r\n` : endsLine ? "" : "\r\n";
  const text = `${before}${lines}\r\n`;
  const kept = endsLine && isLineEnd(block, length - 4) ? length - 2 : length;
  const longer = new Uint8Array(kept + utf8Length(text));
  longer.set(block);
  writeText(text, longer, kept);
  return longer;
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
    const length = keyLengthOf(block, line);
    return length > 0 && isUnwanted(textAt(block, line.start, length));
  });
}

/** It creates no views, because those are slower than a loop over a few lines. */
function withoutLines(block: Uint8Array, isUnwanted: (line: Line) => boolean): Uint8Array {
  const unwanted = headerLinesOf(block).filter(isUnwanted);
  if (unwanted.length === 0) {
    return block;
  }
  const length = unwanted.reduce((rest, { start, next }) => rest - (next - start), block.length);
  if (length <= versionLine.length + 4) {
    return empty;
  }
  const left = new Uint8Array(length);
  let from = 0;
  let to = 0;
  for (let index = 0; index <= unwanted.length; index++) {
    const line = unwanted[index];
    for (const end = line?.start ?? block.length; from < end; from++) {
      left[to++] = block[from] ?? 0;
    }
    from = line?.next ?? from;
  }
  return left;
}

/** Replaces the separators in the key and the value, so that neither can inject a header line. */
function headerLine(key: string, value: string): string {
  return `${key.replace(/[\r\n:]/g, "_")}: ${trim(oneLine(value), " \t")}\r\n`;
}

/** Replaces CR and LF in text that becomes part of a header line. */
export function oneLine(text: string): string {
  return text.replace(/[\r\n]/g, " ");
}

function isLineEnd(block: Uint8Array, at: number): boolean {
  return at >= 0 && block[at] === carriageReturn && block[at + 1] === lineFeed;
}

/** Returns every line after the version line. */
function headerLinesOf(block: Uint8Array): Line[] {
  const lines: Line[] = [];
  for (let start = lineEnd(block, 0) + 2; start < block.length;) {
    const end = lineEnd(block, start);
    const next = Math.min(end + 2, block.length);
    lines.push({ start, end, next });
    start = next;
  }
  return lines;
}

/** Returns 0 for a line without a colon. */
function keyLengthOf(block: Uint8Array, { start, end }: Line): number {
  let at = start;
  while (at < end && block[at] !== colon) {
    at++;
  }
  return at < end ? at - start : 0;
}

/** Where the next CRLF begins, or the end of the block. */
function lineEnd(block: Uint8Array, start: number): number {
  for (let at = block.indexOf(carriageReturn, start); at !== -1;) {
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
  for (let at = 0; at < key.length; at++) {
    if (block[line.start + at] !== key[at]) {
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
  return textAt(block, start, line.end - start);
}
