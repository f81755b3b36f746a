// Serializes the parts of a message index as a sequence of opaque byte arrays, and parses them again. The enclosing file's
// checksums detect damage.

import type { SubjectTreeDump } from "../../subjects/subject-tree.ts";
import { IndexState } from "./index-state.ts";

export interface IndexParts {
  readonly state: Uint8Array;
  readonly deletes: Uint8Array;
  readonly expiry: Uint8Array;
  readonly tagged: readonly Uint8Array[];
  readonly subjects: SubjectTreeDump;
}

export interface IndexSource {
  /** Returns the next `length` bytes, valid until the next call, or null if there are not enough. */
  take(length: number): Uint8Array | null;
}

/** "MIX1", little-endian. */
const magic = 0x3158494d;
/** A part with a greater length is invalid. */
const maxBytes = 2 ** 32;

export function writeIndex(parts: IndexParts): readonly Uint8Array[] {
  const { root, size, freeWords, pages } = parts.subjects;
  const written: Uint8Array[] = [numbers(magic), parts.state];
  for (const part of [parts.deletes, parts.expiry, ...parts.tagged]) {
    written.push(numbers(part.length), part);
  }
  written.push(numbers(root, size, freeWords, pages.length));
  for (const page of pages) {
    written.push(numbers(page.length), page);
  }
  return written;
}

/** Returns null if the bytes are truncated or are not a valid index. */
export function readIndex(source: IndexSource, tagCount: number): IndexParts | null {
  if (takeNumber(source) !== magic) {
    return null;
  }
  const state = source.take(IndexState.dumpBytes)?.slice() ?? null;
  const [deletes, expiry, ...tagged] = takeParts(source, tagCount + 2) ?? [];
  if (state === null || deletes === undefined || expiry === undefined) {
    return null;
  }
  const subjects = takeSubjects(source);
  return subjects === null ? null : { state, deletes, expiry, tagged, subjects };
}

function takeSubjects(source: IndexSource): SubjectTreeDump | null {
  const root = takeNumber(source);
  const size = takeNumber(source);
  const freeWords = takeNumber(source);
  const count = takeNumber(source);
  if (root === null || size === null || freeWords === null || count === null) {
    return null;
  }
  const pages = takeParts(source, count);
  return pages === null ? null : { root, size, freeWords, pages };
}

/** Reads `count` byte arrays, each preceded by its length. */
function takeParts(source: IndexSource, count: number): Uint8Array[] | null {
  const parts: Uint8Array[] = [];
  while (parts.length < count) {
    const length = takeNumber(source);
    const part = length === null || length > maxBytes ? null : source.take(length);
    if (part === null) {
      return null;
    }
    parts.push(part.slice());
  }
  return parts;
}

function takeNumber(source: IndexSource): number | null {
  const bytes = source.take(8);
  if (bytes === null) {
    return null;
  }
  const value = new DataView(bytes.buffer, bytes.byteOffset).getFloat64(0, true);
  return Number.isSafeInteger(value) && value >= 0 ? value : null;
}

function numbers(...values: readonly number[]): Uint8Array {
  return new Uint8Array(Float64Array.from(values).buffer);
}
