// Tracks the receivers whose socket is full, suspends and resumes the sources of their messages,
// and enforces the write deadline. stall-rule.ts decides how long a source waits.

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
import { PacingReport } from "./pacing-report.ts";
import {
  assertBlockedState,
  type BlockedState,
  isPublisher,
  type Publisher,
  type PublisherKind,
  type Receiver,
  type Waiter,
  type WriteLimits,
} from "./receiver.ts";
import { ReceiverRecorder, type RecorderDeps } from "./receiver-recorder.ts";
import {
  maxGapMillis,
  noWait,
  probeMillis,
  type StallLimits,
  StallRule,
  untilRead,
} from "./stall-rule.ts";

/**
 * A receiver that accepts nothing for this long is stuck, and paces no publisher until it reads.
 */
export const stuckMillis = 1000;
/**
 * What a link may buffer beyond max_pending before it is closed. Raft frames and replies are
 * written without waiting.
 */
export const maxLinkExcessBytes: number = 192 * 1024 * 1024;
/**
 * A probe closes receivers for this long, and leaves the others to the next one. Freeing a full
 * outbox takes time.
 */
const closingMillis = 10;

interface SlowConsumerDeps extends RecorderDeps {
  readonly timers: Timers;
  readonly log: Log;
  readonly memory: MemoryBudget;
  readonly fabricBytes: number;
  readonly isSystemRoute: (slot: SlotIndex) => boolean;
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
  readonly #rule: StallRule;
  #limits: StallLimits;
  #isShedding = false;
  #probedAt = 0;
  readonly #probe = new Timer();
  #ready: Waiter[] = [];
  #isReleasing = false;

  constructor(deps: SlowConsumerDeps, limits: StallLimits) {
    const { fabric, clock, timers, memory, isSystemRoute } = deps;
    this.recorder = new ReceiverRecorder(deps);
    this.pacing = new PacingReport(clock, deps.log);
    this.#fabric = fabric;
    this.#budget = new OutboxBudget(fabric, memory, deps.fabricBytes);
    this.#rule = new StallRule(fabric, this.#budget, isSystemRoute, limits);
    memory.report("outboxes", () => this.#budget.usedBytes);
    this.#clock = clock;
    this.#timers = timers;
    this.#backlogs = new BacklogWaits(clock, timers);
    this.#limits = limits;
    this.applyLimits(limits);
  }

  applyLimits(limits: StallLimits): void {
    this.#limits = limits;
    const { maxPending } = limits;
    const { maxLinkBytes } = this.#budget;
    this.#fabric.setMaxPending(
      maxPending,
      Math.min(maxPending + maxLinkExcessBytes, Math.max(maxPending, maxLinkBytes)),
    );
    this.#setThresholds();
  }

  #setThresholds(): void {
    this.#rule.setThresholds(this.#limits, this.#blocked.size);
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
      blockedAt: now,
      progressAt: now,
      peerReadAt: now,
      meshStalledAt: null,
      readBytes: 0,
      sampleBytes: 0,
      sampleMillis: 0,
      longestGapMillis: 0,
      fastAt: now,
      promisedBytes: 0,
      ceilingBytes: 0,
      isFull: false,
      isStuck: false,
      isOutpaced: false,
      deadlineAt: now + this.#writeLimits(receiver).writeDeadlineMillis,
      owedBytes: this.#fabric.pendingBytes(receiver.slot),
      isReported: false,
      waits: [],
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
    const { blockedState } = receiver;
    if (blockedState === null) {
      return;
    }
    const now = this.#clock.monotonicMillis();
    this.#rule.onRead(receiver, blockedState, bytes, now);
    blockedState.progressAt = now;
    blockedState.isFull = false;
    blockedState.isStuck = false;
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
    this.#rule.setCeiling(receiver, blockedState, 0);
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
    const others = this.recorder.onFullReceiver(publisher);
    // The fabric reports only the first receiver of a message, which must not hide a slower one.
    const receivers = publisher.linkKind === null ? [receiver, ...others] : [receiver];
    const cause = this.#waitForSlowest(receivers, kind, publisher);
    if (cause !== null) {
      cause.stalls += 1;
    }
    return cause !== null;
  }

  /**
   * Whether the waiter must stall for this receiver, which was just flushed. If so, its
   * resumeInput() is called later.
   */
  mustWait(receiver: Receiver, kind: PublisherKind, waiter: Waiter): boolean {
    return this.#waitForSlowest([receiver], kind, waiter) !== null;
  }

  /** Returns the receiver that the waiter has to wait for, if there is one. */
  #waitForSlowest(
    receivers: readonly Receiver[],
    kind: PublisherKind,
    waiter: Waiter,
  ): Receiver | null {
    const now = this.#clock.monotonicMillis();
    let slowest: Receiver | null = null;
    let [latestAt, mostBytes] = [noWait, 0];
    for (const receiver of receivers) {
      const state = receiver.blockedState;
      if (state !== null && this.#rule.excessBytes(receiver, state) > 0) {
        const dueAt = this.#rule.decide(receiver, state, kind, waiter, now);
        const unreadBytes = state.promisedBytes - state.readBytes;
        if (dueAt > latestAt || (dueAt === untilRead && unreadBytes > mostBytes)) {
          [slowest, latestAt, mostBytes] = [receiver, dueAt, unreadBytes];
        }
      }
    }
    const state = slowest?.blockedState;
    state?.waits.push({
      kind,
      waiter,
      dueAt: latestAt,
      readBytes: latestAt === untilRead ? state.promisedBytes : Number.POSITIVE_INFINITY,
    });
    return slowest;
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

  /** Resumes the sources whose wait is over, although the receiver still has a backlog. */
  #releaseEarly(receiver: Receiver, state: BlockedState, now: number): void {
    for (const wait of state.waits.splice(0)) {
      const { kind, waiter, dueAt, readBytes } = wait;
      const isOver =
        dueAt === untilRead
          ? state.readBytes >= readBytes ||
            !this.#rule.isPacedBy(receiver, state, kind, waiter, now)
          : now >= dueAt;
      if (isOver) {
        this.#ready.push(waiter);
      } else {
        state.waits.push(wait);
      }
    }
    if (state.waits.length === 0) {
      state.promisedBytes = 0;
    }
  }

  #hasSpace(slot: SlotIndex): boolean {
    return this.#fabric.pendingBytes(slot) <= this.#rule.stallBytes / 2;
  }

  #release(state: BlockedState): void {
    for (const { waiter } of state.waits) {
      this.#ready.push(waiter);
    }
    state.waits.length = 0;
    state.promisedBytes = 0;
  }

  #probeAll(): void {
    const blocked = [...this.#blocked];
    const now = this.#clock.monotonicMillis();
    const millis = Math.min(now - this.#probedAt, maxGapMillis);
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
    assertBlockedState(receiver, blockedState);
    const now = this.#clock.monotonicMillis();
    const idle = now - blockedState.progressAt;
    const { writeDeadlineMillis, writeTimeout } = this.#writeLimits(receiver);
    if (Math.min(idle, now - blockedState.peerReadAt) >= writeDeadlineMillis) {
      receiver.missedDeadline();
      return;
    }
    blockedState.isStuck ||= blockedState.isFull && idle >= stuckMillis;
    // Messages from links enlarge a backlog without a report.
    this.#rule.forgive(receiver, blockedState);
    if (blockedState.waits.length > 0) {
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
