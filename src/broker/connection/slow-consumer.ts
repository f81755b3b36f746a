// Handles receivers whose socket is full. A receiver that makes progress stalls its publishers. One that makes none is declared
// stuck: it no longer stalls them, and is disconnected by max_pending or by the write deadline.

import { pushAll } from "../../base/lists.ts";
import { goDuration } from "../../formats/go-time.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Timers } from "../../ports/timers.ts";
import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";
import type { Fabric, SlotIndex } from "../../wasm/fabric.ts";

/**
 * A blocked receiver that makes no progress for this long is declared stuck. The period is multiplied by the number of blocked
 * receivers, because several at once suggest that the machine or the network is slow.
 */
export const stuckGraceMillis = 15;
/** The upper limit of the grace period, which grows for receivers with long gaps in their progress and when many are blocked. */
const maxStuckGraceMillis = 400;
/**
 * The interval at which blocked sockets are retried. The kernel accepts bytes long before it reports a socket as writable (which
 * needs a third of its buffer free), so retrying is what distinguishes slow from stuck.
 */
const probeMillis = 2;
/**
 * A receiver that accepts nothing for this long has paused or stopped reading. Its publishers continue for a while instead of
 * stalling.
 */
export const pauseMillis = 2;
/**
 * The total that may be pending at paused receivers before their publishers stall after all. At most three quarters of
 * max_pending.
 */
export const maxPauseBytes: number = 48 * 1024 * 1024;
/** A stuck receiver stalls its publishers again after its socket has accepted bytes steadily for this long. */
export const recoveryMillis = 5;
/** With this fraction of max_pending used, any progress ends the stuck state, because stalling is better than disconnecting. */
const nearlyFullShare = 0.75;
/** A receiver stalls its publishers above this many pending bytes, or above three quarters of max_pending if that is lower. */
export const maxStallBytes: number = 1024 * 1024;
/** Publishers resume when the pending bytes have fallen to this fraction of the stall threshold. */
const resumeShare = 0.5;

/** The state of a receiver that could not write all its pending bytes. */
export interface BlockedState {
  /** When the socket last accepted a byte. */
  progressAt: number;
  /** How long the receiver may go without progress before it is declared stuck. */
  graceMillis: number;
  /**
   * The socket did not accept all of the last write. If it did, the server is the one that is late, and the receiver is not
   * penalized.
   */
  isFull: boolean;
  isStuck: boolean;
  /** The receiver is stuck or paused. The fabric does not report it as full, and only the periodic probe writes to it. */
  isSkipped: boolean;
  /** The start of the current period of progress without a gap longer than the grace period. */
  steadySince: number;
  /** For write_timeout: `owedBytes`, the rest of what was pending when the deadline was set, must be written by `deadlineAt`. */
  deadlineAt: number;
  owedBytes: number;
  /** Whether its missed deadline was reported (write_timeout retry). */
  isReported: boolean;
  /** The publishers that are stalled until there is space. */
  waiters: Waiter[] | null;
}

/** A publisher that is stalled by a full receiver. */
export interface Waiter {
  /** Called when the receiver has space again or is no longer waited for. */
  resumeInput(): void;
}

/** The part of a connection that slow consumer handling uses. */
export interface Receiver {
  readonly slot: SlotIndex;
  blockedState: BlockedState | null;
  /** If null, the server's limits apply. */
  readonly writeLimits: WriteLimits | null;
  /** Writes pending bytes to the socket. */
  flush(): void;
  /** Disconnects the receiver because it missed the write deadline. */
  missedDeadline(): void;
  /** Reports a missed write deadline without disconnecting. */
  reportMissedDeadline(): void;
}

export interface WriteLimits {
  readonly writeDeadlineMillis: number;
  readonly writeTimeout: "default" | "close" | "retry";
}

export interface SlowConsumerLimits extends WriteLimits {
  readonly maxPending: number;
  readonly noFastProducerStall: boolean;
}

export class SlowConsumers {
  readonly #fabric: Fabric;
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #blocked: Set<Receiver> = new Set();
  #limits: SlowConsumerLimits;
  #resumeBytes = 0;
  #pauseBytes = 0;
  #probe: Disposable | null = null;
  #ready: Waiter[] = [];
  #isReleasing = false;

  constructor(fabric: Fabric, clock: Clock, timers: Timers, limits: SlowConsumerLimits) {
    this.#fabric = fabric;
    this.#clock = clock;
    this.#timers = timers;
    this.#limits = limits;
    this.applyLimits(limits);
  }

  applyLimits(limits: SlowConsumerLimits): void {
    this.#limits = limits;
    const stallBytes = Math.min(maxStallBytes, Math.floor((limits.maxPending / 4) * 3));
    this.#resumeBytes = Math.floor(stallBytes * resumeShare);
    this.#pauseBytes = Math.min(maxPauseBytes, Math.floor((limits.maxPending / 4) * 3));
    this.#fabric.setStallBytes(stallBytes);
    this.#fabric.setMaxPending(limits.maxPending);
  }

  get blockedCount(): number {
    return this.#blocked.size;
  }

  /** Called when the socket accepted only part of a write. */
  onShortWrite(receiver: Receiver): void {
    this.onPutOff(receiver).isFull = true;
  }

  /** Called when a write is deferred because the turn's budget is used up. Publishers stall as if the socket were full. */
  onPutOff(receiver: Receiver): BlockedState {
    if (receiver.blockedState !== null) {
      return receiver.blockedState;
    }
    const now = this.#clock.monotonicMillis();
    receiver.blockedState = {
      progressAt: now,
      graceMillis: stuckGraceMillis,
      isFull: false,
      isStuck: false,
      isSkipped: false,
      steadySince: now,
      deadlineAt: now + this.#writeLimits(receiver).writeDeadlineMillis,
      owedBytes: this.#fabric.pendingBytes(receiver.slot),
      isReported: false,
      waiters: null,
    };
    this.#blocked.add(receiver);
    this.#probe ??= this.#timers.every(probeMillis, () => this.#probeAll());
    return receiver.blockedState;
  }

  /** Called when the socket of a blocked receiver accepted some bytes. */
  onProgress(receiver: Receiver, blockedState: BlockedState, bytes: number): void {
    const now = this.#clock.monotonicMillis();
    const gap = now - blockedState.progressAt;
    if (gap > blockedState.graceMillis) {
      blockedState.steadySince = now;
    }
    blockedState.progressAt = now;
    blockedState.isFull = false;
    // The grace period decays quickly after one long gap, but stays long for a receiver that is always slow.
    const earned = Math.min(maxStuckGraceMillis, Math.max(2 * gap, blockedState.graceMillis / 2));
    blockedState.graceMillis = Math.max(stuckGraceMillis, earned);
    // Require steady progress: the kernels at both ends occasionally accept a megabyte even if the peer reads nothing.
    if (
      blockedState.isStuck &&
      (now - blockedState.steadySince >= recoveryMillis || this.#isNearlyFull(receiver))
    ) {
      blockedState.isStuck = false;
    }
    this.#setSkipped(receiver, blockedState, blockedState.isStuck);
    blockedState.owedBytes -= bytes;
    if (blockedState.owedBytes <= 0) {
      blockedState.owedBytes = this.#fabric.pendingBytes(receiver.slot);
      blockedState.deadlineAt = now + this.#writeLimits(receiver).writeDeadlineMillis;
      blockedState.isReported = false;
    }
    if (blockedState.waiters !== null && this.#hasSpace(receiver.slot)) {
      this.#release(blockedState);
    }
  }

  /** Called when all pending bytes are written or the connection is closed. */
  onUnblocked(receiver: Receiver): void {
    const blockedState = receiver.blockedState;
    if (blockedState === null) {
      return;
    }
    receiver.blockedState = null;
    this.#blocked.delete(receiver);
    this.#setSkipped(receiver, blockedState, false);
    this.#release(blockedState);
    if (this.#blocked.size === 0) {
      this.#probe?.[Symbol.dispose]();
      this.#probe = null;
    }
  }

  /**
   * Whether a publisher must stall for this receiver, which was just flushed. If so, the caller holds the publisher until resumeInput().
   */
  mustWait(receiver: Receiver): boolean {
    const blockedState = receiver.blockedState;
    if (blockedState === null || this.#hasSpace(receiver.slot)) {
      return false;
    }
    if (this.#limits.noFastProducerStall) {
      this.#declareStuck(receiver, blockedState);
    }
    if (blockedState.isStuck) {
      return false;
    }
    const isPausing = this.#isPausing(receiver, blockedState);
    // A receiver that is left alone is checked once per turn, not per message. With a low max_pending, one turn could overflow
    // it.
    this.#setSkipped(receiver, blockedState, isPausing && this.#pauseBytes === maxPauseBytes);
    return !isPausing;
  }

  /** Called when the receiver has new messages. Returns whether writing them now would be pointless. */
  isSkipped(receiver: Receiver, blockedState: BlockedState): boolean {
    if (
      blockedState.isSkipped &&
      !blockedState.isStuck &&
      !this.#isPausing(receiver, blockedState)
    ) {
      this.#setSkipped(receiver, blockedState, false);
    }
    return blockedState.isSkipped;
  }

  addWaiter(receiver: Receiver, waiter: Waiter): void {
    const blockedState = receiver.blockedState;
    if (blockedState !== null) {
      blockedState.waiters ??= [];
      blockedState.waiters.push(waiter);
    }
  }

  /** Resumes the publishers whose receivers have space again. They may fill the same or other receivers. */
  releaseReady(): void {
    if (this.#isReleasing) {
      return;
    }
    this.#isReleasing = true;
    try {
      // One round per call guarantees termination: a publisher that stalls again waits for the next drain.
      const ready = this.#ready;
      this.#ready = [];
      for (const waiter of ready) {
        waiter.resumeInput();
      }
    } finally {
      this.#isReleasing = false;
    }
    if (this.#ready.length > 0) {
      this.#timers.endOfTurn(() => this.releaseReady());
    }
  }

  stop(): void {
    this.#probe?.[Symbol.dispose]();
    this.#probe = null;
    this.#blocked.clear();
    this.#ready = [];
  }

  #setSkipped(receiver: Receiver, blockedState: BlockedState, isSkipped: boolean): void {
    if (blockedState.isSkipped !== isSkipped) {
      blockedState.isSkipped = isSkipped;
      this.#fabric.setStuck(receiver.slot, isSkipped);
    }
  }

  #isPausing(receiver: Receiver, blockedState: BlockedState): boolean {
    return (
      blockedState.isFull &&
      this.#clock.monotonicMillis() - blockedState.progressAt >= pauseMillis &&
      this.#fabric.pendingBytes(receiver.slot) * this.#blocked.size < this.#pauseBytes
    );
  }

  #isNearlyFull(receiver: Receiver): boolean {
    return this.#fabric.pendingBytes(receiver.slot) > this.#limits.maxPending * nearlyFullShare;
  }

  #hasSpace(slot: SlotIndex): boolean {
    return this.#fabric.pendingBytes(slot) <= this.#resumeBytes;
  }

  #release(blockedState: BlockedState): void {
    if (blockedState.waiters !== null) {
      pushAll(this.#ready, blockedState.waiters);
      blockedState.waiters = null;
    }
  }

  #declareStuck(receiver: Receiver, blockedState: BlockedState): void {
    blockedState.isStuck = true;
    this.#setSkipped(receiver, blockedState, true);
    this.#release(blockedState);
  }

  #probeAll(): void {
    const blocked = [...this.#blocked];
    for (const receiver of blocked) {
      receiver.flush();
    }
    const slowingCount = blocked.filter(
      ({ blockedState }) => blockedState?.isStuck === false,
    ).length;
    for (const receiver of blocked) {
      const blockedState = receiver.blockedState;
      if (blockedState !== null) {
        this.#evaluate(receiver, blockedState, slowingCount);
      }
    }
    this.releaseReady();
  }

  #writeLimits(receiver: Receiver): WriteLimits {
    return receiver.writeLimits ?? this.#limits;
  }

  /** `slowingCount` is the number of receivers that are blocked but not yet stuck. */
  #evaluate(receiver: Receiver, blockedState: BlockedState, slowingCount: number): void {
    const now = this.#clock.monotonicMillis();
    const idle = now - blockedState.progressAt;
    const { writeDeadlineMillis, writeTimeout } = this.#writeLimits(receiver);
    if (idle >= writeDeadlineMillis) {
      receiver.missedDeadline();
      return;
    }
    const grace = Math.min(maxStuckGraceMillis, blockedState.graceMillis * slowingCount);
    if (blockedState.isFull && !blockedState.isStuck && idle >= grace) {
      this.#declareStuck(receiver, blockedState);
    } else if (blockedState.waiters !== null && this.#isPausing(receiver, blockedState)) {
      this.#release(blockedState);
    }
    if (now >= blockedState.deadlineAt && writeTimeout !== "default") {
      if (writeTimeout === "close") {
        receiver.missedDeadline();
      } else if (!blockedState.isReported) {
        blockedState.isReported = true;
        receiver.reportMissedDeadline();
      }
    }
  }
}

/** Returns the log text for the limit that a slow consumer exceeded. */
export function slowConsumerError(
  reason: ClosedReason,
  limits: { readonly maxPending: number; readonly writeDeadlineMillis: number },
  pendingBytes: number,
): string {
  return reason === closedReason.slowConsumerPendingBytes
    ? `MaxPending of ${limits.maxPending} Exceeded`
    : `WriteDeadline of ${goDuration(limits.writeDeadlineMillis * 1_000_000)} exceeded with 1 chunks of ${pendingBytes} total bytes.`;
}
