// Takes a file store's local messages out of its index and out of its log's counts. The oldest
// messages leave as a range, and are described by their heads (storage/segment/record-heads.ts), so
// a stream at its limit does not read them.

import type { Records } from "../../../storage/block/single-record.ts";
import { recordOverhead } from "../../../storage/log/record.ts";
import type { SegmentedLog } from "../../../storage/log/segmented-log.ts";
import { RecordHead } from "../../../storage/segment/head-page.ts";
import { type MessageIndex, unknownNeighbour } from "../index/message-index.ts";
import { fillViewFromHead, sequenceBack } from "../index/record-view.ts";
import { maxBatchMessages, RemovalBatch } from "../index/removal-batch.ts";
import { type CostKind, messageCost } from "../message-cost.ts";
import { MessageView } from "../message-view.ts";
import type { SubjectFilter } from "../subject-filter.ts";
import type { ReadErrorLog } from "../unreadable.ts";
import type { LostList } from "./lost-list.ts";
import { minLoadedSequences, RangeWalk } from "./range-walk.ts";

/** Heads are prepared up to this many sequences after the first message. */
const maxHeadsAhead = maxBatchMessages;
/** The share of gaps is taken from at least this many sequences. */
const minSampledSequences = 64;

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
    const isRange = isFirst && below > sequence + 1 && this.takesBatches;
    if (isFirst && !erases && !(isRange && below - sequence >= minLoadedSequences)) {
      this.prepare(below);
    }
    if (isRange && this.#removeRange(sequence, below)) {
      return true;
    }
    // An erasure needs the record itself, so a damaged one must be noticed.
    const kept = erases ? null : log.list.reader.heads.find(sequence);
    const head = kept ?? this.#read(sequence, isFirst);
    if (head === null) {
      return false;
    }
    const length = this.#unindex(head);
    if (isFirst) {
      log.uncount(sequence, length);
    } else {
      log.remove(sequence, length);
      log.list.reader.heads.onRemoved(sequence, length);
    }
    return true;
  }

  /** See `MessageStore.endOfBytes`. */
  endOfBytes(maxBytes: number, below: number): number {
    const { index, log } = this.#deps;
    const { firstSequence } = index.state;
    const segment = log.list.segmentOf(firstSequence);
    // A record is longer than the cost of its message.
    if (segment !== null && segment.liveBytes <= maxBytes) {
      return Math.min(below, segment.lastSequence + 1);
    }
    const batch = RemovalBatch.begin(firstSequence, null, this.#deps.cost);
    const next = new RangeWalk(this.#deps, batch, below).run(maxBytes);
    let left = maxBytes;
    for (let position = 0; position < batch.size; position++) {
      left -= batch.costAt(position);
      if (left < 0) {
        return batch.sequenceAt(position);
      }
    }
    return Math.min(below, next);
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
    const batch = RemovalBatch.begin(from, filter, this.#deps.cost);
    const next = this.#walkInSegment(batch, below).run();
    if (batch.size === 0) {
      return next;
    }
    for (let position = 0; position < batch.size; position++) {
      beforeRemoval(batch.sequenceAt(position));
    }
    index.removedBatch(batch);
    const { heads } = log.list.reader;
    for (let position = 0; position < batch.size; position++) {
      const sequence = batch.sequenceAt(position);
      log.removeUncounted(sequence, sequence);
      heads.onRemoved(sequence, batch.contentBytesAt(position) + recordOverhead);
    }
    this.#uncount(from, batch);
    return next;
  }

  /**
   * Stops at the end of the segment, and at a message that cannot be read. Returns false if that is
   * the first one.
   */
  #removeRange(first: number, below: number): boolean {
    const { index, log, cost } = this.#deps;
    const batch = RemovalBatch.begin(first, null, cost);
    const walk = this.#walkInSegment(batch, below);
    walk.run();
    if (walk.hasRead) {
      log.list.reader.heads.onRead();
    }
    if (batch.size > 0) {
      index.removedBatch(batch);
      this.#uncount(first, batch);
    }
    return batch.size > 0;
  }

  #walkInSegment(batch: RemovalBatch, below: number): RangeWalk {
    const last = this.#deps.log.list.segmentOf(batch.next)?.lastSequence ?? batch.next;
    return new RangeWalk(this.#deps, batch, Math.min(below, last + 1));
  }

  #uncount(from: number, { contentBytes, size }: RemovalBatch): void {
    this.#deps.log.uncount(from, contentBytes + size * recordOverhead, size);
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
