// Handles receivers whose socket is full. Such a receiver stalls its publishers, unless they
// overtake it for the sake of their other receivers, or it is a client that has stopped reading.
// Its backlog then grows until it catches up or is disconnected. Routes and gateways always stall
// their publishers, because closing one loses the messages of all its clients.

import type { MemoryBudget } from "../../base/memory-budget.ts";
import { Timer } from "../../base/timer.ts";
import { goDuration } from "../../formats/go-time.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Log } from "../../ports/log.ts";
import type { Timers } from "../../ports/timers.ts";
import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";
import type { Fabric } from "../../wasm/fabric.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";
import type { Backlog } from "../subscriber.ts";
import { BacklogWaits, maxBacklogWaitMillis, maxSharedBacklogWaitMillis } from "./backlog-waits.ts";
import { OutboxBudget } from "./outbox-budget.ts";
import {
  detectBurst,
  hasSimilarSpeed,
  isCatchingUp,
  isLagging,
  noteAccepted,
  noteFull,
  othersBusyUntil,
  socketBufferBytes,
} from "./overtaking.ts";
import { PacingReport } from "./pacing-report.ts";
import {
  type BlockedState,
  isPublisher,
  type Publisher,
  type PublisherKind,
  type Receiver,
  type Wait,
  type Waiter,
  type WriteLimits,
} from "./receiver.ts";
import { ReceiverRecorder, type RecorderDeps } from "./receiver-recorder.ts";

/** A client that accepts nothing for this long is stuck, and stalls no publisher until it reads. */
export const stuckMillis = 1000;
/**
 * While other publishers enlarge a backlog, those that wait for it may each send a message at this
 * interval. Their wait could otherwise last until the receiver is disconnected.
 */
const futileWaitMillis = 100;
/** A longer gap between two probes is the server's own pause, and no receiver's fault. */
const maxProbeGapMillis = 50;
/**
 * What a link may buffer beyond max_pending before it stalls all kinds of publisher. Links wait
 * later than clients do, because two servers that both stop reading a link until they can write to
 * it would never continue.
 */
export const maxIndirectBytes: number = 64 * 1024 * 1024;
/**
 * What a link may buffer beyond max_pending before it is closed. Raft frames and replies are
 * written without waiting.
 */
export const maxLinkExcessBytes: number = 192 * 1024 * 1024;
/**
 * The interval at which blocked sockets are retried. The kernel accepts bytes long before it
 * reports a socket as writable (which needs a third of its buffer free), so retrying is what
 * distinguishes slow from stuck.
 */
const probeMillis = 2;
/**
 * A probe closes receivers for this long, and leaves the others to the next one. Freeing a full
 * outbox takes time.
 */
const closingMillis = 10;
/**
 * A receiver that accepts nothing for this long has paused or stopped reading. Its publishers
 * continue for a while instead of stalling.
 */
export const pauseMillis = 2;
/**
 * The total that may be pending at paused receivers before their publishers stall after all. At
 * most three quarters of max_pending.
 */
export const maxPauseBytes: number = 48 * 1024 * 1024;
/**
 * A receiver stalls its publishers above this many pending bytes, or above three quarters of
 * max_pending if that is lower.
 */
export const maxStallBytes: number = 1024 * 1024;
/** Publishers resume when the pending bytes have fallen to this fraction of the stall threshold. */
const resumeShare = 0.5;

interface SlowConsumerDeps extends RecorderDeps {
  readonly timers: Timers;
  readonly log: Log;
  readonly memory: MemoryBudget;
  readonly fabricBytes: number;
  readonly isSystemRoute: (slot: SlotIndex) => boolean;
}

export interface SlowConsumerLimits extends WriteLimits {
  readonly maxPending: number;
  readonly noFastProducerStall: boolean;
}

export class SlowConsumers {
  readonly recorder: ReceiverRecorder;
  readonly pacing: PacingReport;
  readonly #fabric: Fabric;
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #blocked: Set<Receiver> = new Set();
  readonly #backlogs: BacklogWaits;
  readonly #budget: OutboxBudget;
  readonly #isSystemRoute: (slot: SlotIndex) => boolean;
  #limits: SlowConsumerLimits;
  #stallBytes = 0;
  #resumeBytes = 0;
  #indirectBytes = 0;
  #isShedding = false;
  #pauseBytes = 0;
  /** The receivers that the fabric does not report while one publisher overtakes them. */
  readonly #overtaken: Receiver[] = [];
  #probedAt = 0;
  readonly #probe = new Timer();
  #ready: Waiter[] = [];
  #isReleasing = false;

  constructor(deps: SlowConsumerDeps, limits: SlowConsumerLimits) {
    const { fabric, clock, timers, memory, isSystemRoute } = deps;
    this.recorder = new ReceiverRecorder(deps);
    this.pacing = new PacingReport(clock, deps.log);
    this.#fabric = fabric;
    this.#isSystemRoute = isSystemRoute;
    this.#budget = new OutboxBudget(fabric, memory, deps.fabricBytes);
    memory.report("outboxes", () => this.#budget.usedBytes);
    this.#clock = clock;
    this.#timers = timers;
    this.#backlogs = new BacklogWaits(clock, timers);
    this.#limits = limits;
    this.applyLimits(limits);
  }

  applyLimits(limits: SlowConsumerLimits): void {
    this.#limits = limits;
    const { maxPending } = limits;
    const { maxLinkBytes, linkThresholdBytes } = this.#budget;
    this.#indirectBytes = Math.min(maxPending + maxIndirectBytes, linkThresholdBytes);
    this.#fabric.setMaxPending(
      maxPending,
      Math.min(maxPending + maxLinkExcessBytes, Math.max(maxPending, maxLinkBytes)),
    );
    this.#setThresholds();
  }

  /** The thresholds depend on the memory budget and on the number of blocked receivers. */
  #setThresholds(): void {
    const budget = this.#budget;
    const maxBytes = Math.floor((this.#limits.maxPending / 4) * 3);
    const stallBytes = Math.min(maxStallBytes, maxBytes, budget.stallBytes(this.#blocked.size));
    this.#pauseBytes = Math.min(maxPauseBytes, maxBytes, budget.maxPauseBytes);
    if (stallBytes !== this.#stallBytes) {
      this.#stallBytes = stallBytes;
      this.#resumeBytes = Math.floor(stallBytes * resumeShare);
      this.#fabric.setStallBytes(stallBytes);
    }
  }

  /**
   * Called after outboxes were flushed, also in the middle of a read. Keeps the rest of their bytes
   * within the memory budget.
   */
  enforceBudget(): void {
    if (this.#blocked.size > 0 && !this.#isShedding) {
      this.#setThresholds();
      this.#isShedding = true;
      try {
        this.#budget.enforce(this.#blocked, (receiver) => receiver.overflowed());
      } finally {
        this.#isShedding = false;
      }
    }
  }

  /**
   * Whether a receiver that overflows now is disconnected for the memory budget rather than for
   * max_pending.
   */
  get isShedding(): boolean {
    return this.#isShedding;
  }

  /**
   * Like `mustWait`, for an internal subscriber. The wait ends well before the other end of a link
   * would reach its write deadline.
   */
  mustWaitForBacklog(backlog: Backlog, publisher: Publisher, isShared: boolean): boolean {
    const maxWaitMillis = Math.min(
      isShared ? maxSharedBacklogWaitMillis : maxBacklogWaitMillis,
      this.#writeLimits(publisher).writeDeadlineMillis / 2,
    );
    return (
      !this.#limits.noFastProducerStall &&
      this.#backlogs.mustWait(backlog, publisher, maxWaitMillis)
    );
  }

  get blockedCount(): number {
    return this.#blocked.size;
  }

  /** Called when the socket accepted only part of a write. */
  onShortWrite(receiver: Receiver): void {
    this.onPutOff(receiver).isFull = true;
  }

  /**
   * Called when a write is deferred because the turn's budget is used up. Publishers stall as if
   * the socket were full.
   */
  onPutOff(receiver: Receiver): BlockedState {
    if (receiver.blockedState !== null) {
      return receiver.blockedState;
    }
    const now = this.#clock.monotonicMillis();
    receiver.blockedState = {
      progressAt: now,
      peerReadAt: now,
      meshStalledAt: null,
      hasAccepted: false,
      lagMillis: 0,
      isFull: false,
      isStuck: false,
      isOvertaken: false,
      catchUpUntil: 0,
      isSkipped: false,
      deadlineAt: now + this.#writeLimits(receiver).writeDeadlineMillis,
      owedBytes: this.#fabric.pendingBytes(receiver.slot),
      isReported: false,
      waits: [],
      stalledAtBytes: 0,
    };
    if (this.#blocked.size === 0) {
      this.#probedAt = now;
    }
    this.#blocked.add(receiver);
    this.#probe.repeat(this.#timers, probeMillis, () => this.#probeAll());
    return receiver.blockedState;
  }

  /** Called when the socket of any receiver accepted some bytes. */
  onProgress(receiver: Receiver, bytes: number): void {
    const { blockedState, congestion } = receiver;
    if (congestion !== null) {
      congestion.acceptedBytes += bytes;
    }
    if (blockedState === null) {
      return;
    }
    const now = this.#clock.monotonicMillis();
    noteAccepted(receiver, blockedState, bytes, now);
    blockedState.progressAt = now;
    blockedState.isFull = false;
    blockedState.isStuck &&= this.#limits.noFastProducerStall;
    this.#setSkipped(receiver, blockedState, blockedState.isStuck);
    blockedState.owedBytes -= bytes;
    if (blockedState.owedBytes <= 0) {
      blockedState.owedBytes = this.#fabric.pendingBytes(receiver.slot);
      blockedState.deadlineAt = now + this.#writeLimits(receiver).writeDeadlineMillis;
      blockedState.isReported = false;
    }
    if (this.#hasSpace(receiver.slot)) {
      this.#release(blockedState);
    }
  }

  /**
   * Restarts the write deadline of a link. On a thin line, the buffers on the way can take longer
   * than that to make space.
   */
  onPeerReading({ blockedState }: Receiver): void {
    if (blockedState !== null) {
      blockedState.peerReadAt = this.#clock.monotonicMillis();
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
      this.#setThresholds();
      this.#probe.stop();
    }
  }

  /**
   * Called when the input of a connection has met this full receiver, which was just flushed. If it
   * returns true, the caller suspends the connection until resumeInput().
   */
  mustSuspend(receiver: Receiver, kind: PublisherKind, publisher: Publisher): boolean {
    if (receiver.blockedState === null) {
      return false;
    }
    const blocked = this.recorder.onFullReceiver(publisher);
    for (const one of [receiver, ...blocked]) {
      if (this.#hasSmallLimit(one) && this.#isFull(one)) {
        const pendingBytes = this.#fabric.pendingBytes(one.slot);
        detectBurst(publisher, one, pendingBytes, this.#clock.monotonicMillis());
      }
    }
    // The receiver that is being overtaken must not hide another one, such as a route.
    const mayHide = receiver.blockedState.isOvertaken && publisher.linkKind === null;
    const isFull = (other: Receiver): boolean => other !== receiver && this.#isFull(other);
    const cause = [receiver, ...(mayHide ? blocked.filter(isFull) : [])].find((one) =>
      this.mustWait(one, kind, publisher),
    );
    if (cause !== undefined) {
      cause.stalls += 1;
    }
    return cause !== undefined;
  }

  /** Called before anything other than the overtaking publisher can send a message. */
  endOvertaking(): void {
    for (let one = this.#overtaken.pop(); one !== undefined; one = this.#overtaken.pop()) {
      if (!one.isClosed) {
        this.#fabric.setStuck(one.slot, one.blockedState?.isSkipped === true);
      }
    }
  }

  /**
   * Whether the waiter must stall for this receiver, which was just flushed. If so, its
   * resumeInput() is called later.
   */
  mustWait(receiver: Receiver, kind: PublisherKind, waiter: Waiter): boolean {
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
    // A receiver that is left alone is checked once per turn, not per message. With a low
    // max_pending, one turn could overflow it.
    this.#setSkipped(receiver, blockedState, isPausing && this.#pauseBytes === maxPauseBytes);
    if (this.#mayContinue(receiver, blockedState, kind)) {
      return false;
    }
    const now = this.#clock.monotonicMillis();
    if (isPublisher(waiter)) {
      if (waiter.linkKind === "mesh" && receiver.linkKind === "leafnode") {
        blockedState.meshStalledAt ??= now;
      }
      if (this.#overtakes(waiter, receiver, blockedState, now)) {
        if (
          kind === "direct" &&
          waiter.recentReceivers?.isKnown &&
          this.#pauseBytes >= maxStallBytes
        ) {
          this.#overtaken.push(receiver);
          this.#fabric.setStuck(receiver.slot, true);
        }
        return false;
      }
    }
    blockedState.waits.push({ kind, waiter, startedAt: now });
    blockedState.stalledAtBytes = this.#fabric.pendingBytes(receiver.slot);
    return true;
  }

  #isFull({ slot }: Receiver): boolean {
    return this.#fabric.pendingBytes(slot) > this.#stallBytes;
  }

  #hasSmallLimit({ linkKind }: Receiver): boolean {
    return (
      this.#budget.maxLinkBytes <= socketBufferBytes ||
      (linkKind === null && this.#limits.maxPending <= socketBufferBytes)
    );
  }

  #isNearLimit({ slot }: Receiver): boolean {
    return this.#budget.isHalfUsed || this.#fabric.pendingBytes(slot) >= this.#pauseBytes;
  }

  #mayBeOvertaken(receiver: Receiver, blockedState: BlockedState): boolean {
    return (
      receiver.linkKind !== "mesh" &&
      this.#writeLimits(receiver).writeTimeout !== "retry" &&
      isLagging(
        receiver,
        blockedState,
        this.#fabric.pendingBytes(receiver.slot),
        this.#isNearLimit(receiver),
      )
    );
  }

  /**
   * Decides whether the publisher continues although the receiver is full, and records it if so.
   */
  #overtakes(
    publisher: Publisher,
    receiver: Receiver,
    blockedState: BlockedState,
    now: number,
  ): boolean {
    if (publisher.linkKind === "mesh" && this.#hasStalledMeshTooLong(receiver, blockedState)) {
      return true;
    }
    if (!this.#mayBeOvertaken(receiver, blockedState)) {
      return false;
    }
    const pendingBytes = this.#fabric.pendingBytes(receiver.slot);
    const freeBytes =
      receiver.linkKind === null
        ? this.#limits.maxPending - pendingBytes
        : Number.POSITIVE_INFINITY;
    const hasSmallLimit = this.#hasSmallLimit(receiver);
    // A client is not disconnected for the sake of a receiver whose socket is full too.
    const keepsUp = (other: Receiver): boolean =>
      this.#hasSpace(other.slot) &&
      !(other.blockedState?.isFull && this.#fabric.pendingBytes(other.slot) > freeBytes) &&
      !(hasSmallLimit && this.#isNearLimit(receiver) && hasSimilarSpeed(receiver, other));
    const busyUntil = othersBusyUntil(publisher, now, keepsUp);
    if (!Number.isFinite(busyUntil)) {
      return false;
    }
    // A busy receiver is hardly faster, so it waits for one that would otherwise be disconnected.
    if (busyUntil > now && (blockedState.catchUpUntil > now || this.#isNearLimit(receiver))) {
      blockedState.catchUpUntil = Math.max(blockedState.catchUpUntil, busyUntil);
    }
    if (isCatchingUp(blockedState, busyUntil, now)) {
      return false;
    }
    if (publisher.recentReceivers?.isKnown) {
      blockedState.isOvertaken = true;
      blockedState.catchUpUntil = 0;
    }
    return true;
  }

  /**
   * Called when the receiver has new messages. Returns whether writing them now would be pointless.
   */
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

  /**
   * Resumes the publishers whose receivers have space again. They may fill the same or other
   * receivers.
   */
  releaseReady(): void {
    if (!this.#isReleasing && this.#ready.length > 0) {
      this.#resumeReady();
    }
  }

  #resumeReady(): void {
    this.#isReleasing = true;
    try {
      // One round per call guarantees termination: a publisher that stalls again waits for the next
      // drain.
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
    this.#probe.stop();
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
    return this.#mayContinue(receiver, blockedState, "direct");
  }

  /** Whether the receiver buffers the messages of this kind of publisher instead of stalling it. */
  #mayContinue(receiver: Receiver, blockedState: BlockedState, kind: PublisherKind): boolean {
    const { isFull, progressAt, catchUpUntil } = blockedState;
    const now = this.#clock.monotonicMillis();
    const hasPaused = isFull && now - progressAt >= pauseMillis && now >= catchUpUntil;
    if (!hasPaused && kind !== "forwarded") {
      return false;
    }
    const pending = this.#fabric.pendingBytes(receiver.slot);
    if (receiver.linkKind === null) {
      return pending * this.#blocked.size < this.#pauseBytes;
    }
    if (kind === "direct") {
      return pending < this.#pauseBytes;
    }
    // Raft frames fill the system route to a frozen peer. Suspending other connections for it would
    // stop the remaining replicas too.
    return pending < this.#indirectBytes || (hasPaused && this.#isSystemRoute(receiver.slot));
  }

  /**
   * A leaf node must not slow other accounts for long, nor make the server behind a route miss its
   * own write deadline.
   */
  #hasStalledMeshTooLong(receiver: Receiver, { meshStalledAt }: BlockedState): boolean {
    const maxMillis =
      Math.min(this.#writeLimits(receiver).writeDeadlineMillis, this.#limits.writeDeadlineMillis) /
      2;
    return meshStalledAt !== null && this.#clock.monotonicMillis() - meshStalledAt >= maxMillis;
  }

  /** Resumes the publishers that need not wait for the backlog to be written. */
  #releaseEarly(receiver: Receiver, blockedState: BlockedState, now: number): void {
    const isFutile =
      this.#fabric.pendingBytes(receiver.slot) > blockedState.stalledAtBytes &&
      this.#mayBeOvertaken(receiver, blockedState);
    const isOver = ({ kind, waiter, startedAt }: Wait): boolean =>
      this.#mayContinue(receiver, blockedState, kind) ||
      (isPublisher(waiter) &&
        ((isFutile && now - startedAt >= futileWaitMillis) ||
          this.#overtakes(waiter, receiver, blockedState, now)));
    for (const wait of blockedState.waits.splice(0)) {
      if (isOver(wait)) {
        this.#ready.push(wait.waiter);
      } else {
        blockedState.waits.push(wait);
      }
    }
  }

  #hasSpace(slot: SlotIndex): boolean {
    return this.#fabric.pendingBytes(slot) <= this.#resumeBytes;
  }

  #release({ waits }: BlockedState): void {
    for (const { waiter } of waits) {
      this.#ready.push(waiter);
    }
    waits.length = 0;
  }

  #declareStuck(receiver: Receiver, blockedState: BlockedState): void {
    blockedState.isStuck = true;
    this.#setSkipped(receiver, blockedState, true);
    this.#release(blockedState);
  }

  #probeAll(): void {
    const blocked = [...this.#blocked];
    const now = this.#clock.monotonicMillis();
    const millis = Math.min(now - this.#probedAt, maxProbeGapMillis);
    this.#probedAt = now;
    for (const receiver of blocked) {
      this.#noteBlockedTime(receiver, millis, now);
      receiver.flush();
    }
    const untilMillis = this.#clock.monotonicMillis() + closingMillis;
    for (const receiver of blocked) {
      const blockedState = receiver.blockedState;
      if (blockedState !== null) {
        this.#evaluate(receiver, blockedState);
        if (receiver.blockedState === null && this.#clock.monotonicMillis() >= untilMillis) {
          break;
        }
      }
    }
    this.releaseReady();
  }

  #noteBlockedTime(receiver: Receiver, millis: number, now: number): void {
    const { blockedState } = receiver;
    if (!blockedState?.isFull) {
      return;
    }
    noteFull(receiver, blockedState, millis, now);
    for (const { waiter } of blockedState.waits) {
      if (isPublisher(waiter) && !waiter.isClosed) {
        this.pacing.noteWait(waiter, receiver, millis, now);
      }
    }
  }

  #writeLimits(receiver: Receiver): WriteLimits {
    return receiver.writeLimits ?? this.#limits;
  }

  #evaluate(receiver: Receiver, blockedState: BlockedState): void {
    const now = this.#clock.monotonicMillis();
    const idle = now - blockedState.progressAt;
    const { writeDeadlineMillis, writeTimeout } = this.#writeLimits(receiver);
    if (Math.min(idle, now - blockedState.peerReadAt) >= writeDeadlineMillis) {
      receiver.missedDeadline();
      return;
    }
    const mayGetStuck = receiver.linkKind === null && blockedState.isFull && !blockedState.isStuck;
    if (mayGetStuck && idle >= stuckMillis) {
      this.#declareStuck(receiver, blockedState);
    } else if (blockedState.waits.length > 0) {
      this.#releaseEarly(receiver, blockedState, now);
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
  isShedding = false,
): string {
  if (isShedding) {
    return `Memory budget for outboxes exceeded, with ${pendingBytes} bytes pending`;
  }
  return reason === closedReason.slowConsumerPendingBytes
    ? `MaxPending of ${limits.maxPending} Exceeded`
    : `WriteDeadline of ${goDuration(limits.writeDeadlineMillis * 1_000_000)} exceeded with 1 chunks of ${pendingBytes} total bytes.`;
}
