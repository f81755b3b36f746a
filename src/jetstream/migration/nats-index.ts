// Decodes `index.db`, in which nats-server records which messages of each block exist. Messages that a limit removed leave no other
// trace. The file has versions 1 (nats-server 2.10) to 4 (2.14 and 2.15).

import { SequenceSet } from "../../base/sequence-set.ts";
import type { FieldReader } from "../backup/field-reader.ts";
import { fieldsOf, UnreadableFileError } from "./import-problem.ts";
import { hashBytes } from "./nats-files.ts";

const indexMagic = 11;
const latestVersion = 4;
const setMagic = 22;

export interface IndexedBlock {
  readonly firstSequence: number;
  readonly lastSequence: number;
  /** The bytes of its existing messages. */
  readonly bytes: number;
  /** Bitmaps of its deleted sequences: bit n stands for `base` + n. */
  readonly deleted: readonly { readonly base: number; readonly bits: Uint8Array }[];
}

export interface NatsIndex {
  readonly messages: number;
  readonly bytes: number;
  readonly firstSequence: number;
  readonly lastSequence: number;
  readonly lastTimeNanos: bigint;
  readonly blocks: ReadonlyMap<number, IndexedBlock>;
  readonly lastBlock: number;
  /** The last bytes of the last block when the index was written. */
  readonly lastHash: Uint8Array;
}

/** Throws UnreadableFileError. */
export function decodeIndex(content: Uint8Array): NatsIndex {
  const reader = fieldsOf(content, "index.db");
  const [magic, version] = [reader.byte(), reader.byte()];
  if (magic !== indexMagic || version < 1 || version > latestVersion) {
    throw new UnreadableFileError(`index.db has the unknown version ${version}`);
  }
  const [messages, bytes, firstSequence] = [reader.number(), reader.number(), reader.number()];
  reader.signed();
  const [lastSequence, lastTimeNanos] = [reader.number(), reader.signed()];
  skipSubjects(reader, version);
  const blocks = new Map<number, IndexedBlock>();
  for (let left = reader.number(); left > 0; left--) {
    blocks.set(reader.number(), readBlock(reader, version));
  }
  const [lastBlock, lastHash] = [reader.number(), reader.take(hashBytes).slice()];
  return {
    messages,
    bytes,
    firstSequence,
    lastSequence,
    lastTimeNanos,
    blocks,
    lastBlock,
    lastHash,
  };
}

function skipSubjects(reader: FieldReader, version: number): void {
  for (let left = reader.number(); left > 0; left--) {
    const length = reader.number();
    if (length > 0) {
      reader.skip(length);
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
  return { bytes, firstSequence, lastSequence, deleted: deletions > 0 ? readSet(reader) : [] };
}

function readSet(reader: FieldReader): IndexedBlock["deleted"] {
  const [magic, version] = [reader.byte(), reader.byte()];
  if (magic !== setMagic || version < 1 || version > 2) {
    throw reader.malformed();
  }
  const bitmaps: IndexedBlock["deleted"][number][] = [];
  const count = reader.fixed(4);
  reader.skip(4);
  while (bitmaps.length < count) {
    bitmaps.push({ base: reader.fixed(8), bits: reader.take(version === 1 ? 512 : 256).slice() });
    reader.skip(2);
  }
  return bitmaps;
}

export function deletedIn({ deleted }: IndexedBlock): SequenceSet {
  const set = new SequenceSet();
  for (const { base, bits } of deleted) {
    for (let bit = 0; bit < bits.length * 8; bit++) {
      if (((bits[bit >> 3] ?? 0) >> (bit & 7)) & 1) {
        set.add(base + bit);
      }
    }
  }
  return set;
}
