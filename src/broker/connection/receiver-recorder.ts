// Records the fastest receiver of each publisher that has met a full receiver. Other publishers are
// not recorded.

import type { Clock } from "../../ports/clock.ts";
import type { Fabric } from "../../wasm/fabric.ts";
import { noSlot, type SlotIndex } from "../../wasm/fabric-handles.ts";
import type { Router } from "../router.ts";
import type { BlockedState, Publisher, Receiver, RecentReceivers } from "./receiver.ts";

/** A connection or stream counts as a receiver of a publisher for this long after a message. */
export const recentMillis = 10_000;
/** A receiver is faster than another if it reads more than this many times as much. */
const fasterFactor = 1.5;
/**
 * An older speed is ignored. A receiver that is being paced has no backlog, so it cannot show a
 * higher speed.
 */
const maxSpeedAgeMillis = 60_000;

export interface RecorderDeps {
  readonly fabric: Fabric;
  readonly clock: Clock;
  readonly router: Router;
  receiverAt(slot: SlotIndex): Receiver | undefined;
}

/** The bytes per millisecond that a blocked receiver has read lately. A pause lowers the result. */
export function currentSpeed(state: BlockedState, now: number): number {
  return state.sampleBytes / Math.max(1, state.sampleMillis + now - state.progressAt);
}

/** Returns null unless the speed was measured lately, and not before `since`. */
function measuredSpeed({ speed }: Receiver, since: number, now: number): number | null {
  return speed !== null && speed.measuredAt >= since && now - speed.measuredAt < maxSpeedAgeMillis
    ? speed.bytesPerMilli
    : null;
}

/**
 * A receiver may have any speed if it has had no backlog lately, or none since `since`, when
 * another receiver fell behind.
 */
function speedOf(receiver: Receiver, since: number, now: number): number {
  const state = receiver.blockedState;
  return (
    measuredSpeed(receiver, since, now) ??
    (state?.isFull ? currentSpeed(state, now) : Number.POSITIVE_INFINITY)
  );
}

/** Returns the speed of the publisher's fastest connection, or -1 if it has none. */
function fastestSpeed(recent: RecentReceivers, now: number): number {
  return recent.fastest && !recent.fastest.isClosed && now - recent.fastestAt < recentMillis
    ? speedOf(recent.fastest, recent.backlogSince, now)
    : -1;
}

/** Whether a receiver of the publisher's latest messages is now its fastest. */
function isFastest(receiver: Receiver, recent: RecentReceivers, now: number): boolean {
  const { fastest, backlogSince } = recent;
  const speed = fastestSpeed(recent, now);
  // A healthy receiver whose socket has only just filled seems to read nothing. If a slow leaf node
  // replaced it, the leaf node would pace the publisher, which then sends no message by which the
  // healthy receiver could be found again.
  const isUndecided =
    speed >= 0 &&
    fastest?.blockedState?.isStuck === false &&
    fastest !== receiver &&
    measuredSpeed(fastest, backlogSince, now) === null;
  return (
    !(isUndecided && receiver.linkKind === "leafnode" && receiver.blockedState !== null) &&
    speedOf(receiver, backlogSince, now) >= speed
  );
}

/**
 * Whether waiting for this receiver would delay a stream or a faster connection. That is assumed
 * until the publisher's receivers are known, and always for a route or gateway.
 */
export function hasFasterReceiver(publisher: Publisher, receiver: Receiver, now: number): boolean {
  const recent = publisher.recentReceivers;
  return (
    !recent?.isKnown ||
    publisher.linkKind === "mesh" ||
    now - recent.storedAt < recentMillis ||
    isOutrun(recent, receiver, now)
  );
}

/**
 * Whether a stream or a faster connection also got the messages that have just met this full
 * receiver. One that gets only an occasional message of the publisher rarely does.
 */
export function sharesFeed(publisher: Publisher, receiver: Receiver, now: number): boolean {
  const recent = publisher.recentReceivers;
  return (
    !recent?.isKnown ||
    recent.storedAt >= recent.stalledAt ||
    (recent.fastestAt >= recent.stalledAt && isOutrun(recent, receiver, now))
  );
}

function isOutrun(recent: RecentReceivers, receiver: Receiver, now: number): boolean {
  return fastestSpeed(recent, now) > fasterFactor * speedOf(receiver, recent.backlogSince, now);
}

export class ReceiverRecorder {
  readonly #deps: RecorderDeps;
  #publisher: Publisher | null = null;

  constructor(deps: RecorderDeps) {
    this.#deps = deps;
  }

  /** Called before the input of a connection is processed. */
  start(publisher: Publisher): void {
    this.stop();
    const recent = publisher.recentReceivers;
    if (recent === null) {
      return;
    }
    const { clock, fabric, router } = this.#deps;
    if (clock.monotonicMillis() - recent.stalledAt >= recentMillis) {
      publisher.recentReceivers = null;
      return;
    }
    this.#publisher = publisher;
    router.hasReachedStream = false;
    fabric.recordReceivers(true);
  }

  stop(): void {
    if (this.#publisher !== null) {
      this.#collect(this.#publisher);
      this.#publisher = null;
      this.#deps.router.hasReachedStream = true;
      this.#deps.fabric.recordReceivers(false);
    }
  }

  /**
   * Called when the publisher's input has met a full receiver. Returns the blocked receivers of its
   * latest messages, because the fabric reports only the first.
   */
  onFullReceiver(publisher: Publisher): readonly Receiver[] {
    const stalledAt = this.#deps.clock.monotonicMillis();
    const recent = publisher.recentReceivers;
    if (recent === null) {
      const never = Number.NEGATIVE_INFINITY;
      publisher.recentReceivers = {
        fastest: null,
        fastestAt: never,
        backlogSince: never,
        storedAt: never,
        stalledAt,
        isKnown: false,
        slowedAt: never,
        steps: new WeakMap(),
      };
      this.start(publisher);
      return [];
    }
    recent.stalledAt = stalledAt;
    recent.isKnown = true;
    return this.#collect(publisher);
  }

  #collect(publisher: Publisher): readonly Receiver[] {
    const recent = publisher.recentReceivers;
    if (recent === null || publisher !== this.#publisher) {
      return [];
    }
    const { clock, fabric, router } = this.#deps;
    const now = clock.monotonicMillis();
    if (router.hasReachedStream) {
      recent.storedAt = now;
    }
    const blocked: Receiver[] = [];
    let since = now;
    for (let slot = fabric.takeReceiver(); slot !== noSlot; slot = fabric.takeReceiver()) {
      const receiver = this.#deps.receiverAt(slot);
      if (receiver?.blockedState) {
        blocked.push(receiver);
        since = Math.min(since, receiver.blockedState.blockedAt);
      }
      if (receiver !== undefined && receiver !== publisher && isFastest(receiver, recent, now)) {
        recent.fastest = receiver;
        recent.fastestAt = now;
      }
    }
    if (blocked.length > 0) {
      recent.backlogSince = since;
    }
    return blocked;
  }
}
