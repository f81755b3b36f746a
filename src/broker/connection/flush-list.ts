// Flushes every touched outbox once at the end of a turn, and during a turn when the fabric
// requests it. The connections perform the writes. Those with large backlogs share a write budget
// per turn.

import type { Timers } from "../../ports/timers.ts";
import type { Fabric } from "../../wasm/fabric.ts";
import { noSlot, type SlotIndex } from "../../wasm/fabric-handles.ts";
import type { Router } from "../router.ts";
import { WriteCauses } from "./write-causes.ts";

/** A connection with at most this much pending is flushed regardless of the budget. */
const quickBytes: number = 64 * 1024;
/** The write budget per turn. The kernel copies the bytes while the event loop is blocked. */
export const maxWriteBytesPerTurn: number = 2 * 1024 * 1024;

export interface FlushTarget {
  readonly slot: SlotIndex;
  /** Writes pending bytes until the socket is full or the turn's budget is used up. */
  flush(): void;
  /** Like `flush`, but may skip a socket that is unlikely to accept anything. */
  flushTouched(): void;
  /** Called when the pending bytes exceeded the limit, which makes the target a slow consumer. */
  overflowed(): void;
}

interface FlushHook {
  readonly action: (isEnd: boolean) => void;
  readonly afterwards: (() => void) | undefined;
}

/** Orders the writes to different connections, because a process can crash between any two. */
export interface WriteOrder {
  /** The number of turns that have ended with a flush. */
  readonly flushes: number;
  /** Calls back once, when the output of this turn has been passed to the sockets. */
  whenFlushed(action: () => void): void;
  /**
   * Writes nothing more to this connection until the end of the turn, and then after all others.
   */
  flushLast(slot: SlotIndex): void;
}

export class FlushList implements WriteOrder {
  flushes = 0;
  readonly #fabric: Fabric;
  readonly #router: Router;
  readonly #timers: Timers;
  readonly #targetOf: (slot: SlotIndex) => FlushTarget | undefined;
  readonly #afterFlush: () => void;
  readonly #onFlushed: (() => void) | undefined;
  readonly #endOfTurn: () => void;
  readonly #causes: WriteCauses;
  #hooks: readonly FlushHook[] = [];
  readonly #late: Set<FlushTarget> = new Set();
  readonly #last: Set<SlotIndex> = new Set();
  readonly #waiting: (() => void)[] = [];
  /** The remaining write budget of this turn, in bytes. */
  #left = maxWriteBytesPerTurn;
  #isWanted = false;
  /** Set while the turn is ending. Anything written now is included in its flush. */
  #isEnding = false;

  constructor(options: {
    readonly fabric: Fabric;
    readonly router: Router;
    readonly timers: Timers;
    readonly targetOf: (slot: SlotIndex) => FlushTarget | undefined;
    /** Called after the flush of a turn, to resume stalled publishers. */
    readonly afterFlush: () => void;
    /** Called after every flush, also within a turn. It may close connections. */
    readonly onFlushed?: () => void;
  }) {
    this.#fabric = options.fabric;
    this.#router = options.router;
    this.#timers = options.timers;
    this.#causes = new WriteCauses(options.timers.scheduler.load);
    this.#targetOf = options.targetOf;
    this.#afterFlush = options.afterFlush;
    this.#onFlushed = options.onFlushed;
    this.#endOfTurn = (): void => {
      this.#isWanted = false;
      this.#isEnding = true;
      this.#router.route();
      for (const { action } of this.#hooks) {
        action(true);
      }
      this.#router.route();
      this.#isEnding = false;
      this.#left = maxWriteBytesPerTurn;
      if (this.isBehind) {
        this.#flushLate();
      }
      this.flushNow();
      this.#endFlush();
      for (const { afterwards } of this.#hooks) {
        afterwards?.();
      }
      this.#afterFlush();
    };
  }

  /**
   * Registers an action that runs at the end of every turn, after routing and before the flush. It
   * also runs, with `isEnd` false, before a partial flush in a long turn. `afterwards` runs after
   * the flush that ends a turn. Dispose of the result to remove both.
   */
  beforeFlush(action: (isEnd: boolean) => void, afterwards?: () => void): Disposable {
    const hook = { action, afterwards };
    this.#hooks = [...this.#hooks, hook];
    return {
      [Symbol.dispose]: () => {
        this.#hooks = this.#hooks.filter((other) => other !== hook);
      },
    };
  }

  whenFlushed(action: () => void): void {
    this.#waiting.push(action);
    this.wantFlush();
  }

  flushLast(slot: SlotIndex): void {
    this.#last.add(slot);
    this.wantFlush();
  }

  #endFlush(): void {
    if (this.#last.size > 0) {
      for (const slot of this.#last) {
        this.#targetOf(slot)?.flushTouched();
      }
      this.#last.clear();
    }
    this.flushes++;
    if (this.#waiting.length > 0) {
      for (const action of this.#waiting.splice(0)) {
        action();
      }
    }
  }

  /** Schedules a flush for the end of this turn, after all sockets have been read. */
  want(): void {
    if (!this.#isWanted) {
      this.#isWanted = true;
      this.#timers.endOfTurn(this.#endOfTurn);
    }
  }

  /** Like `want`, after a connection's input. The writes that it has caused are charged to it. */
  wantForInput(): void {
    this.#causes.note(this.#fabric.touchedCount);
    this.want();
  }

  /** Like `want`, for callers that only wrote to outboxes and need no other end-of-turn work. */
  wantFlush(): void {
    if (!this.#isEnding) {
      this.want();
    }
  }

  /**
   * Flushes the output of a long turn so far, so that peers can proceed while the rest is
   * processed.
   */
  flushPart(): void {
    for (const { action } of this.#hooks) {
      action(false);
    }
    this.#router.route();
    this.flushNow();
  }

  /**
   * Flushes outboxes that filled up during a read, while their bytes are still in the CPU cache.
   * Unless a target was deferred, each such flush gets a full write budget; the publishers' time
   * budget limits how many there are in a turn.
   */
  flushFilled(): void {
    if (!this.isBehind) {
      this.#left = maxWriteBytesPerTurn;
    }
    this.flushNow();
  }

  /**
   * Returns how many of the next `length` bytes may be written now. With 0, the target is deferred
   * to the next turn.
   */
  shareOf(target: FlushTarget, length: number): number {
    if (this.#left <= 0 && this.#fabric.pendingBytes(target.slot) > quickBytes) {
      this.#late.add(target);
      this.want();
      return 0;
    }
    return Math.min(length, Math.max(this.#left, quickBytes));
  }

  /** Charges written bytes to the budget. */
  wrote(bytes: number): void {
    this.#left -= bytes;
  }

  /** Whether any target was deferred because the budget was used up. */
  get isBehind(): boolean {
    return this.#late.size > 0;
  }

  /** Flushes deferred targets round-robin: one that is deferred again moves to the back. */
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
    const { isTimed } = this.#causes;
    for (let slot = fabric.takeTouched(); slot !== noSlot; slot = fabric.takeTouched()) {
      if (isTimed) {
        this.#causes.beforeWrite();
      }
      if (this.#last.size === 0 || !this.#last.has(slot)) {
        this.#targetOf(slot)?.flushTouched();
      }
    }
    this.#causes.afterFlush();
    for (let slot = fabric.takeOverflowed(); slot !== noSlot; slot = fabric.takeOverflowed()) {
      this.#targetOf(slot)?.overflowed();
    }
    this.#onFlushed?.();
  }
}
