// Takes a file store's local messages out of its index and out of its log's counts. The oldest
// messages leave as a range, and are described by their heads (storage/segment/record-heads.ts), so
// a stream at its limit does not read them.

import type { Records } from "../../../storage/block/single-record.ts";
import type { SegmentedLog } from "../../../storage/log/segmented-log.ts";
import { RecordHead } from "../../../storage/segment/head-page.ts";
import { type MessageIndex, unknownNeighbour } from "../index/message-index.ts";
import { fillViewFromHead, sequenceBack } from "../index/record-view.ts";
import { type CostKind, messageCost } from "../message-cost.ts";
import { MessageView } from "../message-view.ts";
import { type ReadErrorLog, unavailableOrRethrow } from "../unreadable.ts";
import type { LostList } from "./lost-list.ts";

/** Heads are prepared up to this many sequences after the first message. */
const maxHeadsAhead = 2048;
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
    } else if (below === sequence + 1) {
      log.uncount(sequence, this.#unindex(head));
    } else {
      this.#removeRange(head, below);
    }
    return true;
  }

  /** Stops at the end of the segment, and at a message that cannot be read. */
  #removeRange(first: RecordHead, below: number): void {
    const { index, log } = this.#deps;
    const { state } = index;
    const { sequence } = first;
    const last = log.list.segmentOf(sequence)?.lastSequence ?? sequence;
    const end = Math.min(below, last + 1, sequence + maxHeadsAhead);
    let bytes = 0;
    let count = 0;
    for (let head: RecordHead | null = first; head !== null; count++) {
      bytes += this.#unindex(head);
      head =
        state.firstSequence < end && state.messages > 0 ? this.#next(state.firstSequence) : null;
    }
    log.uncount(sequence, bytes, count);
  }

  #next(sequence: number): RecordHead | null {
    try {
      return this.#deps.log.list.reader.heads.find(sequence) ?? this.#read(sequence, true);
    } catch (failure) {
      unavailableOrRethrow(failure);
      return null;
    }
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
