// Takes a file store's local messages out of its index and out of its log's counts. The oldest
// messages leave as a range, and are described by their heads (storage/segment/record-heads.ts), so
// a stream at its limit does not read them.

import type { Block } from "../../../storage/block/block.ts";
import type { Records } from "../../../storage/block/single-record.ts";
import {
  fieldOffset,
  readUint64,
  recordKind,
  recordOverhead,
} from "../../../storage/log/record.ts";
import type { SegmentedLog } from "../../../storage/log/segmented-log.ts";
import { type HeadPage, RecordHead } from "../../../storage/segment/head-page.ts";
import { type MessageIndex, unknownNeighbour } from "../index/message-index.ts";
import { fillViewFromHead, sequenceBack } from "../index/record-view.ts";
import { maxBatchMessages, maxBatchSpan, RemovalBatch } from "../index/removal-batch.ts";
import { type CostKind, messageCost } from "../message-cost.ts";
import { MessageView } from "../message-view.ts";
import type { SubjectFilter } from "../subject-filter.ts";
import type { ReadErrorLog } from "../unreadable.ts";
import type { LostList } from "./lost-list.ts";

/** Heads are prepared up to this many sequences after the first message. */
const maxHeadsAhead = maxBatchMessages;
/** The share of gaps is taken from at least this many sequences. */
const minSampledSequences = 64;
/** A shorter range costs less to read than a page of stored heads. */
const minLoadedSequences = 256;

const readHead: RecordHead = new RecordHead();
const view: MessageView = new MessageView();

export interface LocalRemovalDeps {
  readonly log: SegmentedLog;
  readonly index: MessageIndex;
  readonly lost: LostList;
  readonly cost: CostKind;
  readonly readErrors: ReadErrorLog;
}

export class LocalRemoval {
  readonly #deps: LocalRemovalDeps;
  /** The page of heads that the current walk is reading. */
  #page: HeadPage | null = null;
  /** The block that the current walk is reading, and the offset of its next record. */
  #block: Block | null = null;
  #at = 0;

  constructor(deps: LocalRemovalDeps) {
    this.#deps = deps;
  }

  /**
   * See `MessageStore.prepareRemoval`. The message at `below` is included, because its time becomes
   * the stream's first.
   */
  prepare(below: number): void {
    const { index, log } = this.#deps;
    const { firstSequence: first, lastSequence } = index.state;
    const last = Math.min(below, lastSequence, first + maxHeadsAhead);
    if (last < log.list.reader.heads.preparedBelow) {
      return;
    }
    // A range that consists mostly of gaps is cheaper to read message by message.
    const sampled = Math.min(lastSequence, Math.max(last, first + minSampledSequences));
    if (2 * index.countBetween(first, sampled) > sampled - first) {
      log.list.prepareHeads(first, last);
    }
  }

  /**
   * Removes a message. If it is the first, some or all of those below `below` follow. Returns
   * false, and changes nothing, if the message's record is missing. Throws UnreadableError, also
   * without a change.
   */
  remove(sequence: number, erases: boolean, below: number): boolean {
    const { index, log } = this.#deps;
    const isFirst = sequence === index.state.firstSequence;
    if (isFirst && !erases) {
      this.prepare(below);
    }
    // An erasure needs the record itself, so a damaged one must be noticed.
    const kept = erases ? null : log.list.reader.heads.find(sequence);
    const head = kept ?? this.#read(sequence, isFirst);
    if (head === null) {
      return false;
    }
    if (!isFirst) {
      log.remove(sequence, this.#unindex(head));
      log.list.reader.heads.onRemoved(sequence);
    } else if (
      below === sequence + 1 ||
      !this.takesBatches ||
      !this.#removeRange(sequence, below)
    ) {
      log.uncount(sequence, this.#unindex(head));
    }
    return true;
  }

  /** See `MessageStore.endOfBytes`. */
  endOfBytes(maxBytes: number, below: number): number {
    const { index, log } = this.#deps;
    let sequence = index.state.firstSequence;
    const segment = log.list.segmentOf(sequence);
    // A record is longer than the cost of its message.
    if (segment !== null && segment.liveBytes <= maxBytes) {
      return Math.min(below, segment.lastSequence + 1);
    }
    this.prepare(below);
    for (let left = maxBytes; sequence < below; sequence = index.nextPresent(sequence + 1)) {
      const head = this.#headOf(sequence, true);
      left -= head === null ? Number.POSITIVE_INFINITY : this.#costOf(head);
      if (left < 0) {
        break;
      }
    }
    this.#endWalk();
    return Math.min(below, sequence);
  }

  /** Whether the messages can be removed in batches, which skip the checks for lost ones. */
  get takesBatches(): boolean {
    return this.#deps.index.takesBatches && this.#deps.lost.kept.size === 0;
  }

  /**
   * Removes the matches among some or all messages from `from`, which must be present, to before
   * `below`. `beforeRemoval` is called for each. Returns the sequence at which to continue, which
   * is `from` if that message cannot be read.
   */
  removeMatching(
    filter: SubjectFilter,
    from: number,
    below: number,
    beforeRemoval: (sequence: number) => void,
  ): number {
    const { index, log } = this.#deps;
    const batch = RemovalBatch.begin(from, filter);
    const next = this.#collect(batch, from, below);
    for (let position = 0; position < batch.size; position++) {
      beforeRemoval(batch.sequenceAt(position));
    }
    if (batch.size > 0) {
      index.removedBatch(batch);
    }
    for (let position = 0; position < batch.size; position++) {
      const sequence = batch.sequenceAt(position);
      log.remove(sequence, batch.lengthAt(position));
      log.list.reader.heads.onRemoved(sequence);
    }
    return next;
  }

  /**
   * Stops at the end of the segment, and at a message that cannot be read. Returns false if that is
   * the first one.
   */
  #removeRange(first: number, below: number): boolean {
    const { index, log } = this.#deps;
    const last = log.list.segmentOf(first)?.lastSequence ?? first;
    const batch = RemovalBatch.begin(first, null);
    this.#collect(batch, first, Math.min(below, last + 1));
    if (batch.size > 0) {
      index.removedBatch(batch);
      log.uncount(first, batch.totalLength, batch.size);
    }
    return batch.size > 0;
  }

  /**
   * Adds messages to the batch until it is full or one cannot be read. Returns the sequence at
   * which it has stopped.
   */
  #collect(batch: RemovalBatch, from: number, below: number): number {
    const { index } = this.#deps;
    const end = Math.min(below, from + maxBatchSpan, index.state.lastSequence + 1);
    const isLong = end - from >= minLoadedSequences;
    const { reportsRemovals } = index;
    let sequence = from;
    for (; sequence < end && !batch.isFull; sequence = index.nextPresent(sequence + 1)) {
      const head = this.#headOf(sequence, isLong);
      if (head === null) {
        break;
      }
      const isShared = isLong && this.#page !== null;
      if (batch.add(head, this.#costOf(head), head.length, isShared) && reportsRemovals) {
        fillViewFromHead(view, head);
        index.willRemove(view);
      }
    }
    this.#endWalk();
    return sequence;
  }

  #costOf({ length, subjectLength, headerLength }: RecordHead): number {
    const bodyLength = (length - recordOverhead - subjectLength - headerLength) | 0;
    return messageCost(this.#deps.cost, subjectLength, headerLength, bodyLength) | 0;
  }

  /**
   * Continues a walk over ascending sequences, which `#endWalk` must end. Returns null if the
   * record is missing or cannot be read.
   */
  #headOf(sequence: number, loadsHeads: boolean): RecordHead | null {
    const page = this.#page;
    if (page !== null && sequence < page.end && page.find(sequence, readHead)) {
      return readHead;
    }
    this.#page = null;
    return this.#nextInBlock(sequence) ?? this.#find(sequence, loadsHeads);
  }

  #endWalk(): void {
    this.#page = null;
    this.#block = null;
  }

  /** Returns null unless the message is in the rest of the block that `#find` has read. */
  #nextInBlock(sequence: number): RecordHead | null {
    const block = this.#block;
    while (block !== null && this.#at < block.used) {
      const at = this.#at;
      this.#at = at + block.view.getInt32(at + fieldOffset.length, true);
      const isMessage = block.bytes[at + fieldOffset.kind] === recordKind.message;
      if (isMessage && readUint64(block.view, at + fieldOffset.sequence) === sequence) {
        return readHead.read(block, at);
      }
    }
    this.#block = null;
    return null;
  }

  #find(sequence: number, loadsHeads: boolean): RecordHead | null {
    const { log, readErrors } = this.#deps;
    const { heads } = log.list.reader;
    if (loadsHeads && heads.find(sequence) === null) {
      log.list.loadUncachedHeads(sequence);
    }
    const kept = heads.find(sequence);
    if (kept !== null) {
      this.#page = heads.pageOf(sequence);
      return kept;
    }
    try {
      this.#block = log.list.blockOf(sequence);
    } catch (failure) {
      readErrors.report(failure);
    }
    this.#at = 0;
    return this.#nextInBlock(sequence);
  }

  /** Returns the length of the record. */
  #unindex(head: RecordHead): number {
    const { index, lost, cost } = this.#deps;
    const { sequence, length, back } = head;
    fillViewFromHead(view, head);
    const bytes = messageCost(cost, view.subjectLength, view.headerLength, view.bodyLength);
    index.removed(view, bytes, sequenceBack(sequence, back), unknownNeighbour);
    lost.release(sequence);
    return length;
  }

  #read(sequence: number, isFirst: boolean): RecordHead | null {
    const { log, readErrors } = this.#deps;
    let records: Records | null;
    try {
      records = isFirst ? log.list.blockOf(sequence) : log.list.isolatedRecord(sequence);
    } catch (failure) {
      throw readErrors.report(failure);
    }
    const at = records?.find(sequence) ?? -1;
    return records === null || at < 0 ? null : readHead.read(records, at);
  }
}
