// Keeps the heads of a log's records in memory, so that removing a message or listing its subject
// does not read it. Every log keeps those of the long records that it writes. A growing log also
// collects the others, stores them with their segment, and loads them for a removal. Once the
// removal of its oldest messages has had to read, it keeps those of all new records. The remaining
// records are read in bulk just before their removal.

import { blockBytes } from "../block/block.ts";
import { readAheadBytes } from "../block/block-buffers.ts";
import type { BlockCache } from "../block/block-cache.ts";
import type { LogDeps } from "../log/log-deps.ts";
import { fieldOffset, recordKind } from "../log/record.ts";
import { HeadPage, type RecordBytes, RecordHead } from "./head-page.ts";
import { ReadAhead } from "./read-ahead.ts";
import type { Segment } from "./segment.ts";
import type { SegmentLimits } from "./segment-size.ts";

/** A longer record shares its block with no similar one, so reading it takes a read of its own. */
const maxShortBytes = blockBytes / 2;
/**
 * Short records fill at most this share of the cache. Otherwise a very long log would displace the
 * heads that it needs first.
 */
const maxShortShare = 7 / 8;
/**
 * A page is dropped once its remaining records are smaller than this share of the page itself,
 * because they are then cheap to read.
 */
const sparseShare = 1 / 16;
/** A page is stored only if its records are this many times as large. */
export const minStoredRatio = 10;
/** The heads of shorter records would rarely reach that ratio, so they are not collected. */
const minCollectedBytes = 256;
/**
 * Heads are collected once a segment's live records have this share of the smallest full segment.
 * Small streams and short queues never reach it.
 */
const minCollectedShare = 1 / 4;
/** The stored pages that a log has in memory. They cover the ranges that are being removed. */
const maxLoadedPages = 16;

const added: RecordHead = new RecordHead();
const found: RecordHead = new RecordHead();

export class RecordHeads {
  /** `prepare` has dealt with the sequences below this one. */
  preparedBelow = 0;
  /**
   * The page that collects the active segment's heads. It may have left the cache in this batch.
   */
  open: HeadPage | null = null;
  readonly #deps: LogDeps;
  #written: HeadPages | null = null;
  /** Null until a removal has had to read. */
  #read: HeadPages | null = null;
  /** In the order in which they were loaded. */
  readonly #loaded: HeadPage[] = [];
  readonly onUnloaded = (page: HeadPage): void => {
    this.#loaded.splice(this.#loaded.indexOf(page), 1);
  };
  /** Whether the heads of short records are collected for the active segment. */
  #isCollecting = false;
  #beginsPage = false;

  constructor(deps: LogDeps) {
    this.#deps = deps;
  }

  /** The result is valid until the next call on any log. */
  find(sequence: number): RecordHead | null {
    return this.pageOf(sequence)?.find(sequence, found) === true
      ? found
      : (this.#read?.find(sequence) ?? null);
  }

  /** Returns a page that has the sequence's head. */
  pageWith(sequence: number): HeadPage | null {
    const page = this.pageOf(sequence);
    return page?.has(sequence) === true ? page : (this.#read?.pageWith(sequence) ?? null);
  }

  /** Returns a sequence below which the writer has kept all heads from `from` on. */
  endOfWritten(from: number): number {
    return this.#written?.endOfRange(from) ?? from;
  }

  /** Returns the written or loaded page that spans the sequence. It may have gaps. */
  pageOf(sequence: number): HeadPage | null {
    const loaded = this.#loaded;
    for (let at = loaded.length - 1; at >= 0; at--) {
      const page = loaded[at];
      if (page !== undefined && sequence >= page.first && sequence < page.end) {
        return page;
      }
    }
    return this.#written?.pageOf(sequence) ?? null;
  }

  /** If `isFull`, the batch goes into a new segment, which is expected to resemble `active`. */
  onBatchBegun({ live, liveBytes }: Segment, isFull: boolean, { minBytes }: SegmentLimits): void {
    this.#beginsPage ||= isFull;
    this.open = null;
    if (isFull || !this.#isCollecting) {
      this.#isCollecting =
        liveBytes >= minBytes * minCollectedShare && liveBytes >= live * minCollectedBytes;
    }
  }

  /** Called for each message record that is added to the log, unless `open` has taken it. */
  onWritten(block: RecordBytes, at: number, length: number): void {
    const isWanted = this.#isCollecting || this.#read !== null;
    if (length > maxShortBytes || (isWanted && this.#written?.isFull !== true)) {
      this.#written ??= new HeadPages(this.#deps.cache.heads);
      if (this.#written.add(added.read(block, at), this.#beginsPage)) {
        this.#beginsPage = false;
        this.open = this.#isCollecting ? (this.#written.last ?? null) : null;
      }
    }
  }

  /**
   * Returns the pages to store with the segment that has these sequences. Those of short records
   * leave the memory, unless the log has been removing its oldest messages and has few pages.
   */
  takeFinished(first: number, below: number): readonly HeadPage[] {
    const pages = (this.#written?.pages ?? []).filter(
      (page) =>
        page.first >= first &&
        page.end <= below &&
        page.liveBytes >= minStoredRatio * page.encodedBytes,
    );
    const { heads: cache } = this.#deps.cache;
    const areKept = this.#read !== null && (this.#written?.bytes ?? 0) < cache.limitBytes / 2;
    for (const page of areKept ? [] : pages) {
      if (page.liveBytes <= (page.end - page.first) * maxShortBytes) {
        drop(page, cache);
      }
    }
    return pages;
  }

  /** The page's eviction must call `onUnloaded`. */
  addLoaded(page: HeadPage): void {
    const { heads: cache } = this.#deps.cache;
    const [oldest] = this.#loaded;
    if (this.#loaded.push(page) > maxLoadedPages && oldest !== undefined) {
      drop(oldest, cache);
    }
    page.cachedBytes = page.memoryBytes;
    cache.add(page);
  }

  /**
   * Advances `preparedBelow` beyond `from`, and reads heads unless that message is in memory. A
   * disk error or damage only ends the reading, and is handled when the message itself is removed.
   */
  prepare(segment: Segment, from: number, salt: bigint): void {
    const { table, blocks, lastSequence } = segment;
    const keptBelow = this.endOfWritten(from);
    const entry = keptBelow > from || table === null ? -1 : table.find(from);
    this.preparedBelow = Math.max(keptBelow, from + 1);
    if (table === null || entry < 0) {
      return;
    }
    let end = entry + 1 < table.count ? table.firstOf(entry + 1) : lastSequence + 1;
    if (!blocks.has(entry)) {
      const read = this.#readPages();
      if (ReadAhead.suits(segment, 0)) {
        const records = new ReadAhead(this.#deps);
        records.addUncached(segment, table, entry, readAheadBytes, salt, true);
        end = Math.max(end, read.addAll(records, from));
      }
    }
    this.preparedBelow = Math.max(this.preparedBelow, end);
  }

  /** Called when the removal of the oldest messages reads their records without `prepare`. */
  onRead(): void {
    this.#readPages();
  }

  #readPages(): HeadPages {
    this.#read ??= new HeadPages(this.#deps.cache.heads);
    return this.#read;
  }

  /**
   * Called for a removed message that is not the log's first, such as an overwritten value, with
   * the length of its record.
   */
  onRemoved(sequence: number, length: number): void {
    this.#written?.onRemoved(sequence, length);
  }

  forgetBelow(first: number): void {
    this.#written?.forgetBelow(first);
    this.#read?.forgetBelow(first);
    for (let at = this.#loaded.length - 1; at >= 0; at--) {
      const page = this.#loaded[at];
      if (page !== undefined && page.end <= first) {
        drop(page, this.#deps.cache.heads);
      }
    }
  }
}

/** Pages in the order of their sequences. The cache may evict any of them. */
class HeadPages {
  readonly #cache: BlockCache["heads"];
  readonly pages: HeadPage[] = [];
  bytes = 0;
  /** The removals since the last search for sparse pages, which they pay for. */
  #removals = 0;
  readonly #onEvict = (page: HeadPage): void => {
    this.pages.splice(this.pages.indexOf(page), 1);
    this.bytes -= page.cachedBytes;
  };

  constructor(cache: BlockCache["heads"]) {
    this.#cache = cache;
  }

  get last(): HeadPage | undefined {
    return this.pages[this.pages.length - 1];
  }

  get isFull(): boolean {
    return this.bytes > this.#cache.limitBytes * maxShortShare;
  }

  /** The sequence must be above all earlier ones. Returns false if the head fits no page. */
  add(head: RecordHead, beginsPage: boolean): boolean {
    if (!head.fitsPage) {
      return false;
    }
    let page = beginsPage ? undefined : this.last;
    while (page === undefined || !page.add(head)) {
      this.#dropSparse();
      page = new HeadPage(head, this.#onEvict);
      this.pages.push(page);
    }
    const { memoryBytes } = page;
    if (memoryBytes !== page.cachedBytes) {
      this.#cache.remove(page);
      this.bytes += memoryBytes - page.cachedBytes;
      page.cachedBytes = memoryBytes;
      this.#cache.add(page);
    }
    return true;
  }

  onRemoved(sequence: number, length: number): void {
    const page = this.pageWith(sequence);
    if (page !== null) {
      page.wasUsed = true;
      page.liveBytes -= length;
      this.#removals++;
    }
  }

  /** `forgetBelow` frees nothing after an old message that stays, such as an unchanging key. */
  #dropSparse(): void {
    if (this.#removals < this.pages.length) {
      return;
    }
    this.#removals = 0;
    for (const page of this.pages.filter(isSparse)) {
      drop(page, this.#cache);
    }
  }

  /** Adds the messages from `from` on, and returns the sequence after them. */
  addAll(records: ReadAhead, from: number): number {
    const { bytes, view, end } = records;
    let next = from;
    for (let at = 0; at < end; at += view.getInt32(at, true)) {
      const isMessage = bytes[at + fieldOffset.kind] === recordKind.message;
      if (isMessage && added.read(records, at).sequence >= next) {
        this.add(added, next === from);
        next = added.sequence + 1;
      }
    }
    return next;
  }

  find(sequence: number): RecordHead | null {
    return this.pageOf(sequence)?.find(sequence, found) === true ? found : null;
  }

  pageWith(sequence: number): HeadPage | null {
    const page = this.pageOf(sequence);
    return page?.has(sequence) === true ? page : null;
  }

  /** Returns a sequence below which all from `from` on have a head. */
  endOfRange(from: number): number {
    const page = this.pageWith(from);
    if (page === null) {
      return from;
    }
    page.wasUsed = true;
    return from >= page.denseFrom ? page.end : from + 1;
  }

  /**
   * The last page stays until `first` is infinite, so that a queue that is often empty does not
   * need a page for each message.
   */
  forgetBelow(first: number): void {
    const kept = first === Number.POSITIVE_INFINITY ? 0 : 1;
    while (this.pages.length > kept) {
      const page = this.pages[0];
      if (page === undefined || page.end > first) {
        return;
      }
      drop(page, this.#cache);
    }
  }

  pageOf(sequence: number): HeadPage | null {
    let low = 0;
    let high = this.pages.length - 1;
    // Most lookups are for the oldest messages.
    for (let at = 0; low <= high; at = (low + high) >> 1) {
      const page = this.pages[at];
      if (page === undefined || sequence < page.first) {
        high = at - 1;
      } else if (sequence >= page.end) {
        low = at + 1;
      } else {
        return page;
      }
    }
    return null;
  }
}

function isSparse({ liveBytes, memoryBytes }: HeadPage): boolean {
  return liveBytes < memoryBytes * sparseShare;
}

function drop(page: HeadPage, cache: BlockCache["heads"]): void {
  cache.remove(page);
  page.evict();
}
