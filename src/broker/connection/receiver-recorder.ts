// Records which connections and streams receive the messages of a publisher that has met a full
// receiver. Other publishers are not recorded.

import type { Clock } from "../../ports/clock.ts";
import type { Fabric } from "../../wasm/fabric.ts";
import { noSlot, type SlotIndex } from "../../wasm/fabric-handles.ts";
import type { Router } from "../router.ts";
import type { Publisher, Receiver, RecentReceivers } from "./receiver.ts";

/** A connection or stream counts as a receiver of a publisher for this long after a message. */
export const recentMillis = 10_000;
/** The receivers that are remembered for each publisher. One that keeps up is enough. */
const maxRecentReceivers = 16;

export interface RecorderDeps {
  readonly fabric: Fabric;
  readonly clock: Clock;
  readonly router: Router;
  receiverAt(slot: SlotIndex): Receiver | undefined;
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
      const storedAt = Number.NEGATIVE_INFINITY;
      publisher.recentReceivers = { connections: new Map(), storedAt, stalledAt, isKnown: false };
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
    let idleCount = 0;
    for (let slot = fabric.takeReceiver(); slot !== noSlot; slot = fabric.takeReceiver()) {
      const receiver = this.#deps.receiverAt(slot);
      if (receiver?.blockedState) {
        blocked.push(receiver);
      }
      if (receiver !== undefined && receiver !== publisher && idleCount < maxRecentReceivers) {
        remember(recent, receiver, now);
        idleCount += receiver.busyUntil <= now ? 1 : 0;
      }
    }
    return blocked;
  }
}

/** If the list is full, the receiver replaces one that is less likely to keep up. */
function remember({ connections }: RecentReceivers, receiver: Receiver, now: number): void {
  connections.delete(receiver);
  connections.set(receiver, now);
  if (connections.size <= maxRecentReceivers) {
    return;
  }
  let worst = receiver;
  let worstMillis = -1;
  for (const [other, at] of connections) {
    const isGone = other.isClosed || now - at >= recentMillis;
    const busyMillis = isGone ? Number.POSITIVE_INFINITY : Math.max(0, other.busyUntil - now);
    if (busyMillis > worstMillis) {
      worst = other;
      worstMillis = busyMillis;
    }
  }
  connections.delete(worst);
}
