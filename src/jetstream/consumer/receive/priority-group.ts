// Implements the priority group policies of pull consumers, which replace round-robin delivery: overflow (a client only gets
// messages when there is a backlog), pinned client (one client gets all messages until it goes idle) and prioritized. Requests
// are validated here; pull-receiver.ts and pull-queue.ts choose the one to serve.

import { newNuid } from "../../../base/ids.ts";
import { nanosPerMilli } from "../../../base/time-units.ts";
import type { ConsumerConfig } from "../config/consumer-config.ts";
import type { ConsumerCore } from "../consumer-core.ts";
import { OneShotTimer } from "../one-shot-timer.ts";
import type { PullPriority } from "./pull-request.ts";

const lowestPriority = 9;

/** Returns the status with which to reject the request, or "" if it is valid. */
export function refusalOfPriority(
  wanted: PullPriority | null,
  config: ConsumerConfig,
  pin: PinnedClient | null,
): string {
  if (wanted === null) {
    return "";
  }
  const { priorityPolicy, priorityGroups } = config;
  if ((wanted.minPending !== 0 || wanted.minAckPending !== 0) && priorityPolicy !== "overflow") {
    return "400 Bad Request - Not a Overflow Priority consumer";
  }
  if (wanted.id !== "" && priorityPolicy !== "pinned_client") {
    return "400 Bad Request - Not a Pinned Client Priority consumer";
  }
  if (wanted.priority < 0 || wanted.priority > lowestPriority) {
    return "400 Bad Request - Priority must be between 0 and 9";
  }
  if (priorityPolicy === "none") {
    return "";
  }
  if (wanted.group === "") {
    return "400 Bad Request - Priority Group missing";
  }
  if (!priorityGroups.includes(wanted.group)) {
    return "400 Bad Request - Invalid Priority Group";
  }
  return pin === null || pin.admits(wanted) ? "" : "423 Nats-Pin-Id mismatch";
}

/** With the overflow policy, whether the backlog has reached one of the request's thresholds. */
export function mayTake(wanted: PullPriority | null, core: ConsumerCore): boolean {
  if (wanted === null || (wanted.minPending <= 0 && wanted.minAckPending <= 0)) {
    return true;
  }
  return (
    (wanted.minPending > 0 && wanted.minPending <= core.cursor.pending) ||
    (wanted.minAckPending > 0 && wanted.minAckPending <= core.ledger.pending.size)
  );
}

/** Tracks the client that receives all messages of a group until it stops sending requests. */
export class PinnedClient {
  /** "" if no client is pinned. */
  id = "";
  pinnedNanos: bigint | null = null;
  readonly #core: ConsumerCore;
  readonly #timer: OneShotTimer;
  #lastSeenAt = 0;

  constructor(core: ConsumerCore) {
    this.#core = core;
    this.#timer = new OneShotTimer(core.deps);
  }

  /** Creates a pin and returns its ID, or "" if the request names no group. */
  assign(group: string): string {
    if (group === "") {
      return "";
    }
    const core = this.#core;
    const id = newNuid(core.deps.random);
    this.id = id;
    this.pinnedNanos = core.deps.clock.wallNanos();
    this.#lastSeenAt = core.now;
    const timeoutMillis = (): number => Number(core.config.priorityTimeoutNanos) / nanosPerMilli;
    const millisLeft = (): number => this.#lastSeenAt + timeoutMillis() - core.now;
    this.#timer.countDown(timeoutMillis(), millisLeft, () => {
      this.clear();
      core.advisories.unpinned(group, "timeout");
      core.owner.wantPump();
    });
    // The advisory is deferred because a delivery is in progress, and nothing else may be published until it is sent.
    core.deps.turns.add(() => core.advisories.pinned(group, id));
    return id;
  }

  /** Whether a request with this pin ID may be queued. A request from the pinned client resets the idle timeout. */
  admits(wanted: PullPriority): boolean {
    if (this.id === "" || wanted.id === "") {
      return true;
    }
    if (wanted.id !== this.id) {
      return false;
    }
    this.#lastSeenAt = this.#core.now;
    return true;
  }

  clear(): void {
    this.id = "";
    this.pinnedNanos = null;
    this.#timer.stop();
  }
}
