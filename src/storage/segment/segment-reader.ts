// Loads the blocks of a log's segments from the cache or from disk, verifying every record. Invalid
// records are omitted and logged, and are never returned. A method that takes a `ColdMode` may also
// throw `coldRead`.

import { concatBytes } from "../../base/bytes.ts";
import { atOnce, type Gradual } from "../../base/gradual.ts";
import { Block, blockBytes } from "../block/block.ts";
import type { BlockBuffers } from "../block/block-buffers.ts";
import { BufferLoan } from "../block/buffer-loan.ts";
import { maxSingleReadBytes, type Records } from "../block/single-record.ts";
import { openUnencrypted } from "../crypto/asset-sealer.ts";
import { openedOrNull, type Sealer, tryOpen } from "../crypto/sealing.ts";
import type { LogDeps } from "../log/log-deps.ts";
import {
  checksumBytes,
  fieldOffset,
  recordKind,
  recordOverhead,
  writeUint64,
} from "../log/record.ts";
import { type RecordVisitor, walkRecords } from "../log/record-walk.ts";
import type { ColdMode } from "./cold-reads.ts";
import { ReadAhead } from "./read-ahead.ts";
import { RecordHeads } from "./record-heads.ts";
import type { Segment } from "./segment.ts";
import { decodeFooter, footerTailBytes, type SegmentFooter } from "./segment-footer.ts";
import { headerBytes } from "./segment-header.ts";
import { SegmentTable, TableBuilder } from "./segment-table.ts";
import { decodeHeads } from "./stored-heads.ts";

export type RecordVisit = (bytes: Uint8Array, view: DataView, at: number) => void;

/** The number of sequences that are tried on a record whose sequence field may be damaged. */
const triedSequences = 256;
/** The number of bytes read from the end of a file to find its footer. Most footers fit. */
const footerGuess = 16 * 1024;

/** A scan reads this many bytes per step. */
const scanStepBytes = 128 * 1024;

/** Probes read into this buffer, whose contents are never used. */
const discarded: Uint8Array = new Uint8Array(maxSingleReadBytes);

export interface ScanEnd {
  /** The file offset from which only zeros follow. */
  readonly end: number;
  /** The bytes from the first invalid record on. All damaged ranges refer to them. */
  readonly rest: Uint8Array;
}

export class SegmentReader {
  readonly #deps: LogDeps;
  readonly #sealer: Pick<Sealer, "open">;
  /** The file offset of the block that `singleRecord` read last. */
  #singleStart = -1;
  salt: bigint;
  readonly heads: RecordHeads;

  constructor(deps: LogDeps, sealer: Sealer | null, salt: bigint) {
    this.#deps = deps;
    // A stream whose compression was turned off has no sealer, but may still have compressed
    // frames.
    this.#sealer = sealer ?? {
      open: (bytes, allocate) => openUnencrypted(bytes, deps.s2, allocate),
    };
    this.salt = salt;
    this.heads = new RecordHeads(deps);
  }

  /** Throws DiskError. */
  block(segment: Segment, entry: number, mode: ColdMode = "blocking"): Block {
    segment.wasRead = true;
    const cached = segment.blocks.get(entry);
    if (cached !== undefined) {
      cached.wasUsed = true;
      return cached;
    }
    const block = this.#load(segment, entry, this.#deps.cache.buffers, mode);
    this.keep(segment, entry, block);
    return block;
  }

  /**
   * Reads one message without loading its block. Returns null if the block should be used instead:
   * it is cached, sealed, large or damaged, or the previous call read it too. Throws DiskError.
   */
  singleRecord(segment: Segment, sequence: number): Records | null {
    if (segment.isSealed || segment.restored !== null) {
      return null;
    }
    const table = this.table(segment);
    const entry = table.find(sequence);
    if (entry < 0 || segment.blocks.has(entry)) {
      return null;
    }
    const start = table.offsetOf(entry);
    const length = table.endOf(entry) - start;
    if (start === this.#singleStart || length <= 0 || length > maxSingleReadBytes) {
      return null;
    }
    this.#singleStart = start;
    segment.wasRead = true;
    const { cache, files, checksum } = this.#deps;
    cache.single.read(files, segment.path, start, length);
    return cache.single.select(sequence, checksum, this.salt) ? cache.single : null;
  }

  /**
   * Throws `coldRead` if `singleRecord` would wait for the disk. Returns false if it would leave
   * the message to its block.
   */
  probeSingle(segment: Segment, sequence: number): boolean {
    const table = this.table(segment, "background");
    const entry = table.find(sequence);
    if (segment.isSealed || segment.restored !== null || entry < 0 || segment.blocks.has(entry)) {
      return false;
    }
    const start = table.offsetOf(entry);
    const length = table.endOf(entry) - start;
    const isSingle = length > 0 && length <= maxSingleReadBytes;
    if (isSingle) {
      this.#deps.coldReads.read(segment, discarded, length, start, "background");
    }
    return isSingle;
  }

  /** Like `block`, but does not add the block to the cache. */
  uncached(segment: Segment, entry: number, mode: ColdMode = "blocking"): Block {
    return segment.blocks.get(entry) ?? this.#load(segment, entry, null, mode);
  }

  /** Like `uncached`, but the block is valid only until the next read of any log. */
  borrowed(segment: Segment, entry: number, mode: ColdMode = "blocking"): Block {
    const { scratch } = this.#deps.cache.buffers;
    return segment.blocks.get(entry) ?? this.#load(segment, entry, null, mode, scratch);
  }

  /** Reads the block from the file even if it is cached. Throws DiskError. */
  fromDisk(segment: Segment, entry: number): Block {
    return this.#load(segment, entry, null);
  }

  /** Adds a block to the cache, which may evict it later. */
  keep(segment: Segment, entry: number, block: Block): void {
    if (block.isCached) {
      return;
    }
    block.isCached = true;
    segment.blocks.set(entry, block);
    block.onEvict = () => {
      segment.blocks.delete(entry);
    };
    block.measure();
    this.#deps.cache.add(block);
  }

  /** Throws DiskError. */
  table(segment: Segment, mode: ColdMode = "blocking"): SegmentTable {
    const { table } = segment;
    if (table !== null) {
      table.wasUsed = true;
      return table;
    }
    const found = this.footer(segment, mode)?.table ?? this.#walkedTable(segment);
    // The new table may have different block boundaries from the previous one.
    this.forgetBlocks(segment);
    this.keepTable(segment, found);
    return found;
  }

  /**
   * Loads the stored page that has the head of this sequence. Returns the end of that page, or
   * `from` if there is none. Throws DiskError.
   */
  loadHeads(segment: Segment, from: number, mode: ColdMode): number {
    const table = this.table(segment, mode);
    const stored = table.heads.find(({ first, end }) => from >= first && from < end);
    // A replica that had diverged has the heads of other messages under the restored sequences.
    if (stored === undefined || segment.restored !== null) {
      return from;
    }
    if (this.heads.pageOf(from) !== null) {
      return stored.end;
    }
    const { offset, length } = stored;
    const page = decodeHeads(
      this.bytes(segment, offset, offset + length, mode === "ahead" ? "background" : mode),
      segment.isSealed ? this.#sealer : null,
      this.salt,
      this.#deps.checksum,
      this.heads.onUnloaded,
    );
    if (page === null) {
      table.heads = table.heads.filter((other) => other !== stored);
      return from;
    }
    this.heads.addLoaded(page);
    return stored.end;
  }

  /**
   * Reads the uncached blocks from that of `from` on with one system call, at most up to the last
   * one before `below`. Returns null if the first must be read by itself. Never throws.
   */
  readUncached(segment: Segment, from: number, below: number): ReadAhead | null {
    const { table } = segment;
    const entry = table?.find(from) ?? -1;
    if (table === null || entry < 0 || segment.blocks.has(entry) || !ReadAhead.suits(segment, 0)) {
      return null;
    }
    const records = new ReadAhead(this.#deps);
    const wantedBytes = table.endOf(table.find(below - 1)) - table.offsetOf(entry);
    records.addUncached(segment, table, entry, wantedBytes, this.salt);
    return records;
  }

  /**
   * Has the page cache load some blocks from that of `from` on, at most up to the last one before
   * `below`. Returns the sequence after them. Throws DiskError.
   */
  probeBlocks(segment: Segment, from: number, below: number, mode: ColdMode): number {
    const { cache, coldReads } = this.#deps;
    const table = this.table(segment, mode);
    const first = table.find(from);
    if (first < 0) {
      return from;
    }
    const { scratch } = cache.buffers;
    const last = table.find(below - 1);
    const start = table.offsetOf(first);
    const isCached = segment.blocks.has(first);
    let next = first + 1;
    while (
      next <= last &&
      segment.blocks.has(next) === isCached &&
      (isCached || table.endOf(next) - start <= scratch.length)
    ) {
      next++;
    }
    const length = table.endOf(next - 1) - start;
    if (length > scratch.length) {
      this.block(segment, first, mode);
    } else if (!isCached && length > 0) {
      coldReads.probe(segment, scratch, length, start, mode);
    }
    return next < table.count ? table.firstOf(next) : segment.lastSequence + 1;
  }

  /** Evicts a block if it is cached and has no unwritten records. */
  evict(segment: Segment, entry: number): void {
    const block = segment.blocks.get(entry);
    if (block?.isCached && !block.isPinned) {
      this.#deps.cache.remove(block);
      block.evict();
    }
  }

  forgetBlocks(segment: Segment): void {
    for (const block of segment.blocks.values()) {
      this.#deps.cache.remove(block);
      block.leave();
    }
    segment.blocks.clear();
  }

  keepTable(segment: Segment, table: SegmentTable): void {
    segment.table = table;
    table.onEvict = () => {
      segment.table = null;
    };
    this.#deps.cache.add(table);
  }

  /** Returns null if the segment's footer is missing or damaged. */
  footer(segment: Segment, mode: ColdMode = "blocking"): SegmentFooter | null {
    const size = this.#deps.files.file(segment.path).size();
    const start = Math.max(headerBytes, size - footerGuess);
    let tail = this.bytes(segment, start, size, mode);
    if (tail.length < recordOverhead + footerTailBytes) {
      return null;
    }
    const tailView = new DataView(tail.buffer, tail.byteOffset, tail.byteLength);
    const length = tailView.getUint32(tail.length - footerTailBytes, true);
    if (length < recordOverhead || length > size - headerBytes) {
      return null;
    }
    tail =
      length <= tail.length
        ? tail.subarray(tail.length - length)
        : this.bytes(segment, size - length, size, mode);
    const view = new DataView(tail.buffer, tail.byteOffset, tail.byteLength);
    const isSound =
      view.getUint32(0, true) === length &&
      this.#deps.checksum.isSound(tail, view, 0, tail.length, this.salt);
    return isSound ? decodeFooter(tail, size - length) : null;
  }

  /**
   * Visits the records in the bytes from `start` on. Returns the offset at which only zeros follow.
   */
  walk(bytes: Uint8Array, start: number, visitor: RecordVisitor): number {
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    return walkRecords(
      bytes,
      view,
      { start, end: bytes.length },
      this.salt,
      this.#deps.checksum,
      visitor,
    );
  }

  /**
   * Like `walk` for a range of a file. Up to the first invalid record, it reads in steps and into
   * one buffer. Throws DiskError.
   */
  *scan(segment: Segment, from: number, to: number, visitor: RecordVisitor): Gradual<ScanEnd> {
    const { files, checksum } = this.#deps;
    let bytes = new Uint8Array(Math.min(scanStepBytes, Math.max(0, to - from)));
    let origin = from;
    while (origin < to) {
      const view = new DataView(bytes.buffer);
      const count = files.read(segment.path, bytes, 0, Math.min(bytes.length, to - origin), origin);
      const valid = checksum.check(bytes, view, 0, count, this.salt);
      if (valid > 0) {
        visitor.moved?.(origin);
        visitEach(bytes, view, valid, visitor);
        origin += valid;
        yield;
        continue;
      }
      const length = count < recordOverhead ? 0 : view.getUint32(0, true);
      if (length <= bytes.length || length > to - origin) {
        break;
      }
      bytes = new Uint8Array(length + scanStepBytes);
    }
    const rest = origin < to ? this.bytes(segment, origin, to) : bytes.subarray(0, 0);
    visitor.moved?.(origin);
    return { end: origin + this.walk(rest, 0, visitor), rest };
  }

  /**
   * Like `walk`, but visits the records inside sealed frames. `onDamaged` gets the start of each
   * invalid range.
   */
  walkOpened(
    bytes: Uint8Array,
    start: number,
    visit: RecordVisit,
    onDamaged?: (from: number) => void,
  ): number {
    return this.walk(bytes, start, {
      record: (outer, view, at) => this.each(outer, view, at, visit),
      damaged: (_bytes, _view, from) => onDamaged?.(from),
    });
  }

  /**
   * Visits a record or, for a sealed frame, the records inside it. Returns false if the frame
   * cannot be opened.
   */
  each(bytes: Uint8Array, view: DataView, at: number, visit: RecordVisit): boolean {
    if (bytes[at + fieldOffset.kind] !== recordKind.sealed) {
      visit(bytes, view, at);
      return true;
    }
    const opened = this.#opened(bytes, view, at);
    if (opened === null) {
      return false;
    }
    const inner = new DataView(opened.buffer);
    for (let offset = 0; offset < opened.length; offset += inner.getUint32(offset, true)) {
      visit(opened, inner, offset);
    }
    return true;
  }

  /**
   * Searches from `first` for a sequence that gives the record at `from` a valid checksum. Returns
   * 0 if none is found.
   */
  sequenceThatFits(bytes: Uint8Array, from: number, to: number, first: number): number {
    const record = bytes.slice(from, to);
    if (record.length < recordOverhead) {
      return 0;
    }
    const view = new DataView(record.buffer);
    const { checksum } = this.#deps;
    for (let sequence = first; sequence < first + triedSequences; sequence++) {
      writeUint64(view, fieldOffset.sequence, sequence);
      if (checksum.isSound(record, view, 0, record.length, this.salt)) {
        return sequence;
      }
    }
    return 0;
  }

  /**
   * Returns the records inside a sealed frame, or null if it cannot be opened or any of them is
   * invalid.
   */
  #opened(bytes: Uint8Array, view: DataView, at: number): Uint8Array | null {
    const opened = openedOrNull(this.#sealer, frameContent(bytes, view, at));
    return opened !== null && this.#areSound(opened) ? opened : null;
  }

  #areSound(records: Uint8Array): boolean {
    const view = new DataView(records.buffer, records.byteOffset, records.length);
    return (
      this.#deps.checksum.check(records, view, 0, records.length, this.salt) === records.length
    );
  }

  /**
   * Opens the usual block of a sealed segment, which is one valid frame, into a pooled buffer.
   * Returns null for any other block.
   */
  #openedBlock(bytes: Uint8Array, view: DataView, buffers: BlockBuffers): Block | null {
    const isOneFrame =
      bytes[fieldOffset.kind] === recordKind.sealed &&
      view.getUint32(0, true) === bytes.length &&
      this.#deps.checksum.isSound(bytes, view, 0, bytes.length, this.salt);
    if (!isOneFrame) {
      return null;
    }
    const loan = new BufferLoan(buffers);
    const opened = tryOpen(this.#sealer, frameContent(bytes, view, 0), loan.allocate);
    let block: Block | null = null;
    if (opened !== null && this.#areSound(opened)) {
      const pooled = loan.keep(opened);
      block = Block.ofOpened(pooled ?? opened.slice(), opened.length, pooled && buffers);
    }
    loan.end();
    return block;
  }

  /** Reads the file from `start` to `end`, or to the end of the file if that comes first. */
  bytes(segment: Segment, start: number, end: number, mode: ColdMode = "blocking"): Uint8Array {
    const bytes = new Uint8Array(Math.max(0, end - start));
    const count = this.#deps.coldReads.read(segment, bytes, bytes.length, start, mode);
    return count < bytes.length ? bytes.subarray(0, count) : bytes;
  }

  #load(
    segment: Segment,
    entry: number,
    buffers: BlockBuffers | null,
    mode: ColdMode = "blocking",
    scratch?: Uint8Array<ArrayBuffer>,
  ): Block {
    const table = this.table(segment);
    const { checksum, coldReads } = this.#deps;
    const start = table.offsetOf(entry);
    const length = Math.max(0, table.endOf(entry) - start);
    // Allocate small blocks at their exact size, so that a small stream does not occupy a full
    // pooled buffer.
    const isTaken = buffers !== null && length >= blockBytes / 2;
    const lent = scratch !== undefined && length <= scratch.length ? scratch : null;
    const buffer = isTaken ? buffers.take(length) : (lent ?? new Uint8Array(length));
    let count: number;
    try {
      count = coldReads.read(segment, buffer, length, start, mode);
    } catch (failure) {
      if (isTaken) {
        buffers.give(buffer);
      }
      throw failure;
    }
    const bytes = buffer.subarray(0, count);
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    if (
      !segment.isSealed &&
      checksum.check(bytes, view, 0, bytes.length, this.salt) === bytes.length
    ) {
      return Block.of(buffer, count, buffers);
    }
    const block =
      (buffers && this.#openedBlock(bytes, view, buffers)) ?? this.#gathered(segment, bytes);
    if (isTaken) {
      buffers.give(buffer);
    }
    return block;
  }

  #gathered(segment: Segment, bytes: Uint8Array): Block {
    const gathered = new Gathered(this);
    this.walk(bytes, 0, gathered);
    const isDamaged = gathered.damagedBytes > 0;
    if (isDamaged && !segment.isDamaged) {
      this.#deps.log.error(
        `JetStream: skipping ${gathered.damagedBytes} damaged bytes in ${segment.path}`,
      );
    }
    const whole = gathered.joined();
    const block = Block.ofOpened(whole, whole.length, null);
    block.isDamaged = isDamaged;
    return block;
  }

  /** Builds the block table of a segment without a footer by scanning it. Throws DiskError. */
  #walkedTable(segment: Segment): SegmentTable {
    const builder = new TableBuilder(new SegmentTable(), segment.firstSequence, headerBytes);
    atOnce(this.scan(segment, headerBytes, segment.end, builder));
    builder.table.end = segment.end;
    return builder.table;
  }
}

function frameContent(bytes: Uint8Array, view: DataView, at: number): Uint8Array {
  return bytes.subarray(at + fieldOffset.content, at + view.getUint32(at, true) - checksumBytes);
}

function visitEach(bytes: Uint8Array, view: DataView, end: number, visitor: RecordVisitor): void {
  for (let at = 0; at < end; at += view.getUint32(at, true)) {
    visitor.record(bytes, view, at);
  }
}

/** Concatenates the valid records of a damaged or sealed block. */
class Gathered implements RecordVisitor {
  readonly #reader: SegmentReader;
  readonly #parts: Uint8Array[] = [];
  /** The last opened frame. It has a buffer of its own. */
  #frame: Uint8Array | null = null;
  damagedBytes = 0;

  constructor(reader: SegmentReader) {
    this.#reader = reader;
  }

  record(bytes: Uint8Array, view: DataView, at: number): void {
    const isOpen = this.#reader.each(bytes, view, at, (inner, innerView, offset) => {
      if (inner === bytes) {
        this.#parts.push(inner.subarray(offset, offset + innerView.getUint32(offset, true)));
      } else if (offset === 0) {
        this.#parts.push(inner);
        this.#frame = inner;
      }
    });
    if (!isOpen) {
      this.damagedBytes += view.getUint32(at, true);
    }
  }

  damaged(_bytes: Uint8Array, _view: DataView, from: number, to: number): void {
    this.damagedBytes += to - from;
  }

  /** Returns the records in a buffer of their own. */
  joined(): Uint8Array<ArrayBuffer> {
    const frame = this.#parts.length === 1 ? this.#frame?.buffer : null;
    return frame instanceof ArrayBuffer ? new Uint8Array(frame) : concatBytes(this.#parts);
  }
}
