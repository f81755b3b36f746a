// Handles receivers whose socket is full. A receiver that makes progress stalls its publishers. A
// client that makes none is declared stuck: it no longer stalls them, and is disconnected by
// max_pending or by the write deadline. A link to another server keeps stalling them until the
// write deadline, because closing it loses the messages of all its clients.

import { pushAll } from "../../base/lists.ts";
import { MemoryBudget } from "../../base/memory-budget.ts";
import { Timer } from "../../base/timer.ts";
import { goDuration } from "../../formats/go-time.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Timers } from "../../ports/timers.ts";
import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";
import type { Fabric } from "../../wasm/fabric.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";
import type { Backlog } from "../subscriber.ts";
import { BacklogWaits, maxBacklogWaitMillis, maxSharedBacklogWaitMillis } from "./backlog-waits.ts";
import { OutboxBudget } from "./outbox-budget.ts";

/**
 * A blocked receiver that makes no progress for this long is declared stuck. The period is
 * multiplied by the number of blocked receivers, because several at once suggest that the machine
 * or the network is slow.
 */
export const stuckGraceMillis = 15;
/**
 * The upper limit of the grace period, which grows for receivers with long gaps in their progress
 * and when many are blocked.
 */
const maxStuckGraceMillis = 400;
/**
 * The grace period while other receivers get little traffic. Declaring a receiver stuck early only
 * serves to protect them, so without them it may pause as long as a garbage collection or a busy
 * machine can stop a process.
 */
export const lowTrafficGraceMillis = 1000;
/**
 * Other receivers get little traffic if together they accept less than this fraction of what is
 * sent to the blocked one.
 */
const littleTrafficShare = 0.25;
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
 * A stuck receiver stalls its publishers again after its socket has accepted bytes steadily for
 * this long.
 */
export const recoveryMillis = 5;
/**
 * With this fraction of max_pending used, any progress ends the stuck state, because stalling is
 * better than disconnecting.
 */
const nearlyFullShare = 0.75;
/**
 * A receiver stalls its publishers above this many pending bytes, or above three quarters of
 * max_pending if that is lower.
 */
export const maxStallBytes: number = 1024 * 1024;
/** Publishers resume when the pending bytes have fallen to this fraction of the stall threshold. */
const resumeShare = 0.5;

/** The state of a receiver that could not write all its pending bytes. */
export interface BlockedState {
  /** When the socket last accepted a byte. */
  progressAt: number;
  /** When the server at the other end of a link last showed that it is reading. */
  peerReadAt: number;
  /** How long the receiver may go without progress before it is declared stuck. */
  graceMillis: number;
  /** When a route or gateway was first stalled by this leaf node link. */
  meshStalledAt: number | null;
  /** The longest time without progress since the backlog was last small. */
  longestGapMillis: number;
  /**
   * The bytes that the socket has accepted since it blocked, and the total that all sockets had
   * accepted by then.
   */
  acceptedBytes: number;
  readonly totalBytesBefore: number;
  /**
   * The socket did not accept all of the last write. If it did, the server is the one that is late,
   * and the receiver is not penalized.
   */
  isFull: boolean;
  isStuck: boolean;
  /**
   * The receiver is stuck or paused. The fabric does not report it as full, and only the periodic
   * probe writes to it.
   */
  isSkipped: boolean;
  /** The start of the current period of progress without a gap longer than the grace period. */
  steadySince: number;
  /**
   * For write_timeout: `owedBytes`, the rest of what was pending when the deadline was set, must be
   * written by `deadlineAt`.
   */
  deadlineAt: number;
  owedBytes: number;
  /** Whether its missed deadline was reported (write_timeout retry). */
  isReported: boolean;
  /** The publishers that are stalled until there is space. */
  readonly waiters: Record<PublisherKind, Waiter[]>;
}

/**
 * - `direct`: a client whose own message filled the receiver.
 * - `indirect`: the server itself, or a connection whose message it passed on through an import or
 *   answered.
 * - `forwarded`: a link whose message was forwarded to another link. It carries the traffic of many
 *   clients, so it waits last.
 */
export type PublisherKind = "direct" | "indirect" | "forwarded";

const publisherKinds: readonly PublisherKind[] = ["direct", "indirect", "forwarded"];

/** A publisher that is stalled by a full receiver. */
export interface Waiter {
  /** Called when the receiver has space again or is no longer waited for. */
  resumeInput(): void;
  /** Set if the publisher is a link. */
  readonly linkKind?: LinkKind | null;
}

/** Routes and gateways form the mesh, and carry many accounts. */
export type LinkKind = "mesh" | "leafnode";

/** The part of a connection that slow consumer handling uses. */
export interface Receiver {
  readonly slot: SlotIndex;
  blockedState: BlockedState | null;
  /** Null for a client. */
  readonly linkKind: LinkKind | null;
  /** The longest pause after which the receiver has caught up. */
  longestPauseMillis: number;
  /** If null, the server's limits apply. */
  readonly writeLimits: WriteLimits | null;
  /** Writes pending bytes to the socket. */
  flush(): void;
  /** Disconnects the receiver because its backlog is too large. */
  overflowed(): void;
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
  readonly #backlogs: BacklogWaits;
  readonly #budget: OutboxBudget;
  readonly #isSystemRoute: (slot: SlotIndex) => boolean;
  #limits: SlowConsumerLimits;
  #stallBytes = 0;
  #resumeBytes = 0;
  #indirectBytes = 0;
  #isShedding = false;
  #pauseBytes = 0;
  /** The bytes that all sockets have accepted. */
  #totalBytes = 0;
  readonly #probe = new Timer();
  #ready: Waiter[] = [];
  #isReleasing = false;

  constructor(
    fabric: Fabric,
    clock: Clock,
    timers: Timers,
    limits: SlowConsumerLimits,
    memory: MemoryBudget = new MemoryBudget(),
    isSystemRoute: (slot: SlotIndex) => boolean = () => false,
  ) {
    this.#fabric = fabric;
    this.#isSystemRoute = isSystemRoute;
    this.#budget = new OutboxBudget(fabric, memory);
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
  mustWaitForBacklog(backlog: Backlog, publisher: Receiver & Waiter, isShared: boolean): boolean {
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
      graceMillis: stuckGraceMillis,
      meshStalledAt: null,
      longestGapMillis: 0,
      acceptedBytes: 0,
      totalBytesBefore: this.#totalBytes,
      isFull: false,
      isStuck: false,
      isSkipped: false,
      steadySince: now,
      deadlineAt: now + this.#writeLimits(receiver).writeDeadlineMillis,
      owedBytes: this.#fabric.pendingBytes(receiver.slot),
      isReported: false,
      waiters: { direct: [], indirect: [], forwarded: [] },
    };
    this.#blocked.add(receiver);
    this.#probe.repeat(this.#timers, probeMillis, () => this.#probeAll());
    return receiver.blockedState;
  }

  /** Called when the socket of any receiver accepted some bytes. */
  onProgress(receiver: Receiver, bytes: number): void {
    this.#totalBytes += bytes;
    const { blockedState } = receiver;
    if (blockedState === null) {
      return;
    }
    const now = this.#clock.monotonicMillis();
    const gap = now - blockedState.progressAt;
    blockedState.acceptedBytes += bytes;
    if (blockedState.isFull) {
      blockedState.longestGapMillis = Math.max(blockedState.longestGapMillis, gap);
    }
    if (gap > blockedState.graceMillis) {
      blockedState.steadySince = now;
    }
    blockedState.progressAt = now;
    blockedState.isFull = false;
    // The grace period decays quickly after one long gap, but stays long for a receiver that is
    // always slow.
    const earned = Math.min(maxStuckGraceMillis, Math.max(2 * gap, blockedState.graceMillis / 2));
    blockedState.graceMillis = Math.max(stuckGraceMillis, earned);
    // Require steady progress: the kernels at both ends occasionally accept a megabyte even if the
    // peer reads nothing.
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
    if (this.#hasSpace(receiver.slot)) {
      // Only catching up proves that the receiver reads. A few accepted writes can be the kernel's
      // doing.
      receiver.longestPauseMillis = Math.max(
        receiver.longestPauseMillis,
        blockedState.longestGapMillis,
      );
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
   * Whether a publisher must stall for this receiver, which was just flushed. If so, the waiter is
   * registered, and the caller suspends the publisher until resumeInput().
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
    if (waiter.linkKind === "mesh" && receiver.linkKind === "leafnode") {
      blockedState.meshStalledAt ??= this.#clock.monotonicMillis();
      if (this.#hasStalledMeshTooLong(receiver, blockedState)) {
        return false;
      }
    }
    blockedState.waiters[kind].push(waiter);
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
    const hasPaused =
      blockedState.isFull && this.#clock.monotonicMillis() - blockedState.progressAt >= pauseMillis;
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
  #releaseEarly(receiver: Receiver, blockedState: BlockedState): void {
    const isMeshFree = this.#hasStalledMeshTooLong(receiver, blockedState);
    for (const kind of publisherKinds) {
      const waiters = blockedState.waiters[kind];
      if (waiters.length > 0 && this.#mayContinue(receiver, blockedState, kind)) {
        pushAll(this.#ready, waiters.splice(0));
      } else if (isMeshFree) {
        const isMesh = ({ linkKind }: Waiter): boolean => linkKind === "mesh";
        pushAll(this.#ready, waiters.filter(isMesh));
        blockedState.waiters[kind] = waiters.filter((waiter) => !isMesh(waiter));
      }
    }
  }

  /**
   * How long a client may accept nothing. `slowingCount` is the number of clients that are blocked
   * but not yet stuck.
   */
  #graceOf(receiver: Receiver, blockedState: BlockedState, slowingCount: number): number {
    const { acceptedBytes, totalBytesBefore, graceMillis } = blockedState;
    const ownBytes = acceptedBytes + this.#fabric.pendingBytes(receiver.slot);
    const otherBytes = this.#totalBytes - totalBytesBefore - acceptedBytes;
    if (otherBytes < ownBytes * littleTrafficShare) {
      return lowTrafficGraceMillis;
    }
    const earned = Math.max(graceMillis * slowingCount, 2 * receiver.longestPauseMillis);
    return Math.min(maxStuckGraceMillis, earned);
  }

  #isNearlyFull(receiver: Receiver): boolean {
    return this.#fabric.pendingBytes(receiver.slot) > this.#limits.maxPending * nearlyFullShare;
  }

  #hasSpace(slot: SlotIndex): boolean {
    return this.#fabric.pendingBytes(slot) <= this.#resumeBytes;
  }

  #release({ waiters }: BlockedState): void {
    for (const kind of publisherKinds) {
      pushAll(this.#ready, waiters[kind]);
      waiters[kind].length = 0;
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
      ({ blockedState, linkKind }) => linkKind === null && blockedState?.isStuck === false,
    ).length;
    const untilMillis = this.#clock.monotonicMillis() + closingMillis;
    for (const receiver of blocked) {
      const blockedState = receiver.blockedState;
      if (blockedState !== null) {
        this.#evaluate(receiver, blockedState, slowingCount);
        if (receiver.blockedState === null && this.#clock.monotonicMillis() >= untilMillis) {
          break;
        }
      }
    }
    this.releaseReady();
  }

  #writeLimits(receiver: Receiver): WriteLimits {
    return receiver.writeLimits ?? this.#limits;
  }

  #evaluate(receiver: Receiver, blockedState: BlockedState, slowingCount: number): void {
    const now = this.#clock.monotonicMillis();
    const idle = now - blockedState.progressAt;
    const { writeDeadlineMillis, writeTimeout } = this.#writeLimits(receiver);
    if (Math.min(idle, now - blockedState.peerReadAt) >= writeDeadlineMillis) {
      receiver.missedDeadline();
      return;
    }
    const mayGetStuck = receiver.linkKind === null && blockedState.isFull && !blockedState.isStuck;
    if (mayGetStuck && idle >= this.#graceOf(receiver, blockedState, slowingCount)) {
      this.#declareStuck(receiver, blockedState);
    } else {
      this.#releaseEarly(receiver, blockedState);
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
