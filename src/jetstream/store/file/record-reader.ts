// Reads a file store's records by sequence, from the local log or from the tier, without consulting
// the index. A read that fails, or that must wait for a load, throws UnreadableError.

import { type RecordRange, recordLayout } from "../../../base/delivery-batch.ts";
import type { TextBytes } from "../../../base/text-bytes.ts";
import type { Block } from "../../../storage/block/block.ts";
import type { LogDeps } from "../../../storage/log/log-deps.ts";
import { fieldOffset } from "../../../storage/log/record.ts";
import type { SegmentedLog } from "../../../storage/log/segmented-log.ts";
import { coldRead, type Load } from "../../../storage/segment/cold-reads.ts";
import { ReadAhead } from "../../../storage/segment/read-ahead.ts";
import type { FileTier } from "../../tier/local/file-tier.ts";
import type { LazyTier } from "../../tier/local/lazy-tier.ts";
import { RecordPass } from "../index/record-pass.ts";
import {
  backPointer,
  fillView,
  fillViewFromHead,
  messageAt,
  sequenceBack,
} from "../index/record-view.ts";
import { noRecord } from "../index/subject-chains.ts";
import type { MessageView } from "../message-view.ts";
import type { SubjectFilter } from "../subject-filter.ts";
import { loading, type ReadErrorLog, type UnreadableError } from "../unreadable.ts";

export interface RecordReaderDeps {
  readonly deps: LogDeps;
  readonly log: SegmentedLog;
  readonly readErrors: ReadErrorLog;
  /** Used by reads that have no view of their own. */
  readonly scratch: MessageView;
  readonly store: { readonly tier: LazyTier };
}

export class RecordReader {
  readonly #deps: LogDeps;
  readonly #log: SegmentedLog;
  readonly #readErrors: ReadErrorLog;
  readonly #scratch: MessageView;
  readonly #store: RecordReaderDeps["store"];
  #awaited: Load | null = null;

  constructor({ deps, log, readErrors, scratch, store }: RecordReaderDeps) {
    this.#deps = deps;
    this.#log = log;
    this.#readErrors = readErrors;
    this.#scratch = scratch;
    this.#store = store;
  }

  /** The load that the latest failed read has to wait for. */
  get awaited(): Load | null {
    return this.#awaited;
  }

  /** Returns null if the sequence is local. */
  tierOf(sequence: number): FileTier | null {
    const { active } = this.#store.tier;
    return active !== null && sequence < active.remote.firstLocalSequence ? active : null;
  }

  /**
   * Fills the view with at least the head of the record. Returns false if the record is missing.
   */
  describe(sequence: number, into: MessageView): boolean {
    const tier = this.tierOf(sequence);
    return tier === null
      ? this.#fillFromHead(sequence, into) || this.readLocal(sequence, into)
      : tier.remote.describe(sequence, into);
  }

  /** Returns false if the record is missing. */
  read(sequence: number, into: MessageView, filter: SubjectFilter | undefined): boolean {
    const tier = this.tierOf(sequence);
    this.#awaited = null;
    if (tier !== null) {
      return tier.read(sequence, into, filter);
    }
    const isHeadEnough =
      !into.needsBody && this.#fillFromHead(sequence, into) && into.headerLength === 0;
    return isHeadEnough || this.readLocal(sequence, into);
  }

  readLocal(sequence: number, into: MessageView): boolean {
    const block = this.#blockOf(sequence, into);
    const at = messageAt(block, sequence);
    if (block === null || at < 0) {
      return false;
    }
    fillView(into, block.bytes, block.view, at);
    into.recordStart = at;
    into.recordsEnd = block.used;
    return true;
  }

  readRecords(first: MessageView, maxBytes: number, into: RecordRange): void {
    const tier = this.tierOf(first.sequence);
    if (tier !== null) {
      tier.reader.readRecords(first, maxBytes, into);
      return;
    }
    first.exposeBlock(recordLayout.file, maxBytes, into);
    const { list } = this.#log;
    const segment = into.end - into.start < maxBytes ? list.segmentOf(first.sequence) : null;
    // Readers that keep up are in the last block, which needs no copy.
    const hasMore = segment?.table?.hasBlockAfter(first.sequence) === true;
    if (!hasMore || !ReadAhead.suits(segment, into.end - into.start)) {
      return;
    }
    const ahead = new ReadAhead(this.#deps, first.coldMode);
    ahead.add(into.bytes, into.start, into.end);
    ahead.addBlocksAfter(segment, first.sequence, maxBytes, list.reader.salt);
    into.bytes = ahead.bytes;
    into.start = 0;
    into.end = Math.min(ahead.end, maxBytes);
  }

  beginPass(from: number, view: MessageView): RecordPass | null {
    const { list } = this.#log;
    const borrow = (sequence: number): Block | null => {
      try {
        return list.reader.heads.find(sequence)
          ? null
          : list.uncachedBlockOf(sequence, "borrowed", view.coldMode);
      } catch (failure) {
        throw this.#unreadable(failure, sequence, view);
      }
    };
    return this.tierOf(from) === null ? new RecordPass(borrow) : null;
  }

  /** See `MessageStore.loadHeads`. */
  loadHeads(from: number, view: MessageView): number {
    const { list } = this.#log;
    const segment = this.tierOf(from) === null ? list.segmentOf(from) : null;
    if (segment === null) {
      return from;
    }
    const keptBelow = list.reader.heads.endOfWritten(from);
    try {
      return keptBelow > from ? keptBelow : list.reader.loadHeads(segment, from, view.coldMode);
    } catch (failure) {
      throw this.#unreadable(failure, from, view);
    }
  }

  /** See `MessageStore.loadRecords`. */
  loadRecords(from: number, below: number, view: MessageView): number {
    const { list } = this.#log;
    const segment = this.tierOf(from) === null ? list.segmentOf(from) : null;
    try {
      return segment === null ? from : list.reader.probeBlocks(segment, from, below, view.coldMode);
    } catch (failure) {
      throw this.#unreadable(failure, from, view);
    }
  }

  backLink(subject: TextBytes, sequence: number): number {
    const tier = this.tierOf(sequence);
    if (tier !== null) {
      return tier.remote.backLink(subject, sequence);
    }
    const head = this.#log.list.reader.heads.find(sequence);
    if (head !== null) {
      const isSame = subject.equalsAt(head.bytes, head.subjectStart, head.subjectLength);
      return isSame ? sequenceBack(sequence, head.back) : noRecord;
    }
    const block = this.#blockOf(sequence);
    const at = block?.find(sequence) ?? -1;
    if (block === null || at < 0) {
      return noRecord;
    }
    const { bytes, view } = block;
    const length = view.getUint16(at + fieldOffset.subjectLength, true);
    const isSame = subject.equalsAt(bytes, at + fieldOffset.content, length);
    return isSame ? backPointer(view, at, sequence) : noRecord;
  }

  #blockOf(sequence: number, view: MessageView = this.#scratch): Block | null {
    try {
      return this.#log.list.blockOf(sequence, view.coldMode);
    } catch (failure) {
      throw this.#unreadable(failure, sequence, view);
    }
  }

  #unreadable(failure: unknown, sequence: number, view: MessageView): UnreadableError {
    if (failure !== coldRead) {
      this.#awaited = null;
      return this.#readErrors.report(failure);
    }
    this.#awaited = this.#deps.coldReads.awaited;
    view.sequence = sequence;
    view.isCold = true;
    return loading;
  }

  /** Returns false if the log does not remember the head of the message's record. */
  #fillFromHead(sequence: number, into: MessageView): boolean {
    const head = this.#log.list.reader.heads.find(sequence);
    if (head !== null) {
      fillViewFromHead(into, head);
    }
    return head !== null;
  }
}
