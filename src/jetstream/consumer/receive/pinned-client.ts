// Tracks the client that receives all messages of a priority group until it stops sending requests.

import { newNuid } from "../../../base/ids.ts";
import { nanosPerMilli } from "../../../base/time-units.ts";
import type { PinState, PullPriority, Reportable } from "../../stream/receiver-state.ts";
import type { ConsumerCore } from "../consumer-core.ts";
import { OneShotTimer } from "../one-shot-timer.ts";

export class PinnedClient implements Reportable {
  /** "" if no client is pinned. */
  id = "";
  pinnedNanos: bigint | null = null;
  reportId = 0;
  readonly #core: ConsumerCore;
  readonly #timer: OneShotTimer;
  #group = "";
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
    this.take({ id, group, pinnedNanos: core.deps.clock.wallNanos(), lastSeenAt: core.now });
    // The advisory is deferred because a delivery is in progress, and nothing else may be published
    // until it is sent.
    core.deps.turns.add("advisory", () => core.advisories.pinned(group, id));
    return id;
  }

  take({ id, group, pinnedNanos, lastSeenAt }: Omit<PinState, "kind" | "consumer">): void {
    const core = this.#core;
    this.id = id;
    this.pinnedNanos = pinnedNanos;
    this.#lastSeenAt = lastSeenAt;
    this.#group = group;
    core.deps.reporter?.changed(this, true);
    const timeoutMillis = (): number => Number(core.config.priorityTimeoutNanos) / nanosPerMilli;
    const millisLeft = (): number => this.#lastSeenAt + timeoutMillis() - core.now;
    this.#timer.countDown(millisLeft(), millisLeft, () => {
      this.clear();
      core.advisories.unpinned(group, "timeout");
      core.owner.wantPump();
    });
  }

  get hasState(): boolean {
    return this.id !== "";
  }

  get state(): PinState {
    return {
      kind: "pin",
      consumer: this.#core.deps.name,
      id: this.id,
      group: this.#group,
      pinnedNanos: this.pinnedNanos ?? 0n,
      lastSeenAt: this.#lastSeenAt,
    };
  }

  /**
   * Whether a request with this pin ID may be queued. A request from the pinned client resets the
   * idle timeout.
   */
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
    this.#core.deps.reporter?.changed(this, true);
  }
}
