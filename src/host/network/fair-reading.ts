// Keeps busy sockets from monopolizing the event loop. Bun reads one socket up to twelve times, 512
// KiB each, before it moves to the next. Busy sockets therefore share a time budget per turn; once
// it is spent, they are not read and their data is not delivered until the next turn.

import type { JobQueue, Scheduler } from "../../base/scheduler.ts";
import { loopScheduler } from "../bun-clock.ts";

/**
 * The largest threshold below which a chunk is delivered whole while the turn has time; only a
 * continuous sender exceeds it. A socket's threshold starts lower and adapts to how long its chunks
 * take to process.
 */
export const smallChunkBytes: number = 256 * 1024;
/**
 * Smaller chunks are delivered immediately regardless of the budget, because they are too cheap to
 * justify reading the clock.
 */
export const quickChunkBytes: number = 4 * 1024;
/**
 * The data that can accumulate on a low-volume socket during a long turn. Smaller chunks do not end
 * its "steady" status.
 */
export const steadyChunkBytes: number = 128 * 1024;
const firstPieceBytes = 16 * 1024;
/** The most that Bun reads at once. */
const maxPieceBytes = 512 * 1024;
const minPieceBytes = 8 * 1024;
/**
 * The piece size grows if processing takes less than `quickMillis` and shrinks above `slowMillis`,
 * as the cost per byte varies.
 */
const quickMillis = 4;
const slowMillis = 8;

/** The socket operations that `FairReading` needs. */
export interface ReadSocket {
  data(chunk: Uint8Array): void;
  /** Stops reading until `resumeReading` is called. */
  pauseReading(): void;
  resumeReading(): void;
}

export class FairReading {
  readonly #scheduler: Scheduler;
  #jobs: JobQueue;
  readonly #socket: ReadSocket;
  readonly #waiting: Uint8Array[] = [];
  readonly #step: () => boolean;
  #pieceBytes = firstPieceBytes;
  /** Chunks shorter than this are delivered whole. */
  #wholeBytes = firstPieceBytes;
  #isPaused = false;
  #isQueued = false;
  #onEmpty: (() => void) | null = null;

  constructor(socket: ReadSocket, scheduler: Scheduler = loopScheduler) {
    this.#scheduler = scheduler;
    this.#socket = socket;
    this.#jobs = scheduler.reading;
    this.#step = (): boolean => this.#deliverPiece();
  }

  /** True if some data has been read but not yet delivered. */
  get isBehind(): boolean {
    return this.#waiting.length > 0;
  }

  /** Also true while the socket waits for its turn to be read, and the system may have more. */
  get isWaiting(): boolean {
    return this.isBehind || this.#isQueued;
  }

  /**
   * Delivers or queues a chunk. `isSteady` marks a socket that is usually low-volume. Such sockets
   * have a higher priority, because they would otherwise wait for seconds after a thousand busy
   * ones.
   */
  take(chunk: Uint8Array, isSteady = false): void {
    if (!this.#isQueued) {
      this.#jobs = isSteady ? this.#scheduler.steady : this.#scheduler.reading;
    }
    const work = this.#jobs;
    if (chunk.length < this.#wholeBytes && !this.isBehind && !work.isSpent) {
      this.#wholeBytes = this.#digest(chunk, this.#wholeBytes, smallChunkBytes);
      return;
    }
    this.#waiting.push(chunk);
    if (this.#isQueued) {
      // The socket may have been resumed while it was queued with no pending data.
      this.#socket.pauseReading();
      return;
    }
    if (!this.#isPaused && !work.isSpent) {
      this.#deliver(chunk);
    }
    if (this.isBehind || work.isSpent) {
      this.#socket.pauseReading();
      this.#queue();
    }
  }

  /** Stops delivery at the receiver's request. */
  pause(): void {
    this.#isPaused = true;
  }

  /** Resumes delivery. Returns whether the socket may be read again. */
  resume(): boolean {
    this.#isPaused = false;
    if (this.isBehind) {
      this.#queue();
    }
    return !this.isBehind;
  }

  /** Calls `action` once, when all queued data has been delivered. */
  whenEmpty(action: () => void): void {
    this.#onEmpty = action;
  }

  /** Discards the queued data. */
  drop(): void {
    this.#waiting.length = 0;
    if (this.#onEmpty !== null) {
      this.#queue();
    }
  }

  #queue(): void {
    if (!this.#isQueued) {
      this.#isQueued = true;
      this.#jobs.add("socket input", this.#step);
    }
  }

  /** Delivers one piece. Returns true if data remains and delivery is not paused. */
  #deliverPiece(): boolean {
    const [chunk] = this.#waiting;
    if (chunk !== undefined && !this.#isPaused) {
      this.#deliver(chunk);
    }
    this.#isQueued = this.isBehind && !this.#isPaused;
    if (!this.isBehind) {
      const onEmpty = this.#onEmpty;
      this.#onEmpty = null;
      if (onEmpty !== null) {
        onEmpty();
      } else if (!this.#isPaused) {
        this.#socket.resumeReading();
      }
    }
    return this.#isQueued;
  }

  #deliver(chunk: Uint8Array): void {
    const isLast = chunk.length <= this.#pieceBytes;
    // The receiver may keep a piece, so it is also the receiver that frees the chunk, after all of
    // its pieces.
    const piece = isLast ? chunk : chunk.subarray(0, this.#pieceBytes);
    if (isLast) {
      this.#waiting.shift();
    } else {
      this.#waiting[0] = chunk.subarray(this.#pieceBytes);
    }
    this.#pieceBytes = this.#digest(piece, this.#pieceBytes, maxPieceBytes);
  }

  /**
   * Delivers a chunk, and returns the size limit `bytes` adjusted for the time that processing
   * took.
   */
  #digest(chunk: Uint8Array, bytes: number, max: number): number {
    const { clock } = this.#scheduler;
    const start = clock.monotonicMillis();
    this.#socket.data(chunk);
    const took = clock.monotonicMillis() - start;
    if (took < quickMillis) {
      return Math.min(bytes * 2, max);
    }
    return took > slowMillis ? Math.max(Math.min(bytes, chunk.length) / 2, minPieceBytes) : bytes;
  }
}
