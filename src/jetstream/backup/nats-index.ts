// Decodes the files in which nats-server records which messages of each block exist, for stores and
// backups alike. Messages that a limit removed leave no other trace. `index.db` has versions 1
// (nats-server 2.10) to 4 (2.14 and 2.15). Before 2.10, each block had its own `<n>.idx`. The Raft
// snapshot of a replicated stream records the same. The functions throw the error of their reader.

import type { Gradual } from "../../base/gradual.ts";
import { SequenceSet } from "../../base/sequence-set.ts";
import type { FieldReader } from "./field-reader.ts";

export const hashBytes = 8;
const blockIndexMagic = 22;
const erasedBit = 1n << 63n;
const indexMagic = 11;
const latestVersion = 4;
const setMagic = 22;
const snapshotMagic = 42;
const rangeMagic = 33;
const subjectsPerStep = 1024;

/** Bit n stands for the sequence `base` + n. */
interface Bitmap {
  readonly base: number;
  readonly bits: Uint8Array;
}

export interface IndexedBlock {
  readonly firstSequence: number;
  readonly lastSequence: number;
  /** The bytes of its existing messages. */
  readonly bytes: number;
  /** Builds the set of its deleted sequences. */
  readonly deleted: () => SequenceSet;
}

export interface NatsIndex {
  /** The format version of `index.db`, or 0 for the index of a single block. */
  readonly version: number;
  readonly messages: number;
  readonly bytes: number;
  readonly lastSequence: number;
  readonly lastTimeNanos: bigint;
  readonly blocks: ReadonlyMap<number, IndexedBlock>;
  readonly lastBlock: number;
  /** The last bytes of the last block when the index was written. */
  readonly lastHash: Uint8Array;
}

/** `onSubject` is called for each subject that has messages. */
export function* decodeIndex(
  reader: FieldReader,
  onSubject?: (subject: Uint8Array) => void,
): Gradual<NatsIndex> {
  const [magic, version] = [reader.byte(), reader.byte()];
  if (magic !== indexMagic || version < 1 || version > latestVersion) {
    throw reader.malformed();
  }
  const [messages, bytes] = [reader.number(), reader.number()];
  // The first sequence and its time.
  reader.number();
  reader.signed();
  const [lastSequence, lastTimeNanos] = [reader.number(), reader.signed()];
  yield* readSubjects(reader, version, onSubject);
  const blocks = new Map<number, IndexedBlock>();
  for (let left = reader.number(); left > 0; left--) {
    blocks.set(reader.number(), readBlock(reader, version));
    yield;
  }
  const [lastBlock, lastHash] = [reader.number(), reader.take(hashBytes).slice()];
  return { version, messages, bytes, lastSequence, lastTimeNanos, blocks, lastBlock, lastHash };
}

/** Decodes `<block>.idx` as the index of a stream that has only this block. */
export function decodeBlockIndex(reader: FieldReader, block: number): NatsIndex {
  const [magic, version] = [reader.byte(), reader.byte()];
  const sequence = (): number => reader.exact(Number(reader.wide() & ~erasedBit));
  const [messages, bytes, firstSequence] = [reader.number(), reader.number(), sequence()];
  reader.signed();
  const [lastSequence, lastTimeNanos, deletions] = [sequence(), reader.signed(), reader.number()];
  const lastHash = reader.take(hashBytes).slice();
  const isConsistent = messages === 0 || messages === lastSequence - firstSequence + 1 - deletions;
  if (magic !== blockIndexMagic || version < 1 || version > 2 || !isConsistent) {
    throw reader.malformed();
  }
  const listed = new SequenceSet();
  for (let left = version === 1 && messages > 0 ? deletions : 0; left > 0; left--) {
    listed.add(reader.exact(firstSequence + reader.number()));
  }
  const deleted = version === 2 && deletions > 0 ? readSet(reader) : (): SequenceSet => listed;
  const blocks = new Map([[block, { firstSequence, lastSequence, bytes, deleted }]]);
  return {
    version: 0,
    messages,
    bytes,
    lastSequence,
    lastTimeNanos,
    blocks,
    lastBlock: block,
    lastHash,
  };
}

/**
 * Returns the sequences that a stream's Raft snapshot lists as removed. Returns none if they
 * contradict its message count, because the set of a block may list sequences that exist in other
 * blocks.
 */
export function decodeSnapshotRemovals(reader: FieldReader): SequenceSet {
  const [magic, version] = [reader.byte(), reader.byte()];
  if (magic !== snapshotMagic || version < 1 || version > 2) {
    throw reader.malformed();
  }
  const messages = reader.number();
  reader.number();
  const [firstSequence, lastSequence] = [reader.number(), reader.number()];
  // The count of failed proposals, and in version 2 the name, sequence and identity of each source.
  reader.number();
  for (let left = version === 2 ? reader.number() : 0; left > 0; left--) {
    reader.skip(reader.number());
    reader.number();
    reader.skip(reader.number());
  }
  const removed = new SequenceSet();
  const add = (first: number, last: number): undefined => {
    removed.addRange(Math.max(first, 1), Math.min(last, lastSequence));
  };
  add(1, firstSequence - 1);
  const hasDeletions = reader.number() > 0;
  while (hasDeletions && reader.next !== undefined) {
    if (reader.next === rangeMagic) {
      reader.skip(1);
      const first = reader.number();
      add(first, first + reader.number() - 1);
    } else {
      readSet(reader)().eachRun(add);
    }
  }
  return removed.size + messages === lastSequence ? removed : new SequenceSet();
}

/** Returns a test for the sequences of this block that were removed when the index was written. */
export function removedIn({ firstSequence, deleted }: IndexedBlock): (sequence: number) => boolean {
  const set = deleted();
  return (sequence) => sequence < firstSequence || set.has(sequence);
}

function* readSubjects(
  reader: FieldReader,
  version: number,
  onSubject?: (subject: Uint8Array) => void,
): Gradual<void> {
  for (let left = reader.number(); left > 0; left--) {
    if (left % subjectsPerStep === 0) {
      yield;
    }
    const length = reader.number();
    if (length > 0) {
      const subject = reader.take(length);
      onSubject?.(subject);
      const messages = reader.number();
      // The first block, and the last unless it is implied.
      reader.number();
      if (messages > 1 || version >= 4) {
        reader.number();
      }
    }
  }
}

function readBlock(reader: FieldReader, version: number): IndexedBlock {
  const [bytes, firstSequence] = [reader.number(), reader.number()];
  reader.signed();
  const lastSequence = reader.number();
  reader.signed();
  const deletions = reader.number();
  // Version 2 adds a count of TTLs, and version 3 a count of schedules.
  for (let counts = Math.min(version - 1, 2); counts > 0; counts--) {
    reader.number();
  }
  const deleted = deletions > 0 ? readSet(reader) : (): SequenceSet => new SequenceSet();
  return { bytes, firstSequence, lastSequence, deleted };
}

function readSet(reader: FieldReader): IndexedBlock["deleted"] {
  const [magic, version] = [reader.byte(), reader.byte()];
  if (magic !== setMagic || version < 1 || version > 2) {
    throw reader.malformed();
  }
  const bitmaps: Bitmap[] = [];
  const count = reader.fixed(4);
  reader.skip(4);
  while (bitmaps.length < count) {
    bitmaps.push({ base: reader.fixed(8), bits: reader.take(version === 1 ? 512 : 256).slice() });
    reader.skip(2);
  }
  return () => setOf(bitmaps);
}

function setOf(bitmaps: readonly Bitmap[]): SequenceSet {
  const set = new SequenceSet();
  for (const { base, bits } of bitmaps) {
    for (let bit = 0; bit < bits.length * 8; bit++) {
      if (((bits[bit >> 3] ?? 0) >> (bit & 7)) & 1) {
        set.add(base + bit);
      }
    }
  }
  return set;
}
