// Reads the headers and bodies of one stream's remote messages. A read never waits: it either finds
// its block in the cache, or starts the download and throws UnreadableError. The caller then waits
// with `whenReadable` and repeats it.

import { type RecordRange, recordLayout } from "../../../base/delivery-batch.ts";
import { Timer } from "../../../base/timer.ts";
import type { ObjectFailure } from "../../../ports/object-store.ts";
import type { Block } from "../../../storage/block/block.ts";
import { SealError, type Sealer } from "../../../storage/crypto/sealing.ts";
import type { LogDeps } from "../../../storage/log/log-deps.ts";
import { fillView, messageAt } from "../../store/index/record-view.ts";
import type { MessageView } from "../../store/message-view.ts";
import type { Archive, RemoteObject, RemoteReadStatus } from "../../store/store-tier.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { attemptRead, UnreadableError } from "../../store/unreadable.ts";
import { objectKey, type TieredStorage } from "../tiered-storage.ts";
import { BlockRange, type RangeOwner } from "./block-range.ts";
import { DownloadCache } from "./download-cache.ts";
import { RemoteDamage } from "./remote-damage.ts";
import {
  type BlockSpan,
  type RemoteScan,
  RemoteScans,
  type RemoteSource,
  sequenceAfter,
} from "./remote-scan.ts";

/**
 * The pause after a failed request is as long as the outage so far, within these bounds, and is
 * then shortened by up to half.
 */
const minBackoffMillis = 50;
const maxBackoffMillis = 4000;
/** A failure this long after the previous one begins a new outage. */
const outageGapMillis = 60_000;
/**
 * The pause before a missing object is requested again. It gives a follower time to learn that the
 * object was replaced.
 */
const missingPauseMillis = 1000;
/**
 * The interval at which damaged objects are checked without a reader, and the most that are checked
 * each time.
 */
const recheckMillis = 30_000;
const maxRechecks = 16;
const logIntervalMillis = 10_000;
/**
 * The status shows an error for this long. A waiting reader renews it; without one, no download
 * might ever clear it.
 */
const errorLifetimeMillis = 120_000;

/** Thrown for every cache miss, so it is created only once. */
const downloading: UnreadableError = new UnreadableError("the message is being downloaded");

export type RemoteReaderDeps = Pick<
  LogDeps,
  "checksum" | "s2" | "clock" | "timers" | "random" | "log"
>;

export class RemoteReader {
  readonly #storage: TieredStorage | null;
  readonly #cache: DownloadCache | null;
  readonly #deps: RemoteReaderDeps;
  readonly #source: RemoteSource;
  readonly #scans: RemoteScans;
  readonly #damage: RemoteDamage;
  /** The ranges of each object, by the object's name and the number of each of their blocks. */
  readonly #ranges: Map<string, Map<number, BlockRange>> = new Map();
  /** The range that each scan is reading. */
  readonly #current: WeakMap<RemoteScan, BlockRange> = new WeakMap();
  /** When each object was first found missing. */
  readonly #missedMillis: WeakMap<RemoteObject, number> = new WeakMap();
  readonly #counts = { downloads: 0, downloadedBytes: 0, failedDownloads: 0 };
  readonly #owner: RangeOwner;
  /** The range that the latest failed read has to wait for. */
  #awaited: BlockRange | null = null;
  #sealer: Sealer | null = null;
  #sealerArchive: Archive | null = null;
  #error: string | null = null;
  #errorMillis = 0;
  #outageStartMillis = 0;
  #failedMillis = Number.NEGATIVE_INFINITY;
  #loggedMillis = Number.NEGATIVE_INFINITY;
  readonly #recheck = new Timer();
  #isClosed = false;

  constructor(storage: TieredStorage | null, deps: RemoteReaderDeps, source: RemoteSource) {
    this.#storage = storage;
    this.#cache = storage === null ? null : DownloadCache.shared(storage, deps.timers);
    this.#deps = deps;
    this.#source = source;
    this.#scans = new RemoteScans(source);
    this.#damage = new RemoteDamage(deps, source.name);
    this.#owner = {
      clock: deps.clock,
      timers: deps.timers,
      isClosed: () => this.#isClosed,
      onEnded: (range, result) => this.#onEnded(range, result),
      onEvicted: (range) => this.#unlist(range),
    };
  }

  get status(): RemoteReadStatus {
    const isRecent = this.#deps.clock.monotonicMillis() - this.#errorMillis < errorLifetimeMillis;
    return { ...this.#counts, error: isRecent ? this.#error : null, damaged: this.#damage.objects };
  }

  /**
   * Fills the view with a present message of the object. `filter` is the one that the message was
   * searched with, and limits what is read ahead. Throws UnreadableError, and the view then has
   * only the sequence.
   */
  read(
    object: RemoteObject,
    sequence: number,
    into: MessageView,
    filter: SubjectFilter = SubjectFilter.all,
  ): void {
    this.#awaited = null;
    into.sequence = sequence;
    const index = this.#source.decodedIndex(object);
    const number = index.blockOf(sequence);
    const range = this.#ranges.get(object.name)?.get(number);
    if (range === undefined) {
      this.#miss({ object, index, first: number, end: number + 1 }, sequence, filter);
      throw downloading;
    }
    if (!range.hasArrived) {
      this.#await(range);
      throw downloading;
    }
    const block = range.opened(number) ?? this.#open(range, number);
    const at = messageAt(block, sequence);
    if (at < 0) {
      throw this.#refuse(`object ${object.name} does not hold message ${sequence}`);
    }
    range.idleSweeps = 0;
    fillView(into, block.bytes, block.view, at);
    into.recordStart = at;
    into.recordsEnd = block.used;
    if (!range.isRead) {
      this.#onFirstRead(range, sequence);
    }
  }

  /** Like `MessageStore.readRecords`, for a view that `read` has filled. */
  readRecords(first: MessageView, maxBytes: number, into: RecordRange): void {
    first.exposeBlock(recordLayout.file, maxBytes, into);
  }

  /**
   * Calls back once, when the latest failed read is worth repeating. Returns null if there is
   * nothing to wait for, because the object is damaged, the queue is full, or the server cannot
   * read the archive.
   */
  whenReadable(onReadable: () => void): Disposable | null {
    const range = this.#awaited;
    return range !== null && !range.hasArrived && this.#isListed(range)
      ? range.wait(onReadable)
      : null;
  }

  /**
   * Unwraps the archive's key now. The server then keeps it, even if the leader wraps it with a
   * newer key during a rolling rotation.
   */
  onArchive(): void {
    if (this.#storage !== null && this.#source.archive !== null) {
      attemptRead(() => this.#sealerNow());
    }
  }

  /**
   * Drops what is known about an object that was removed or replaced. Its waiting readers are woken
   * at the end of the turn.
   */
  forget(object: RemoteObject): void {
    this.#damage.forget(object);
    for (const range of new Set(this.#ranges.get(object.name)?.values())) {
      this.#discard(range);
      if (range.isAwaited) {
        this.#deps.timers.endOfTurn(() => range.wakeWaiters());
      }
    }
  }

  /** Waiting readers are not called any more. */
  close(): void {
    this.#isClosed = true;
    this.#recheck.close();
    const ranges = new Set([...this.#ranges.values()].flatMap((blocks) => [...blocks.values()]));
    // Newest first, so that the end of one download does not start a queued one.
    for (const range of [...ranges].reverse()) {
      this.#discard(range);
    }
  }

  // --- requests

  #miss(span: BlockSpan, sequence: number, filter: SubjectFilter): void {
    const range = this.#demand(span);
    const scan = this.#scans.afterMiss(filter, sequence, this.#cache?.maxAheadBytes ?? 0);
    range.scan = scan;
    scan.position = sequence;
    scan.frontier = sequenceAfter(span);
    scan.aheadBytes = 0;
    this.#readAhead(scan);
    this.#awaited = range;
  }

  /** Throws UnreadableError if no request is made. */
  #demand(span: BlockSpan): BlockRange {
    const refusal = this.#damage.refusalOf(span.object, span.first);
    if (refusal !== null || this.#isClosed) {
      throw new UnreadableError(refusal ?? "the stream is closed");
    }
    this.#sealerNow();
    const range = this.#rangeOf(span);
    if (this.#cache?.demand(range) !== true) {
      throw new UnreadableError("too many downloads from tiered storage are waiting");
    }
    this.#list(range);
    return range;
  }

  #await(range: BlockRange): void {
    const { scan } = range;
    if (scan !== null && range.isAhead && !range.isAwaited) {
      scan.widen(this.#cache?.maxAheadBytes ?? 0);
      this.#readAhead(scan);
    }
    this.#awaited = range;
  }

  #onFirstRead(range: BlockRange, sequence: number): void {
    const { scan } = range;
    range.isRead = true;
    range.scan = null;
    this.#cache?.markRead(range);
    if (scan === null) {
      return;
    }
    const previous = this.#current.get(scan);
    if (previous !== undefined) {
      this.#cache?.markPassed(previous);
    }
    this.#current.set(scan, range);
    scan.position = sequence;
    scan.aheadBytes = Math.max(0, scan.aheadBytes - (range.isAhead ? range.recordBytes : 0));
    this.#readAhead(scan);
  }

  #readAhead(scan: RemoteScan): void {
    if (scan.windowBytes > 0 && this.#error === null) {
      // An index that cannot be read fails the reader when it gets there.
      attemptRead(() => scan.fill((span) => this.#requestAhead(scan, span)));
    }
  }

  /**
   * Requests the span's blocks up to the first one that is already known, and advances the scan's
   * frontier.
   */
  #requestAhead(scan: RemoteScan, span: BlockSpan): boolean {
    const known = this.#ranges.get(span.object.name);
    const existing = known?.get(span.first);
    if (existing !== undefined) {
      scan.frontier = sequenceAfter({ ...span, end: existing.end });
      return true;
    }
    let end = span.first + 1;
    while (end < span.end && known?.has(end) !== true) {
      end++;
    }
    const range = this.#rangeOf({ ...span, end });
    if (this.#damage.isSuspect(span.object) || this.#cache?.readAhead(range) !== true) {
      return false;
    }
    this.#list(range);
    range.scan = scan;
    range.isAhead = true;
    scan.aheadBytes += range.recordBytes;
    scan.frontier = sequenceAfter({ ...span, end });
    return true;
  }

  #rangeOf(span: BlockSpan): BlockRange {
    const key = objectKey(this.#source.archive ?? { directory: "" }, span.object.name);
    return new BlockRange(this.#owner, key, span);
  }

  // --- responses

  #onEnded(range: BlockRange, result: Uint8Array | ObjectFailure): void {
    if (result instanceof Uint8Array) {
      this.#counts.downloads++;
      this.#counts.downloadedBytes += result.length;
      this.#error = null;
      this.#failedMillis = Number.NEGATIVE_INFINITY;
      range.wakeWaiters();
      return;
    }
    this.#counts.failedDownloads++;
    if (result.failure !== "missing") {
      this.#noteError(result.reason);
      this.#backOff(range, this.#nextBackoffMillis());
      return;
    }
    this.#error = null;
    // A range that was read ahead may reach beyond the end of a truncated object, although the
    // block that a reader needs exists.
    const isSuspected = !range.isAhead && !this.#noteMissing(range, result.reason);
    this.#backOff(range, isSuspected ? missingPauseMillis : 0);
  }

  /**
   * The leader deletes an object after its replacement is committed, so a replica that lags cannot
   * call it damaged.
   */
  #noteMissing(range: BlockRange, reason: string): boolean {
    const missedMillis = this.#missedMillis.get(range.object);
    const millis = missedMillis ?? this.#deps.clock.monotonicMillis();
    this.#missedMillis.set(range.object, millis);
    const mayNote = this.#source.isCurrentAt(millis) || missedMillis === undefined;
    return mayNote && this.#noteBad(range, range.first, `it is missing (${reason})`);
  }

  /** Only a reader that is still waiting afterwards causes another request. */
  #backOff(range: BlockRange, millis: number): void {
    range.backoff = this.#deps.timers.after(millis, () => {
      this.#unlist(range);
      range.wakeWaiters();
    });
  }

  #nextBackoffMillis(): number {
    const now = this.#deps.clock.monotonicMillis();
    if (now - this.#failedMillis > outageGapMillis) {
      this.#outageStartMillis = now;
    }
    this.#failedMillis = now;
    const millis = Math.max(minBackoffMillis, now - this.#outageStartMillis);
    const half = Math.ceil(Math.min(millis, maxBackoffMillis) / 2);
    return half + this.#deps.random.below(half);
  }

  /** Throws UnreadableError. */
  #open(range: BlockRange, number: number): Block {
    const sealer = this.#sealerNow();
    try {
      const block = range.open(this.#deps, sealer, number);
      this.#damage.noteGood(range.object, number);
      return block;
    } catch (failure) {
      if (!(failure instanceof SealError)) {
        throw failure;
      }
      const { object } = range;
      this.#discard(range);
      this.#noteBad(range, number, failure.message);
      const index = this.#source.decodedIndex(object);
      this.#awaited = this.#demand({ object, index, first: number, end: number + 1 });
      throw downloading;
    }
  }

  #noteBad({ object, key }: BlockRange, block: number, reason: string): boolean {
    const isDamage = this.#damage.noteBad(object, block, reason, `${this.#storage?.url}/${key}`);
    if (isDamage) {
      this.#recheck.repeat(this.#deps.timers, recheckMillis, () => this.#recheckDamaged());
    }
    return isDamage;
  }

  /**
   * Clears the damage of objects that the operator has put back, even if no reader asks for them.
   */
  #recheckDamaged(): void {
    const damaged = this.#damage.objects;
    if (damaged.length === 0) {
      this.#recheck.stop();
      return;
    }
    const start = damaged.length > maxRechecks ? this.#deps.random.below(damaged.length) : 0;
    for (const { object } of damaged.slice(start, start + maxRechecks)) {
      const first = this.#damage.badBlockOf(object);
      if (first !== null && this.#ranges.get(object.name)?.has(first) !== true) {
        attemptRead(() => {
          const index = this.#source.decodedIndex(object);
          const range = this.#demand({ object, index, first, end: first + 1 });
          range.wait(() => {
            if (range.hasArrived) {
              attemptRead(() => this.#open(range, first));
            }
          });
        });
      }
    }
  }

  /** Throws UnreadableError if the server has no bucket, or not the right key. */
  #sealerNow(): Sealer {
    const { archive } = this.#source;
    if (this.#storage === null || archive === null) {
      throw this.#refuse("the server has no tiered_storage configuration");
    }
    const known = this.#sealerArchive;
    // An archive's data key never changes, but an archive without one may get one.
    const isSameKey =
      known?.directory === archive.directory &&
      (known.wrappedKey.length > 0 || archive.wrappedKey.length === 0);
    if (this.#sealer === null || !isSameKey) {
      try {
        this.#sealer = this.#storage.sealerOf(archive, "none");
        this.#sealerArchive = archive;
      } catch (failure) {
        throw failure instanceof SealError ? this.#refuse(failure.message) : failure;
      }
    }
    return this.#sealer;
  }

  #refuse(reason: string): UnreadableError {
    this.#noteError(reason);
    return new UnreadableError(reason);
  }

  #noteError(reason: string): void {
    const { clock, log } = this.#deps;
    const now = clock.monotonicMillis();
    this.#error = reason;
    this.#errorMillis = now;
    if (now - this.#loggedMillis >= logIntervalMillis) {
      this.#loggedMillis = now;
      log.warn(`JetStream: ${this.#source.name}: cannot read from tiered storage: ${reason}`);
    }
  }

  // --- the table of ranges

  #list(range: BlockRange): void {
    const blocks = this.#ranges.get(range.object.name) ?? new Map<number, BlockRange>();
    this.#ranges.set(range.object.name, blocks);
    for (let block = range.first; block < range.end; block++) {
      blocks.set(block, range);
    }
  }

  #isListed(range: BlockRange): boolean {
    return this.#ranges.get(range.object.name)?.get(range.first) === range;
  }

  #unlist(range: BlockRange): void {
    const blocks = this.#ranges.get(range.object.name);
    if (blocks === undefined || !this.#isListed(range)) {
      return;
    }
    for (let block = range.first; block < range.end; block++) {
      blocks.delete(block);
    }
    if (blocks.size === 0) {
      this.#ranges.delete(range.object.name);
    }
  }

  #discard(range: BlockRange): void {
    range.backoff?.[Symbol.dispose]();
    range.release();
    this.#unlist(range);
    this.#cache?.remove(range);
  }
}
