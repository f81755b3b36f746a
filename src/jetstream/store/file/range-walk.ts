// Adds a range of a file store's local messages to a removal batch. It takes them from pages of
// heads if there are any, and otherwise from their records, which it reads many blocks at a time.

import type { Records } from "../../../storage/block/single-record.ts";
import { fieldOffset, recordKind, recordOverhead } from "../../../storage/log/record.ts";
import type { SegmentedLog } from "../../../storage/log/segmented-log.ts";
import type { HeadPage } from "../../../storage/segment/head-page.ts";
import type { MessageIndex } from "../index/message-index.ts";
import { maxBatchSpan, type RemovalBatch } from "../index/removal-batch.ts";
import { isDenseRange } from "../index/search-costs.ts";
import type { ReadErrorLog } from "../unreadable.ts";

/** A shorter range costs less to read block by block than a page of stored heads. */
export const minLoadedSequences = 256;

const noBytes: Uint8Array = new Uint8Array(0);
const noView: DataView = new DataView(noBytes.buffer);

export interface RangeWalkDeps {
  readonly log: SegmentedLog;
  readonly index: MessageIndex;
  readonly readErrors: ReadErrorLog;
}

export class RangeWalk {
  /** Whether a long range has needed records that were not cached. */
  hasRead = false;
  readonly #deps: RangeWalkDeps;
  readonly #batch: RemovalBatch;
  readonly #below: number;
  readonly #isLong: boolean;
  readonly #readsAhead: boolean;
  /** The walk continues in this page, or else in the records from `#at` to `#end`. */
  #page: HeadPage | null = null;
  #bytes: Uint8Array = noBytes;
  #view: DataView = noView;
  #at = 0;
  #end = 0;

  /** The range begins with `batch.next`, which must be present or after the last message. */
  constructor(deps: RangeWalkDeps, batch: RemovalBatch, below: number) {
    const { index } = deps;
    const from = batch.next;
    this.#deps = deps;
    this.#batch = batch;
    this.#below = Math.min(below, from + maxBatchSpan, index.state.lastSequence + 1);
    this.#isLong = this.#below - from >= minLoadedSequences;
    this.#readsAhead = this.#isLong && isDenseRange(index, from, this.#below);
  }

  /**
   * Adds messages until the batch is full or costs more than `maxCost`, or until one cannot be
   * read. Returns the sequence at which it has stopped.
   */
  run(maxCost: number = Number.POSITIVE_INFINITY): number {
    const { index } = this.#deps;
    const batch = this.#batch;
    let sequence = batch.next;
    let gap = sequence;
    while (sequence < this.#below && !batch.isFull && batch.totalCost <= maxCost) {
      if (sequence >= gap) {
        gap = Math.min(this.#below, index.nextAbsent(sequence));
      }
      batch.next = sequence;
      if (!(this.#continue(sequence, gap) || this.#seek(sequence, gap))) {
        break;
      }
      sequence = batch.next < gap ? batch.next : index.nextPresent(gap);
    }
    return sequence;
  }

  /**
   * Adds some or all messages of a range without gaps. Returns false if the current page or records
   * lack the first one.
   */
  #continue(from: number, below: number): boolean {
    if (this.#page === null) {
      this.#addRecords(from, (below - from) | 0);
    } else {
      this.#page.visit(from, below, this.#batch);
    }
    return this.#batch.next > from;
  }

  /** Like `#continue`, but first finds a page or records that have the message. */
  #seek(from: number, below: number): boolean {
    const { log, readErrors } = this.#deps;
    const { list } = log;
    const { heads } = list.reader;
    if (this.#isLong && heads.pageWith(from) === null) {
      list.loadUncachedHeads(from);
    }
    this.#page = heads.pageWith(from);
    if (this.#page !== null) {
      return this.#continue(from, below);
    }
    const segment = list.segmentOf(from);
    this.hasRead ||= this.#isLong && segment?.blocks.has(segment.table?.find(from) ?? -1) === false;
    const ahead =
      this.#readsAhead && segment ? list.reader.readUncached(segment, from, this.#below) : null;
    this.#point(ahead, ahead?.end ?? 0);
    if (this.#continue(from, below)) {
      return true;
    }
    try {
      const block = list.blockOf(from);
      this.#point(block, block?.used ?? 0);
    } catch (failure) {
      readErrors.report(failure);
    }
    return this.#continue(from, below);
  }

  #point(records: Pick<Records, "bytes" | "view"> | null, end: number): void {
    this.#bytes = records?.bytes ?? noBytes;
    this.#view = records?.view ?? noView;
    this.#at = 0;
    this.#end = end;
  }

  /** Passes over all records that are not the next message. */
  #addRecords(from: number, count: number): void {
    const batch = this.#batch;
    const bytes = this.#bytes;
    const view = this.#view;
    const end = this.#end | 0;
    const high = (from / 2 ** 32) | 0;
    let low = from | 0;
    let left = count | 0;
    let at = this.#at | 0;
    while (at < end && left > 0) {
      const length = view.getInt32(at + fieldOffset.length, true);
      if (
        view.getInt32(at + fieldOffset.sequence, true) === low &&
        view.getInt32(at + fieldOffset.sequence + 4, true) === high &&
        bytes[at + fieldOffset.kind] === recordKind.message
      ) {
        const expiry =
          view.getInt32(at + fieldOffset.expiresMicros, true) |
          view.getInt32(at + fieldOffset.expiresMicros + 4, true);
        const hasRoom = batch.add(
          bytes,
          (at + fieldOffset.content) | 0,
          view.getUint16(at + fieldOffset.subjectLength, true),
          view.getInt32(at + fieldOffset.headerLength, true),
          (length - recordOverhead) | 0,
          expiry !== 0,
          false,
        );
        low = (low + 1) | 0;
        left = hasRoom ? (left - 1) | 0 : 0;
      }
      at = (at + length) | 0;
    }
    this.#at = at;
  }
}
