// Judges receivers whose socket takes no more: one that makes progress slows its publishers, one that makes none is
// declared stuck, slows nobody and is cut by bytes or by the write deadline. It knows no protocol and reads no bytes.

import { goDuration } from "../../base/go-time.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Timers } from "../../ports/timers.ts";
import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";
import type { Fabric, SlotIndex } from "../../wasm/fabric.ts";

/**
 * A blocked receiver without progress for so long no longer slows its publishers. Where several are blocked it is rather the
 * machine or the network that is late: each of them makes it as much longer.
 */
export const stuckGraceMillis = 15;
/** One whose progress comes at such distances, or that is one of many, is given up to this long before it is called stuck. */
const maxStuckGraceMillis = 400;
/**
 * Blocked sockets are tried this often. The kernel takes bytes long before it calls a socket writable again (a third
 * of its buffer must be free for that), so this is what tells slow from stuck.
 */
const probeMillis = 2;
/** Nothing taken for so long: it reads no more, or pauses. Instead of waiting, its publishers go on for a while. */
export const pauseMillis = 2;
/** So much may wait at all blocked receivers together before they wait nevertheless; at most three quarters of max_pending. */
export const maxPauseBytes: number = 48 * 1024 * 1024;
/** A stuck receiver slows its publishers again when its socket has gone on taking bytes for so long. */
export const recoveryMillis = 5;
/** With this share of max_pending waiting, the next byte taken is enough: better slow than cut. */
const nearlyFullShare = 0.75;
/** Above this much waiting a receiver slows its publishers; also bounded by three quarters of max_pending. */
export const maxStallBytes: number = 1024 * 1024;
/** Publishers go on when what waits has fallen to this share of the stall bytes. */
const resumeShare = 0.5;

/** The part of a connection that is judged. Exists only while its socket is full. */
export interface BlockedState {
  /** When the socket last took a byte. */
  progressAt: number;
  /** How long no progress is forgiven. */
  graceMillis: number;
  /** Its socket did not take what it was last offered. If it did, it is the server that is late, and nothing is held against it. */
  isFull: boolean;
  isStuck: boolean;
  /** It is stuck, or pauses: nobody is told that it is full, and it is offered nothing but by the probe. */
  isLeftAlone: boolean;
  /** Since when it takes bytes without gaps that would be called stuck. */
  steadySince: number;
  /** For write_timeout close: when what waited then must have left, and how much must still leave until that. */
  deadlineAt: number;
  owedBytes: number;
  /** Whether its missed deadline was reported (write_timeout retry). */
  isReported: boolean;
  /** Publishers that are held until there is room. */
  waiters: Waiter[] | null;
}

/** A publisher held because of a full receiver. */
export interface Waiter {
  /** There is room again, or nobody is waited for any more. */
  goOn(): void;
}

/** A connection as the judge sees it. */
export interface Receiver {
  readonly slot: SlotIndex;
  blockedState: BlockedState | null;
  /** Null: as for all. */
  readonly writeLimits: WriteLimits | null;
  /** Offers the socket what waits. */
  flush(): void;
  /** No progress for the write deadline: it is cut. */
  missedDeadline(): void;
  /** Missed it, but may live on. */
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

  /** The socket took fewer bytes than it was offered. */
  onShortWrite(receiver: Receiver): void {
    this.onPutOff(receiver).isFull = true;
  }

  /** What waits is not offered in this turn, since others have had it: publishers wait as if the socket were full. */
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
      isLeftAlone: false,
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

  /** A blocked receiver's socket took some bytes. */
  onProgress(receiver: Receiver, blockedState: BlockedState, bytes: number): void {
    const now = this.#clock.monotonicMillis();
    const gap = now - blockedState.progressAt;
    if (gap > blockedState.graceMillis) {
      blockedState.steadySince = now;
    }
    blockedState.progressAt = now;
    blockedState.isFull = false;
    // One long gap is soon forgotten; who is always slow keeps its grace.
    const earned = Math.min(maxStuckGraceMillis, Math.max(2 * gap, blockedState.graceMillis / 2));
    blockedState.graceMillis = Math.max(stuckGraceMillis, earned);
    // The kernels at both ends take a megabyte now and then from who sends to a peer that reads nothing.
    if (
      blockedState.isStuck &&
      (now - blockedState.steadySince >= recoveryMillis || this.#isNearlyFull(receiver))
    ) {
      blockedState.isStuck = false;
    }
    this.#leaveAlone(receiver, blockedState, blockedState.isStuck);
    blockedState.owedBytes -= bytes;
    if (blockedState.owedBytes <= 0) {
      blockedState.owedBytes = this.#fabric.pendingBytes(receiver.slot);
      blockedState.deadlineAt = now + this.#writeLimits(receiver).writeDeadlineMillis;
      blockedState.isReported = false;
    }
    if (blockedState.waiters !== null && this.#hasRoom(receiver.slot)) {
      this.#release(blockedState);
    }
  }

  /** Everything that waited was written, or the connection is gone. */
  onUnblocked(receiver: Receiver): void {
    const blockedState = receiver.blockedState;
    if (blockedState === null) {
      return;
    }
    receiver.blockedState = null;
    this.#blocked.delete(receiver);
    this.#leaveAlone(receiver, blockedState, false);
    this.#release(blockedState);
    if (this.#blocked.size === 0) {
      this.#probe?.[Symbol.dispose]();
      this.#probe = null;
    }
  }

  /**
   * Whether a publisher must wait for this receiver, which was just flushed. If so it is held until goOn(); if not, it
   * may resume.
   */
  mustWait(receiver: Receiver): boolean {
    const blockedState = receiver.blockedState;
    if (blockedState === null || this.#hasRoom(receiver.slot)) {
      return false;
    }
    if (this.#limits.noFastProducerStall) {
      this.#declareStuck(receiver, blockedState);
    }
    if (blockedState.isStuck) {
      return false;
    }
    const isPausing = this.#isPausing(receiver, blockedState);
    // Asked for each message, or once a turn: where little may wait, a turn can be too much.
    this.#leaveAlone(receiver, blockedState, isPausing && this.#pauseBytes === maxPauseBytes);
    return !isPausing;
  }

  /** Messages came for it: whether it is of no use to offer them now. */
  isLeftAlone(receiver: Receiver, blockedState: BlockedState): boolean {
    if (
      blockedState.isLeftAlone &&
      !blockedState.isStuck &&
      !this.#isPausing(receiver, blockedState)
    ) {
      this.#leaveAlone(receiver, blockedState, false);
    }
    return blockedState.isLeftAlone;
  }

  addWaiter(receiver: Receiver, waiter: Waiter): void {
    const blockedState = receiver.blockedState;
    if (blockedState !== null) {
      blockedState.waiters ??= [];
      blockedState.waiters.push(waiter);
    }
  }

  /** Lets those go on whose receivers have room now. They may fill others, or the same ones again. */
  releaseReady(): void {
    if (this.#isReleasing) {
      return;
    }
    this.#isReleasing = true;
    try {
      // One round per call: who is stalled again waits for the next drain, so this ends.
      const ready = this.#ready;
      this.#ready = [];
      for (const waiter of ready) {
        waiter.goOn();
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

  #leaveAlone(receiver: Receiver, blockedState: BlockedState, isLeftAlone: boolean): void {
    if (blockedState.isLeftAlone !== isLeftAlone) {
      blockedState.isLeftAlone = isLeftAlone;
      this.#fabric.setStuck(receiver.slot, isLeftAlone);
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

  #hasRoom(slot: SlotIndex): boolean {
    return this.#fabric.pendingBytes(slot) <= this.#resumeBytes;
  }

  #release(blockedState: BlockedState): void {
    if (blockedState.waiters !== null) {
      this.#ready.push(...blockedState.waiters);
      blockedState.waiters = null;
    }
  }

  #declareStuck(receiver: Receiver, blockedState: BlockedState): void {
    blockedState.isStuck = true;
    this.#leaveAlone(receiver, blockedState, true);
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

  /** `slowingCount` receivers are blocked and not yet stuck. */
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

/** Which limit the receiver was cut by, in the words of the log. */
export function slowConsumerError(
  reason: ClosedReason,
  limits: { readonly maxPending: number; readonly writeDeadlineMillis: number },
  pendingBytes: number,
): string {
  return reason === closedReason.slowConsumerPendingBytes
    ? `MaxPending of ${limits.maxPending} Exceeded`
    : `WriteDeadline of ${goDuration(limits.writeDeadlineMillis * 1_000_000)} exceeded with 1 chunks of ${pendingBytes} total bytes.`;
}
