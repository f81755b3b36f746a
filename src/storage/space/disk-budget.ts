// Tracks the free space of one volume, and divides it into the room for new data and a reserve for
// the work that frees space (decision 0103). Measurements run in the background. Between two of
// them it subtracts the bytes that were written, so a publish reads no clock and makes no system
// call.

import type { DiskSpace } from "../../ports/disk.ts";
import { ReserveFile, unitBytes } from "./reserve-file.ts";
import { preallocatedBytesOf, reachableReserveBytes, reserveBytesOf } from "./reserve-size.ts";

/** The share of the reserve that each kind of write must leave. Any other write may use it all. */
const keptShares = {
  /** A message that was admitted while the volume had room for a part of it. */
  lastMessage: 0.75,
  /** The rest of a stream that stops growing at its `max_bytes`. */
  bounded: 0.5625,
  /** A dead letter, without which its original cannot be removed. */
  deadLetter: 0.5625,
  /** A message that removes others, such as the marker of a deleted key. */
  removal: 0.5,
  /** A snapshot for a replica that the quorum needs. */
  snapshot: 0.25,
  /** Log entries for a replica that the quorum needs. A purge cannot commit before they do. */
  entries: 0.125,
  compaction: 0.125,
} as const;

export type ReserveUse = keyof typeof keptShares;

/** With more room than this, a leader could admit more than the reserves of full followers take. */
const maxBoundedRoomShare = 1 / 4;
/** The volume is measured again when this share of its room was written, or `minMeasureBytes`. */
const measureShare = 1 / 8;
const minMeasureBytes = 64 * 1024;
/** A full volume accepts data again when its room is this share of the reserve. */
const resumeShare = 1 / 32;
/** This share of the reserve is released before any write fails, which would take a flush. */
const unallocatedShare = 1 / 4;
/** A volume that is full without warning gets less, because another program may take that too. */
const suddenUnallocatedShare = 1 / 16;
/** The reserve file grows by at most this much in a turn, because tmpfs clears its pages. */
const maxGrowthBytes = 16 * 1024 * 1024;
/** After a quota or the file system has refused space, the file does not grow for this long. */
const growthPauseRounds = 30;
/** An unchanged store with `idleRoomBytes` of room is measured once in this many rounds. */
const idleRounds = 10;
const idleRoomBytes = 1024 * 1024 * 1024;
/** Replicas open after the start, so the file of the last run keeps its size for this long. */
const startRounds = 30;
const minSegmentBytes = 1024 * 1024;

export interface DiskBudgetDeps {
  readonly reserve: ReserveFile;
  /** Calls back with null if the volume cannot be measured, which imposes no limit. */
  readonly measure: (onDone: (space: DiskSpace | null) => void) => void;
  readonly onMeasured: () => void;
  readonly streamBytes: () => number;
  /** Accepted messages that are still in write buffers. */
  readonly buffers: { readonly writeBufferBytes: number };
}

const unmeasured: DiskBudgetDeps = {
  reserve: new ReserveFile(null, ""),
  measure: () => undefined,
  onMeasured: () => undefined,
  streamBytes: () => 0,
  buffers: { writeBufferBytes: 0 },
};

export class DiskBudget {
  /** Called when `isFull` has changed, possibly in the middle of a write. */
  onChanged: () => void = () => undefined;
  /** Called every second while `isLow`, to free the space of removed data without delay. */
  readonly reclaimers: Set<{ reclaim(): void }> = new Set();
  /** What the Raft entries in memory will add to the journal and to their streams. */
  entryBytes = 0;
  /** What the running snapshots have yet to store. Only other copies must leave that space. */
  copyBytes = 0;
  /** The size of the files that the running compactions write. */
  compactionBytes = 0;
  readonly #deps: DiskBudgetDeps;
  #totalBytes: number | null = null;
  #streamBytes = 0;
  #reserveBytes = 0;
  /** The free space at the last measurement, with the reserve file. */
  #measuredBytes = Number.POSITIVE_INFINITY;
  #writtenBytes = 0;
  #measureAfterBytes = Number.POSITIVE_INFINITY;
  #isFull = false;
  #isMeasuring = false;
  #unchangedRounds = 0;
  #roundsUntilGrowth = 0;
  #rounds = 0;
  #inheritedBytes: number;

  /** Without `space`, there is no limit until the first measurement. */
  constructor(deps: DiskBudgetDeps = unmeasured, space: DiskSpace | null = null) {
    this.#deps = deps;
    this.#inheritedBytes = deps.reserve.bytes;
    this.#take(space);
  }

  /** The volume's space as last measured. */
  get space(): DiskSpace | null {
    const free = Math.max(this.#measuredBytes - this.preallocatedBytes, 0);
    return this.#totalBytes === null ? null : { free, total: this.#totalBytes };
  }

  get reserveBytes(): number {
    return this.#reserveBytes;
  }

  get preallocatedBytes(): number {
    return this.#deps.reserve.bytes;
  }

  /** The space for new data. */
  get roomBytes(): number {
    return this.#isFull ? 0 : Math.max(this.#freeBytes - this.#reserveBytes, 0);
  }

  /** True while only the reserve is left. */
  get isFull(): boolean {
    return this.#isFull;
  }

  /** True while space is too scarce to be traded for speed. */
  get isLow(): boolean {
    return this.roomBytes < this.#reserveBytes / 2;
  }

  /** Space is freed a segment at a time, so the reserve must have room for several. */
  get maxSegmentBytes(): number {
    return this.#reserveBytes === 0
      ? Number.POSITIVE_INFINITY
      : Math.max(Math.floor(this.#reserveBytes / 4 / minSegmentBytes), 1) * minSegmentBytes;
  }

  /** The room, and the part of the reserve that this kind of write may use. */
  availableFor(use: ReserveUse): number {
    if (use === "bounded" && this.roomBytes > this.#reserveBytes * maxBoundedRoomShare) {
      return 0;
    }
    return this.#freeBytes - this.#reserveBytes * keptShares[use];
  }

  get #fullReserveBytes(): number {
    return reserveBytesOf(this.#totalBytes ?? 0, this.#streamBytes);
  }

  get #freeBytes(): number {
    const pendingBytes = this.entryBytes + this.#deps.buffers.writeBufferBytes;
    return this.#measuredBytes - this.#writtenBytes - pendingBytes;
  }

  wrote(bytes: number): void {
    this.#writtenBytes += bytes;
    // The reserve file follows a growing store at once, and not only in the next round.
    const hasGrown = this.#deps.streamBytes() > this.#streamBytes * (1 + measureShare);
    if (hasGrown || this.#writtenBytes >= this.#measureAfterBytes) {
      this.#review();
      this.measure();
    }
  }

  /** Is called once in each round of maintenance. */
  tick(): void {
    const isIdle =
      this.#writtenBytes === 0 &&
      this.#streamBytes === this.#deps.streamBytes() &&
      this.roomBytes >= idleRoomBytes;
    this.#inheritedBytes = ++this.#rounds < startRounds ? this.#inheritedBytes : 0;
    this.#unchangedRounds = isIdle ? this.#unchangedRounds + 1 : 0;
    this.#roundsUntilGrowth = Math.max(this.#roundsUntilGrowth - 1, 0);
    if (this.#unchangedRounds < idleRounds || this.#unchangedRounds % idleRounds === 0) {
      this.measure();
    }
  }

  /** Starts a measurement, unless one is running. Writes that overlap it are still subtracted. */
  measure(): void {
    const { reserve, measure, onMeasured } = this.#deps;
    if (this.#isMeasuring) {
      return;
    }
    this.#isMeasuring = true;
    reserve.measure(() => {
      const [resizes, writtenBytes] = [reserve.resizes, this.#writtenBytes];
      measure((space) => {
        this.#isMeasuring = false;
        if (resizes === reserve.resizes) {
          this.#writtenBytes -= writtenBytes;
          this.#take(space);
          onMeasured();
        } else {
          this.measure();
        }
      });
    });
  }

  #take(space: DiskSpace | null): void {
    this.#totalBytes = space?.total ?? null;
    this.#measuredBytes = (space?.free ?? Number.POSITIVE_INFINITY) + this.preallocatedBytes;
    this.#review();
  }

  #review(): void {
    this.#streamBytes = this.#deps.streamBytes();
    this.#reserveBytes = Math.min(
      this.#fullReserveBytes,
      reachableReserveBytes(Math.max(this.#freeBytes, 0), this.#streamBytes),
    );
    const roomBytes = this.#freeBytes - this.#reserveBytes;
    this.#measureAfterBytes =
      this.#writtenBytes + Math.max(roomBytes * measureShare, minMeasureBytes);
    const isFull = roomBytes <= (this.#isFull ? this.#reserveBytes * resumeShare : 0);
    if (isFull !== this.#isFull) {
      this.#isFull = isFull;
      this.onChanged();
    }
  }

  /**
   * Called when a write lacks space. Returns whether it should be repeated. `isVolumeFull` is false
   * if the cause may be a quota or another volume.
   */
  release(attempt: number, isVolumeFull = false): boolean {
    const { bytes } = this.#deps.reserve;
    const isReleased = this.#deps.reserve.release(attempt);
    if (!isVolumeFull) {
      this.#roundsUntilGrowth = growthPauseRounds;
    } else if (isReleased) {
      // Publishes must not use up the reserve while the measurement runs.
      [this.#measuredBytes, this.#writtenBytes] = [bytes, 0];
      this.#review();
    }
    this.measure();
    return isReleased;
  }

  /** Moves the reserve file a step towards its proper size. Returns whether it has changed. */
  adjustReserve(): boolean {
    const { reserve } = this.#deps;
    const wanted = Math.max(
      preallocatedBytesOf(this.#fullReserveBytes, this.#measuredBytes, this.#streamBytes),
      this.#inheritedBytes,
    );
    const margin = this.#reserveBytes * unallocatedShare;
    const free = this.#measuredBytes - this.#writtenBytes - reserve.bytes;
    if (free < margin) {
      const kept = wanted - (this.#isFull ? this.#reserveBytes * suddenUnallocatedShare : margin);
      return reserve.bytes > Math.max(kept, 0) && reserve.resize(kept);
    }
    if (reserve.bytes > 2 * wanted) {
      return reserve.resize(wanted);
    }
    const growth = Math.min(wanted - reserve.bytes, free - margin);
    if (growth < Math.max(wanted / 32, unitBytes) || this.#roundsUntilGrowth > 0) {
      return false;
    }
    const hasGrown = reserve.resize(reserve.bytes + Math.min(growth, maxGrowthBytes));
    this.#roundsUntilGrowth = hasGrown ? 0 : growthPauseRounds;
    return hasGrown;
  }
}
