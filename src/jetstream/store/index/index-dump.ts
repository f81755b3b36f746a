// Keeps the state of a message index, and serializes the parts of the index as a sequence of opaque
// byte arrays. The enclosing file's checksums detect damage.

import {
  type ByteSnapshot,
  type ByteSource,
  joinedSnapshot,
  numberBytes,
  takeNumber,
} from "../../../base/byte-snapshot.ts";
import type { DeadlineQueue } from "../../../base/deadline-queue.ts";
import type { Gradual } from "../../../base/gradual.ts";
import { SequenceSet } from "../../../base/sequence-set.ts";
import type { SubjectTree } from "../../../subjects/subject-tree.ts";
import type { ClockShifts } from "../clock-shifts.ts";
import type { StoreState } from "../message-store.ts";
import type { TimeSpans } from "../time-spans.ts";
import type { RangeTotals } from "./range-totals.ts";

export interface IndexParts {
  readonly state: IndexState;
  deletes: SequenceSet;
  readonly expiry: DeadlineQueue;
  tagged: SequenceSet[];
  readonly times: TimeSpans;
  readonly shifts: ClockShifts;
  readonly ranges: RangeTotals;
  readonly subjects: SubjectTree;
}

/** "MIX2", little-endian. */
const magic = 0x3258494d;
/**
 * "MIX3", which has range totals after the clock shifts. An index without any is written as "MIX2".
 */
const rangesMagic = 0x3358494d;
/** "MIX1", which has no time spans and clock shifts. */
const firstMagic = 0x3158494d;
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
 * Keeps a store's state, which is updated in place so that a reference always shows current values.
 * Only the message index writes it.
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

export function snapshotIndex(parts: IndexParts): ByteSnapshot {
  const { state, deletes, expiry, tagged, times, shifts, ranges, subjects } = parts;
  const pieces: (ByteSnapshot | Uint8Array)[] = [
    numberBytes(ranges.isEmpty ? magic : rangesMagic),
    state.dump(),
  ];
  for (const part of [deletes, expiry, ...tagged, times, shifts]) {
    const bytes = "dump" in part ? part.dump() : part.snapshot();
    pieces.push(numberBytes(bytes.byteLength), bytes);
  }
  if (!ranges.isEmpty) {
    const bytes = ranges.dump((subject) => subject !== "" && subjects.find(subject) !== 0);
    pieces.push(numberBytes(bytes.length), bytes);
  }
  return joinedSnapshot([...pieces, subjects.snapshot()]);
}

/**
 * Returns false, and leaves the parts in an undefined state, if the bytes are truncated or are not
 * a valid index.
 */
export function* loadIndex(source: ByteSource, into: IndexParts): Gradual<boolean> {
  const found = takeNumber(source);
  const version = [firstMagic, magic, rangesMagic].indexOf(found ?? 0) + 1;
  const state = version > 0 ? source.take(IndexState.dumpBytes) : null;
  const deletes = state !== null && into.state.load(state) ? takeSet(source) : null;
  const expiryBytes = deletes === null ? null : takeLength(source);
  if (deletes === null || expiryBytes === null || !(yield* into.expiry.load(source, expiryBytes))) {
    return false;
  }
  const tagged = into.tagged.map(() => takeSet(source));
  if (!tagged.every((set) => set !== null)) {
    return false;
  }
  into.deletes = deletes;
  into.tagged = tagged;
  into.times.isPartial = version === 1;
  const laterParts = [
    ...(version >= 2 ? [into.times, into.shifts] : []),
    ...(version >= 3 ? [into.ranges] : []),
  ];
  for (const part of laterParts) {
    const bytes = takePart(source);
    if (bytes === null || !part.load(bytes)) {
      return false;
    }
  }
  return yield* into.subjects.load(source);
}

function takeSet(source: ByteSource): SequenceSet | null {
  const bytes = takePart(source);
  return bytes === null ? null : SequenceSet.load(bytes);
}

function takePart(source: ByteSource): Uint8Array | null {
  const length = takeLength(source);
  return (length === null ? null : source.take(length)?.slice()) ?? null;
}

function takeLength(source: ByteSource): number | null {
  const length = takeNumber(source);
  return length === null || length > maxBytes ? null : length;
}
