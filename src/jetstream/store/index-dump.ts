// Holds the state of a message index, and serializes the parts of the index as a sequence of opaque byte arrays. The enclosing
// file's checksums detect damage.

import type { SubjectTreeDump } from "../../subjects/subject-tree.ts";
import type { StoreState } from "./message-store.ts";

export interface IndexDump {
  readonly state: Uint8Array;
  readonly deletes: Uint8Array;
  readonly expiry: Uint8Array;
  readonly tagged: readonly Uint8Array[];
  readonly subjects: SubjectTreeDump;
  /** The time spans and the clock shifts. Empty in the index of an earlier release. */
  readonly clocks: readonly Uint8Array[];
}

export interface IndexSource {
  /** Returns the next `length` bytes, valid until the next call, or null if there are not enough. */
  take(length: number): Uint8Array | null;
}

/** "MIX2", little-endian. */
const magic = 0x3258494d;
/** "MIX1", which has no `clocks`. */
const firstMagic = 0x3158494d;
const clockParts = 2;
/** A part with a greater length is invalid. */
const maxBytes = 2 ** 32;

/** The persisted fields, in their serialized order. */
const fields = [
  "messages",
  "bytes",
  "firstSequence",
  "lastSequence",
  "firstTimeMicros",
  "firstRestNanos",
  "lastTimeMicros",
  "lastRestNanos",
] as const;

/**
 * Holds a store's state, which is updated in place so that a reference always shows current values. Only the message index writes
 * it.
 */
export class IndexState implements StoreState {
  static readonly dumpBytes: number = fields.length * 8;

  messages = 0;
  bytes = 0;
  firstSequence: number;
  lastSequence: number;
  firstTimeMicros = 0;
  firstRestNanos = 0;
  lastTimeMicros = 0;
  lastRestNanos = 0;
  subjects = 0;
  deleted = 0;

  constructor(firstSequence: number) {
    this.firstSequence = firstSequence;
    this.lastSequence = firstSequence - 1;
  }

  dump(): Uint8Array {
    const bytes = new Uint8Array(IndexState.dumpBytes);
    const view = new DataView(bytes.buffer);
    for (const [index, field] of fields.entries()) {
      view.setFloat64(index * 8, this[field], true);
    }
    return bytes;
  }

  /** Returns false if the values are not a valid state. */
  load(bytes: Uint8Array): boolean {
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    for (const [index, field] of fields.entries()) {
      const value = view.getFloat64(index * 8, true);
      if (!Number.isSafeInteger(value) || value < 0) {
        return false;
      }
      this[field] = value;
    }
    return this.firstSequence <= this.lastSequence + 1;
  }
}

export function writeIndex(parts: IndexDump): readonly Uint8Array[] {
  const { root, size, freeWords, pages } = parts.subjects;
  const written: Uint8Array[] = [numbers(magic), parts.state];
  for (const part of [parts.deletes, parts.expiry, ...parts.tagged, ...parts.clocks]) {
    written.push(numbers(part.length), part);
  }
  written.push(numbers(root, size, freeWords, pages.length));
  for (const page of pages) {
    written.push(numbers(page.length), page);
  }
  return written;
}

/** Returns null if the bytes are truncated or are not a valid index. */
export function readIndex(source: IndexSource, tagCount: number): IndexDump | null {
  const found = takeNumber(source);
  if (found !== magic && found !== firstMagic) {
    return null;
  }
  const state = source.take(IndexState.dumpBytes)?.slice() ?? null;
  const [deletes, expiry, ...tagged] = takeParts(source, tagCount + 2) ?? [];
  const clocks = takeParts(source, found === magic ? clockParts : 0);
  if (state === null || deletes === undefined || expiry === undefined || clocks === null) {
    return null;
  }
  const subjects = takeSubjects(source);
  return subjects === null ? null : { state, deletes, expiry, tagged, subjects, clocks };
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
