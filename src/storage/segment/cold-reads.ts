// Reads ranges of segments without waiting for the device. A range that is not in the page cache is
// cold: its read starts a load in the background and throws, and the caller repeats it when the
// load has ended. Loads keep no data, so files may change meanwhile.

import { assert } from "../../base/assert.ts";
import { Ring } from "../../base/ring.ts";
import { messageOrRethrow } from "../../base/server-error.ts";
import type { Timers } from "../../ports/timers.ts";
import { ReadWaiters } from "../block/read-waiters.ts";
import type { OpenFiles } from "../file/open-files.ts";

/**
 * How a cold range is read: on the event loop, in the background, or in the background with
 * read-ahead if the reads are sequential.
 */
export type ColdMode = "blocking" | "background" | "ahead";

/**
 * The loads of a server that run at once. More could fill the device's queue, and starting one
 * would then block.
 */
const maxRunningLoads = 64;
/** No further load starts while the running ones have this size, not counting read-ahead. */
const maxRunningBytes = 4 * 1024 * 1024;
/** The loads that wait for their start. Beyond it, cold reads block. */
const maxQueuedLoads = 16_384;
/** The number of ended loads that are remembered until their read is repeated. */
const maxEndedLoads = 1024;
/** The most that is loaded ahead of one sequential reader. */
const maxAheadBytes = 1024 * 1024;
/** The running loads divide this amount of read-ahead among them. */
const sharedAheadBytes = 4 * maxAheadBytes;
/** Read-ahead ends at a multiple of this, so that the device gets few and large requests. */
const aheadStepBytes = 128 * 1024;
/** The distance between the bytes that `probe` reads. */
const sampleStepBytes = 64 * 1024;
/** The number of sequential readers that are recognized at once. */
const maxSequentialRuns = 64;
/**
 * The rate at which a server probes removals while none is cold. A probe takes a few microseconds.
 */
const probesPerMilli = 0.25;
/** The probes that an idle server saves up, and the most that a store takes at once. */
const maxSavedProbes = 512;
const probeBatchSize = 8;

/** Thrown by a cold read. It is created once, because a stack trace costs more than the read. */
export const coldRead: Error = new Error("the data is being read from disk");

interface LoadedSegment {
  readonly path: string;
  readonly end: number;
  loads: Map<number, Load> | null;
}

export interface Load {
  readonly segment: LoadedSegment;
  readonly position: number;
  readonly length: number;
  readonly mode: ColdMode;
  readonly waiters: ReadWaiters;
  hasEnded: boolean;
}

/** The range that was loaded for the latest cold read of a reader. */
interface SequentialRun {
  readonly path: string;
  position: number;
  end: number;
}

export class ColdReads {
  /** The load that the latest cold read has to wait for. */
  awaited: Load | null = null;
  readonly #files: OpenFiles;
  readonly #timers: Timers;
  readonly #maxRunning: number;
  readonly #queued: Ring<Load> = new Ring(maxQueuedLoads);
  readonly #ended: Ring<Load> = new Ring(maxEndedLoads);
  readonly #runs: Ring<SequentialRun> = new Ring(maxSequentialRuns);
  #running = 0;
  #runningBytes = 0;
  /** The time up to which the probes have been used. */
  #probedMillis: number = Number.NEGATIVE_INFINITY;

  constructor(files: OpenFiles, timers: Timers) {
    this.#files = files;
    this.#timers = timers;
    // Each running load keeps its file open.
    this.#maxRunning = Math.min(maxRunningLoads, Math.ceil(files.limit / 4));
  }

  /**
   * Like `OpenFiles.read`, but throws `coldRead` unless the mode is "blocking". The first read
   * after a load is an ordinary one. It reports the disk's errors, and succeeds even if the kernel
   * has dropped the pages again.
   */
  read(
    segment: LoadedSegment,
    into: Uint8Array,
    length: number,
    position: number,
    mode: ColdMode,
  ): number {
    const load = segment.loads?.get(position);
    if (load?.hasEnded === true) {
      forget(load);
    } else if (mode !== "blocking" && this.#queued.size < maxQueuedLoads) {
      if (load === undefined && this.readCached(segment, into, 0, length, position) === length) {
        return length;
      }
      this.awaited = load ?? this.#add(segment, position, length, mode);
      throw coldRead;
    }
    return this.#files.read(segment.path, into, 0, length, position);
  }

  /**
   * Like `read`, for a caller that does not need the bytes yet. It takes the range for cached if
   * samples of it are, because the kernel loads and drops neighbouring pages together.
   */
  probe(
    segment: LoadedSegment,
    scratch: Uint8Array,
    length: number,
    position: number,
    mode: ColdMode,
  ): void {
    let isCached = segment.loads?.has(position) !== true;
    for (let at = 0; isCached && at < length + sampleStepBytes; at += sampleStepBytes) {
      const sample = position + Math.min(at, length - 1);
      isCached = this.readCached(segment, scratch, 0, 1, sample) === 1;
    }
    if (!isCached) {
      this.read(segment, scratch, length, position, mode);
    }
  }

  /** Like `DiskFile.readCached`. Throws DiskError. */
  readCached(
    { path }: LoadedSegment,
    into: Uint8Array,
    start: number,
    length: number,
    position: number,
  ): number {
    try {
      return this.#files.file(path).readCached(into, start, length, position);
    } catch (failure) {
      messageOrRethrow(failure);
      // As in `OpenFiles.read`, the second attempt has a new handle.
      this.#files.close(path);
      return this.#files.file(path).read(into, start, length, position);
    }
  }

  /**
   * Returns the number of removals that the caller may probe. A read that has blocked lets time
   * pass, and so leads to probes.
   */
  takeProbes(nowMillis: number): number {
    const from = Math.max(this.#probedMillis, nowMillis - maxSavedProbes / probesPerMilli);
    const until = from + probeBatchSize / probesPerMilli;
    if (until > nowMillis) {
      return 0;
    }
    this.#probedMillis = until;
    return probeBatchSize;
  }

  #add(segment: LoadedSegment, position: number, length: number, mode: ColdMode): Load {
    const load = { segment, position, length, mode, waiters: new ReadWaiters(), hasEnded: false };
    segment.loads ??= new Map();
    segment.loads.set(position, load);
    assert(this.#queued.add(load) === undefined, "a queued load was dropped");
    this.#startQueued();
    return load;
  }

  #startQueued(): void {
    while (this.#running < this.#maxRunning && this.#runningBytes < maxRunningBytes) {
      const load = this.#queued.take();
      if (load === undefined) {
        return;
      }
      this.#running++;
      this.#runningBytes += load.length;
      const { segment, position, length } = load;
      const end = position + length;
      const run = load.mode === "ahead" ? this.#runOf(load) : { position, end };
      const onDone = (): void => this.#onEnded(load);
      if (
        !this.#files.load(
          segment.path,
          run.position,
          end - run.position,
          Math.max(0, run.end - end),
          onDone,
        )
      ) {
        this.#timers.endOfTurn(onDone);
      }
    }
  }

  #onEnded(load: Load): void {
    assert(!load.hasEnded && this.#running > 0, "a load has ended twice");
    load.hasEnded = true;
    this.#running--;
    this.#runningBytes -= load.length;
    forget(this.#ended.add(load));
    this.#startQueued();
    load.waiters.wakeAll(this.#timers, "cold reads");
  }

  /**
   * Nothing is loaded ahead of a first read. The amount doubles with each read that continues an
   * earlier one, forwards or backwards.
   */
  #runOf({ segment, position, length }: Load): SequentialRun {
    const end = position + length;
    for (const run of this.#runs) {
      const isNear = end >= run.position - aheadStepBytes && position <= run.end + aheadStepBytes;
      if (run.path !== segment.path || position === run.position || !isNear) {
        continue;
      }
      const bytes = Math.min(
        2 * (run.end - run.position),
        maxAheadBytes,
        sharedAheadBytes / this.#running,
      );
      if (position > run.position) {
        run.position = position;
        run.end = Math.min(segment.end, Math.ceil((end + bytes) / aheadStepBytes) * aheadStepBytes);
      } else {
        run.position = Math.max(
          0,
          Math.floor((position - bytes) / aheadStepBytes) * aheadStepBytes,
        );
        run.end = end;
      }
      return run;
    }
    const first = { path: segment.path, position, end };
    this.#runs.add(first);
    return first;
  }
}

function forget(load: Load | undefined): void {
  if (load === undefined) {
    return;
  }
  const { segment, position } = load;
  if (segment.loads?.get(position) === load) {
    segment.loads.delete(position);
    segment.loads = segment.loads.size > 0 ? segment.loads : null;
  }
}
