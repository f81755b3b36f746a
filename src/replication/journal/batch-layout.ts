// Encodes and decodes a journal batch, which contains one turn's changes for all groups:
//
//    +------+-------+-------+-- ... --+--------+------+
//    | head | entry | entry |         | filler | tail |
//    +------+-------+-------+-- ... --+--------+------+
//
//    record: total length (u32), kind (u8), content, checksum (u64) XORed with the segment's salt
//    head:   batch length (u32), zero (u32), batch number, group summaries. In a segment of version
//            1, the low 24 bits of the second field count the all-zero sectors, and the high ones
//            make the batch's last byte non-zero.
//    entry:  position of its group's summary, index, term, term of the previous entry, kind,
//            payload
//    tail:   a copy of the head, in a different sector

import { entryBuffers } from "../../base/buffer-pool.ts";
import type { CopyBytes } from "../../base/bytes.ts";
import type { Gradual } from "../../base/gradual.ts";
import { clearList } from "../../base/lists.ts";
import { ServerError } from "../../base/server-error.ts";
import { VarintReader } from "../../formats/varint-reader.ts";
import { VarintWriter } from "../../formats/varint-writer.ts";
import { type Entry, noBytes, type SnapshotPoint } from "../../raft/entry.ts";
import type { SavedState } from "../../raft/member-store.ts";
import type { MemberId } from "../../raft/members.ts";
import { readSnapshotPoint, writeSnapshotPoint } from "../../raft/message-layout.ts";
import type { Sealer } from "../../storage/crypto/sealing.ts";
import type { RecordChecksum } from "../../storage/log/record-checksum.ts";
import { sectorBytes } from "../../storage/log/torn.ts";
import { blockContentBytes, sectorContentBytes } from "../../storage/wal/wal-format.ts";

export const batchKind = { head: 1, entry: 2, filler: 3, tail: 4 } as const;

const summaryFlag = { isComplete: 1, isCaching: 2, hasPartialCopy: 4 } as const;

const contentAt = 5;
const checksumBytes = 8;
const recordOverhead: number = contentAt + checksumBytes;
export const minRecordBytes: number = recordOverhead;
/** The size of a head's fixed-width fields, which precede its varints. */
const fixedBytes = 8;
const firstCapacity = 4096;
const fillerByte = 0xa5;
const trialUnit = 2 ** 24;
/**
 * The bytes of an entry of this size are written from the log itself, and not copied into the
 * batch.
 */
const minBorrowedBytes = 16 * 1024;
/** More than an entry's record needs beside its payload, even if it is encrypted. */
const entryOverhead = 256;

/**
 * A group's Raft state except the entries. It is stored twice per batch, so that one bad sector
 * cannot lose a vote, a snapshot point or the position of the log's end.
 */
export interface GroupSummary {
  readonly group: string;
  /** The local replica's ID, or `noMember` if the replica was removed. */
  readonly member: MemberId;
  readonly state: SavedState;
  readonly snapshotPoint: SnapshotPoint;
  /**
   * True if this batch contains all entries after the snapshot point, so that the group needs no
   * earlier batch.
   */
  readonly isComplete: boolean;
  /** The end of the log after this batch. */
  readonly lastIndex: number;
  readonly lastTerm: number;
}

export interface BatchHead {
  readonly length: number;
  /** In version 1, the number of sectors in the batch that were written with only zeros. */
  readonly empty: number;
  readonly number: number;
  readonly summaries: readonly GroupSummary[];
}

export interface BatchEntry {
  /** The position of the entry's group among the batch's summaries. */
  readonly summary: number;
  /** The term of the previous entry in the group's log. */
  readonly previousTerm: number;
  readonly entry: Entry;
}

/** Consecutive entries of one group. */
export interface EntryRun {
  readonly entries: readonly Entry[];
  readonly previousTerm: number;
}

/** One group's share of a batch. */
export interface GroupPart {
  readonly summary: GroupSummary;
  readonly runs: readonly EntryRun[];
}

export class BatchWriter {
  readonly #checksum: RecordChecksum;
  readonly #sealer: Sealer | null;
  readonly #writer: VarintWriter;
  readonly #parts: Uint8Array[] = [];
  /** The buffer of which `#parts` has only the beginning, or null. */
  #partsOf: Uint8Array | null = null;
  readonly #usual: Uint8Array;
  #bytes: Uint8Array;
  #view: DataView;
  #length = 0;
  #headEnd = 0;
  /** The payloads that the buffer omits, each with the offset at which it belongs. */
  readonly #borrowed: { readonly at: number; readonly bytes: Uint8Array }[] = [];
  #borrowedBytes = 0;
  /** The records before this offset have their checksum. */
  #sealed = 0;
  #salt = 0n;

  /**
   * Batches that fit are encoded in `buffer`. Their checksums need no copy if it is in the checksum
   * module's memory.
   */
  constructor(
    checksum: RecordChecksum,
    sealer: Sealer | null,
    buffer: Uint8Array = new Uint8Array(firstCapacity),
    copy?: CopyBytes,
  ) {
    this.#writer = new VarintWriter(copy);
    this.#usual = buffer;
    this.#bytes = buffer;
    this.#view = viewOf(buffer);
    this.#checksum = checksum;
    this.#sealer = sealer;
  }

  /** Encodes a batch as consecutive parts. They are valid until the next call of this or `trim`. */
  write(number: number, parts: readonly GroupPart[], salt: bigint): readonly Uint8Array[] {
    this.#head(number, parts, salt);
    let summary = 0;
    for (const { runs } of parts) {
      for (const { entries, previousTerm } of runs) {
        let before = previousTerm;
        for (const entry of entries) {
          this.#entry(summary, entry, before);
          before = entry.term;
        }
      }
      summary++;
    }
    return this.#tail();
  }

  /**
   * Like `write`, but returns the batch in slices of about `stepBytes`. `parts` may change after
   * the first step. The writer and its buffer must serve nothing else meanwhile.
   */
  *writeInSteps(
    number: number,
    parts: readonly GroupPart[],
    salt: bigint,
    stepBytes: number,
  ): Gradual<readonly (readonly Uint8Array[])[]> {
    this.#head(number, parts, salt);
    const all = parts.flatMap(({ runs }, summary) => runs.map((run) => ({ ...run, summary })));
    // Growing the buffer later would copy all of it in one step.
    this.#grow(2 * (this.#length + sectorBytes) + entryBytesOf(parts, minBorrowedBytes));
    let bytes = 0;
    for (const { summary, entries, previousTerm } of all) {
      for (const [at, entry] of entries.entries()) {
        this.#entry(summary, entry, entries[at - 1]?.term ?? previousTerm);
        bytes += entry.bytes.length + entryOverhead;
        if (bytes >= stepBytes) {
          bytes = 0;
          this.#seal();
          yield;
        }
      }
    }
    return slicesOf(this.#tail(), stepBytes);
  }

  /** Releases a buffer that has grown beyond `max` bytes. */
  trim(max: number): void {
    if (this.#partsOf === null) {
      clearList(this.#parts);
    }
    if (this.#bytes.length > max && this.#bytes !== this.#usual) {
      this.#bytes = this.#usual;
      this.#view = viewOf(this.#usual);
    }
  }

  #head(number: number, parts: readonly GroupPart[], salt: bigint): void {
    this.#length = 0;
    this.#borrowedBytes = 0;
    this.#sealed = 0;
    this.#salt = salt;
    const writer = this.#writer;
    writer.clear();
    writer.repeat(0, 0, fixedBytes);
    writer.number(number);
    writer.number(parts.length);
    for (const { summary } of parts) {
      writeSummary(writer, summary);
    }
    this.#record(batchKind.head, noBytes);
    this.#headEnd = this.#length;
  }

  #tail(): readonly Uint8Array[] {
    const headEnd = this.#headEnd;
    this.#fill(headEnd);
    const at = this.#begin(batchKind.tail, headEnd - recordOverhead);
    this.#view.setUint32(contentAt, this.#length + this.#borrowedBytes, true);
    if (this.#sealed > 0) {
      this.#checksum.seal(this.#bytes, this.#view, 0, headEnd, this.#salt);
    }
    this.#bytes.copyWithin(at, contentAt, headEnd);
    this.#seal();
    return this.#takeParts();
  }

  #seal(): void {
    this.#checksum.seal(this.#bytes, this.#view, this.#sealed, this.#length, this.#salt);
    this.#sealed = this.#length;
  }

  #entry(summary: number, entry: Entry, previousTerm: number): void {
    const writer = this.#writer;
    writer.clear();
    writer.number(summary);
    writer.number(entry.index);
    writer.number(entry.term);
    writer.number(previousTerm);
    writer.byte(entry.kind);
    const bytes = this.#sealer === null ? entry.bytes : this.#sealer.seal(entry.bytes);
    if (bytes.length < minBorrowedBytes) {
      this.#record(batchKind.entry, bytes);
    } else {
      this.#borrow(bytes);
    }
  }

  /** Adds an entry record whose payload stays where it is. */
  #borrow(bytes: Uint8Array): void {
    const start = this.#length;
    this.#seal();
    this.#record(batchKind.entry, noBytes);
    this.#view.setUint32(start, this.#length - start + bytes.length, true);
    const at = this.#length - checksumBytes;
    const prefix = this.#bytes.subarray(start, at);
    const joined = entryBuffers.withPrefix(prefix, bytes);
    const sum =
      joined === null ? this.#checksum.ofParts([prefix, bytes]) : this.#checksum.ofLong(joined);
    this.#view.setBigUint64(at, sum ^ this.#salt, true);
    this.#borrowed.push({ at, bytes });
    this.#borrowedBytes += bytes.length;
    this.#sealed = this.#length;
  }

  #takeParts(): readonly Uint8Array[] {
    const parts = this.#parts;
    // Batches are padded, so a small one usually has the length of the one before.
    const isSame = this.#partsOf === this.#bytes && parts[0]?.length === this.#length;
    if (isSame && this.#borrowed.length === 0) {
      return parts;
    }
    this.#partsOf = this.#borrowed.length === 0 && this.#bytes === this.#usual ? this.#usual : null;
    clearList(parts);
    let start = 0;
    for (const { at, bytes } of this.#borrowed) {
      parts.push(this.#bytes.subarray(start, at), bytes);
      start = at;
    }
    parts.push(this.#bytes.subarray(start, this.#length));
    clearList(this.#borrowed);
    return parts;
  }

  /** Adds padding so that the tail starts in a later sector than the one in which the head ends. */
  #fill(headEnd: number): void {
    const free = Math.ceil(headEnd / sectorContentBytes) * sectorContentBytes;
    const missing = free - (this.#length + this.#borrowedBytes);
    if (missing > 0) {
      const at = this.#begin(batchKind.filler, missing);
      this.#bytes.fill(fillerByte, at, at + missing);
    }
  }

  /** Adds a record that contains the output of `#writer`, followed by `payload`. */
  #record(kind: number, payload: Uint8Array): void {
    const { length } = this.#writer;
    const at = this.#begin(kind, length + payload.length);
    this.#writer.copyTo(this.#bytes, at);
    this.#bytes.set(payload, at + length);
  }

  /** Adds a record and returns the offset of its content, which the caller writes. */
  #begin(kind: number, contentBytes: number): number {
    const at = this.#length;
    this.#length += recordOverhead + contentBytes;
    this.#grow(this.#length);
    this.#view.setUint32(at, recordOverhead + contentBytes, true);
    this.#bytes[at + 4] = kind;
    return at + contentAt;
  }

  #grow(length: number): void {
    if (length > this.#bytes.length) {
      const grown = new Uint8Array(Math.max(length, this.#bytes.length * 2));
      grown.set(this.#bytes);
      this.#bytes = grown;
      this.#view = new DataView(grown.buffer);
    }
  }
}

/**
 * An upper bound on the size of the entry records, without the payloads of `omittedBytes` or more.
 */
export function entryBytesOf(
  parts: readonly GroupPart[],
  omittedBytes: number = Number.POSITIVE_INFINITY,
): number {
  let total = 0;
  for (const { runs } of parts) {
    for (const { entries } of runs) {
      for (const { bytes } of entries) {
        total += entryOverhead + (bytes.length < omittedBytes ? bytes.length : 0);
      }
    }
  }
  return total;
}

/** Divides consecutive parts into slices that fill whole blocks, without copying. */
function slicesOf(parts: readonly Uint8Array[], bytes: number): Uint8Array[][] {
  const sliceBytes = Math.ceil(bytes / blockContentBytes) * blockContentBytes;
  let slice: Uint8Array[] = [];
  const slices = [slice];
  let left = sliceBytes;
  for (const part of parts) {
    for (let at = 0; at < part.length;) {
      if (left === 0) {
        slice = [];
        slices.push(slice);
        left = sliceBytes;
      }
      const length = Math.min(left, part.length - at);
      slice.push(part.subarray(at, at + length));
      at += length;
      left -= length;
    }
  }
  return slices;
}

function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** Returns the content of the verified record at `at`, without its length, kind and checksum. */
export function contentOf(bytes: Uint8Array, view: DataView, at: number): Uint8Array {
  return bytes.subarray(at + contentAt, at + view.getUint32(at, true) - checksumBytes);
}

/** Decodes the content of a head or tail record. */
export function readHead(content: Uint8Array): BatchHead {
  const view = viewOf(content);
  const reader = new VarintReader(content.subarray(fixedBytes));
  const number = reader.number();
  const summaries: GroupSummary[] = [];
  for (let left = reader.number(); left > 0 && !reader.isBroken; left--) {
    summaries.push(readSummary(reader));
  }
  throwIfBroken(reader);
  const empty = view.getUint32(4, true) % trialUnit;
  return { length: view.getUint32(0, true), empty, number, summaries };
}

/** Decodes an entry record. The entry's bytes are a view into `content` and are not decrypted. */
export function readEntry(content: Uint8Array): BatchEntry {
  const reader = new VarintReader(content);
  const summary = reader.number();
  const [index, term, previousTerm] = [reader.number(), reader.number(), reader.number()];
  const kind = reader.byte();
  throwIfBroken(reader);
  const bytes = content.subarray(content.length - reader.bytesLeft);
  return { summary, previousTerm, entry: { index, term, kind, bytes } };
}

/** The file is input, so this is no assertion. The journal then counts as unreadable. */
function throwIfBroken(reader: VarintReader): void {
  if (reader.isBroken) {
    throw new ServerError(
      "EIO",
      "a record of the replication journal has a valid checksum but cannot be decoded",
    );
  }
}

function writeSummary(writer: VarintWriter, summary: GroupSummary): void {
  const { state, snapshotPoint } = summary;
  writer.text(summary.group);
  writer.text(summary.member);
  writer.number(state.term);
  writer.text(state.vote);
  writer.number(state.lostTerm);
  writeSnapshotPoint(writer, snapshotPoint);
  writer.byte(
    (summary.isComplete ? summaryFlag.isComplete : 0) |
      (state.isCaching === true ? summaryFlag.isCaching : 0) |
      (state.hasPartialCopy === true ? summaryFlag.hasPartialCopy : 0),
  );
  writer.number(summary.lastIndex);
  writer.number(summary.lastTerm);
}

function readSummary(reader: VarintReader): GroupSummary {
  const [group, member] = [reader.text(), reader.text() as MemberId];
  const state = {
    term: reader.number(),
    vote: reader.text() as MemberId,
    lostTerm: reader.number(),
  };
  const snapshotPoint = readSnapshotPoint(reader);
  const flags = reader.byte();
  return {
    group,
    member,
    state: {
      ...state,
      ...((flags & summaryFlag.isCaching) !== 0 && { isCaching: true }),
      ...((flags & summaryFlag.hasPartialCopy) !== 0 && { hasPartialCopy: true }),
    },
    snapshotPoint,
    isComplete: (flags & summaryFlag.isComplete) !== 0,
    lastIndex: reader.number(),
    lastTerm: reader.number(),
  };
}
