// Bun reads from one socket up to twelve times before it asks the next, half a megabyte each time. Sockets that give so much
// share a budget of each turn: when it is spent, nothing more is read from them, or handed over, before the next.

import { type LoopTurns, readingTurns, steadyTurns } from "./loop-turns.ts";

/**
 * A shorter chunk is handed over whole while the turn has time: only who sends without a pause fills more. Until that proves to
 * be quick, and where it takes long, only less is.
 */
export const smallChunkBytes: number = 256 * 1024;
/** So little is handed over at once, whatever else there is to do: it is quick, and not worth a look at the clock. */
export const quickChunkBytes: number = 4 * 1024;
/** What gathers at a socket that usually gives little, while a turn is long. */
export const steadyChunkBytes: number = 128 * 1024;
const firstPieceBytes = 16 * 1024;
/** As much as Bun reads at once. */
const maxPieceBytes = 512 * 1024;
const minPieceBytes = 8 * 1024;
/** Pieces that took less to digest grow, and shrink when they took more: some bytes make much work for others. */
const quickMillis = 4;
const slowMillis = 8;

/** As the socket has them. */
export interface ReadSocket {
  data(chunk: Uint8Array): void;
  /** Nothing more is to be read, until it is. */
  pauseReading(): void;
  resumeReading(): void;
}

export class FairReading {
  /** Of these two, in which it takes its turn now. */
  #turns: LoopTurns;
  readonly #usualTurns: LoopTurns;
  readonly #steadyTurns: LoopTurns;
  readonly #socket: ReadSocket;
  readonly #waiting: Uint8Array[] = [];
  /** Of the first that waits, when a part of it was handed over: nobody else has it. */
  #split: ArrayBufferLike | null = null;
  readonly #step: () => boolean;
  #pieceBytes = firstPieceBytes;
  /** What is shorter is handed over whole. */
  #wholeBytes = firstPieceBytes;
  #isPaused = false;
  #isQueued = false;
  #onEmpty: (() => void) | null = null;

  constructor(
    socket: ReadSocket,
    turns: LoopTurns = readingTurns,
    steady: LoopTurns = steadyTurns,
  ) {
    this.#usualTurns = turns;
    this.#steadyTurns = steady;
    this.#socket = socket;
    this.#turns = turns;
    this.#step = (): boolean => this.#goOn();
  }

  /** Whether something read was not handed over yet. */
  get isBehind(): boolean {
    return this.#waiting.length > 0;
  }

  /**
   * `isSteady`: the socket usually gives little. Those have a budget of their own, since behind a thousand that pour in much
   * they would wait for seconds.
   */
  take(chunk: Uint8Array, isSteady = false): void {
    if (!this.#isQueued) {
      this.#turns = isSteady ? this.#steadyTurns : this.#usualTurns;
    }
    const { work } = this.#turns;
    if (chunk.length < this.#wholeBytes && !this.isBehind && !work.isSpent) {
      this.#wholeBytes = this.#digest(chunk, this.#wholeBytes, smallChunkBytes);
      return;
    }
    this.#waiting.push(chunk);
    if (this.#isQueued) {
      // It may have been resumed while it stood in line with nothing.
      this.#socket.pauseReading();
      return;
    }
    if (!this.#isPaused && !work.isSpent) {
      this.#transferLeadership(chunk);
    }
    if (this.isBehind || work.isSpent) {
      this.#socket.pauseReading();
      this.#queue();
    }
  }

  /** The receiver wants nothing for now. */
  pause(): void {
    this.#isPaused = true;
  }

  /** Gives whether more may be read. */
  resume(): boolean {
    this.#isPaused = false;
    if (this.isBehind) {
      this.#queue();
    }
    return !this.isBehind;
  }

  /** One call when all was handed over. */
  whenEmpty(action: () => void): void {
    this.#onEmpty = action;
  }

  /** Nobody wants the rest. */
  drop(): void {
    this.#waiting.length = 0;
    this.#split = null;
    if (this.#onEmpty !== null) {
      this.#queue();
    }
  }

  #queue(): void {
    if (!this.#isQueued) {
      this.#isQueued = true;
      this.#turns.work.add(this.#step);
    }
  }

  /** One piece. Gives whether there are more, and they are wanted. */
  #goOn(): boolean {
    const [chunk] = this.#waiting;
    if (chunk !== undefined && !this.#isPaused) {
      this.#transferLeadership(chunk);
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

  #transferLeadership(chunk: Uint8Array): void {
    const isLast = chunk.length <= this.#pieceBytes;
    const isWhole = isLast && this.#split === null;
    // The receiver gives the memory of what it took back, which it can only of what has its own.
    const piece = isWhole ? chunk : chunk.slice(0, this.#pieceBytes);
    if (isLast) {
      this.#waiting.shift();
      if (this.#split instanceof ArrayBuffer) {
        this.#split.transfer(0);
      }
      this.#split = null;
    } else {
      this.#split ??= chunk.buffer;
      this.#waiting[0] = chunk.subarray(this.#pieceBytes);
    }
    this.#pieceBytes = this.#digest(piece, this.#pieceBytes, maxPieceBytes);
  }

  /** So many bytes were thought to be right for one go; gives how many are, by the time that these took. */
  #digest(chunk: Uint8Array, bytes: number, max: number): number {
    const { clock } = this.#turns;
    const start = clock.monotonicMillis();
    this.#socket.data(chunk);
    const took = clock.monotonicMillis() - start;
    if (took < quickMillis) {
      return Math.min(bytes * 2, max);
    }
    return took > slowMillis ? Math.max(Math.min(bytes, chunk.length) / 2, minPieceBytes) : bytes;
  }
}
