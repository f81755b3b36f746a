// At the end of a turn, writes every outbox that was touched, once; and in the middle of one when the fabric asks.
// Which connection a slot is, the list is told; what a write does to it, the connection knows. Who is owed very much shares
// what may leave in a turn.

import type { Timers } from "../../ports/timers.ts";
import { type Fabric, noSlot, type SlotIndex } from "../../wasm/fabric.ts";
import type { Router } from "../router.ts";

/** Who has no more than this to say says it at once. */
const quickBytes: number = 64 * 1024;
/** Others together may write so much in one turn: the system copies it while everybody waits. */
export const maxWriteBytesPerTurn: number = 2 * 1024 * 1024;

export interface FlushTarget {
  readonly slot: SlotIndex;
  /** Writes what waits until the socket takes no more, or its share of the turn is over. */
  flush(): void;
  /** Writes what waits until the socket takes no more, if it is worth trying. */
  flushTouched(): void;
  /** More waited than is allowed: a slow consumer. */
  overflowed(): void;
}

export class FlushList {
  readonly #fabric: Fabric;
  readonly #router: Router;
  readonly #timers: Timers;
  readonly #targetOf: (slot: SlotIndex) => FlushTarget | undefined;
  readonly #afterFlush: () => void;
  readonly #endOfTurn: () => void;
  readonly #beforeFlush: Set<(isEnd: boolean) => void> = new Set();
  readonly #late: Set<FlushTarget> = new Set();
  /** Bytes that may be written in this turn. */
  #left = maxWriteBytesPerTurn;
  #isWanted = false;
  /** A turn ends, and what is written now leaves with it. */
  #isEnding = false;

  constructor(options: {
    readonly fabric: Fabric;
    readonly router: Router;
    readonly timers: Timers;
    readonly targetOf: (slot: SlotIndex) => FlushTarget | undefined;
    /** Called behind the flush of a turn: who waited for room goes on. */
    readonly afterFlush: () => void;
  }) {
    this.#fabric = options.fabric;
    this.#router = options.router;
    this.#timers = options.timers;
    this.#targetOf = options.targetOf;
    this.#afterFlush = options.afterFlush;
    this.#endOfTurn = (): void => {
      this.#isWanted = false;
      this.#isEnding = true;
      this.#router.route();
      for (const action of this.#beforeFlush) {
        action(true);
      }
      this.#router.route();
      this.#isEnding = false;
      this.#left = maxWriteBytesPerTurn;
      this.#flushLate();
      this.flushNow();
      this.#afterFlush();
    };
  }

  /**
   * Done at every end of a turn, when its rows were routed and before it is flushed; and, `isEnd` being false, before a part
   * of a long turn is. Disposing ends that.
   */
  beforeFlush(action: (isEnd: boolean) => void): Disposable {
    this.#beforeFlush.add(action);
    return { [Symbol.dispose]: () => this.#beforeFlush.delete(action) };
  }

  /** Something may have been written to: flush when the sockets of this turn were all read. */
  want(): void {
    if (!this.#isWanted) {
      this.#isWanted = true;
      this.#timers.endOfTurn(this.#endOfTurn);
    }
  }

  /** Outboxes were written to, and nothing else is to be done at the end of the turn. */
  wantFlush(): void {
    if (!this.#isEnding) {
      this.want();
    }
  }

  /** What came of a long turn so far leaves: who waits for it goes on while the rest is taken. */
  flushPart(): void {
    for (const action of this.#beforeFlush) {
      action(false);
    }
    this.#router.route();
    this.flushNow();
  }

  /**
   * Outboxes filled up amid a read, and leave while their bytes are in the processor's cache. While nobody is behind, each such
   * flush may write as much as a turn: how many there are, the time that publishers get in a turn decides.
   */
  flushFilled(): void {
    if (!this.isBehind) {
      this.#left = maxWriteBytesPerTurn;
    }
    this.flushNow();
  }

  /** How many of the next `length` bytes may be written now; 0: the target is flushed in the next turn. */
  shareOf(target: FlushTarget, length: number): number {
    if (this.#left <= 0 && this.#fabric.pendingBytes(target.slot) > quickBytes) {
      this.#late.add(target);
      this.want();
      return 0;
    }
    return Math.min(length, Math.max(this.#left, quickBytes));
  }

  /** So many bytes were written. */
  wrote(bytes: number): void {
    this.#left -= bytes;
  }

  /** Whether somebody is owed more than could be written in this turn. */
  get isBehind(): boolean {
    return this.#late.size > 0;
  }

  /** Who has its share now, and is owed more, stands behind the others afterwards. */
  #flushLate(): void {
    for (const target of [...this.#late]) {
      if (this.#left <= 0) {
        this.want();
        return;
      }
      this.#late.delete(target);
      target.flush();
    }
  }

  flushNow(): void {
    const fabric = this.#fabric;
    for (let slot = fabric.takeTouched(); slot !== noSlot; slot = fabric.takeTouched()) {
      this.#targetOf(slot)?.flushTouched();
    }
    for (let slot = fabric.takeOverflowed(); slot !== noSlot; slot = fabric.takeOverflowed()) {
      this.#targetOf(slot)?.overflowed();
    }
  }
}
