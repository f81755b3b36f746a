// Pauses the API requests of a stream that is about to stop on this server, and waits for those
// that are running. A request that the stop interrupted would have an unknown outcome. The owners
// of paused requests offer them again (cluster-dispatch.ts).

import { assert } from "../../base/assert.ts";
import { Timer } from "../../base/timer.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Timers } from "../../ports/timers.ts";
import { apiDrainPollMillis, maxApiDrainMillis, maxApiPauseMillis } from "../failover/timing.ts";
import type { StreamLocation } from "../store/stores.ts";
import { keyOf } from "./hosting/replica-markers.ts";

interface Pause {
  readonly isWanted: () => boolean;
  /** Null once it has been called. */
  onDrained: (() => void) | null;
  readonly sinceMillis: number;
}

export class RequestPauses {
  readonly #clock: Clock;
  readonly #timers: Timers;
  /** The number of running requests of each stream that has any. */
  readonly #running: Map<string, number> = new Map();
  readonly #pauses: Map<string, Pause> = new Map();
  readonly #timer = new Timer();

  constructor(clock: Clock, timers: Timers) {
    this.#clock = clock;
    this.#timers = timers;
  }

  /** A request for the stream has begun or ended. */
  count(stream: StreamLocation, change: 1 | -1): void {
    const key = keyOf(stream);
    const count = (this.#running.get(key) ?? 0) + change;
    assert(count >= 0, "only a running request ends");
    if (count === 0) {
      this.#running.delete(key);
    } else {
      this.#running.set(key, count);
    }
  }

  has(stream: StreamLocation): boolean {
    return this.#pauses.get(keyOf(stream))?.isWanted() === true;
  }

  /** Whether a new request must wait now. */
  isPaused(stream: StreamLocation): boolean {
    const pause = this.#pauses.get(keyOf(stream));
    if (pause?.isWanted() !== true) {
      return false;
    }
    const { onDrained, sinceMillis } = pause;
    const waitedMillis = this.#clock.monotonicMillis() - sinceMillis;
    return (
      onDrained === null ||
      Math.min(waitedMillis, maxApiDrainMillis - waitedMillis) < maxApiPauseMillis
    );
  }

  /** Whether no request is running, or a pause has waited for them long enough. */
  isDrained(stream: StreamLocation): boolean {
    const key = keyOf(stream);
    return !this.#running.has(key) || this.#pauses.get(key)?.onDrained === null;
  }

  /**
   * Replaces an earlier pause, and lasts while `isWanted`. Calls `onDrained`, at once if possible,
   * unless the pause ends first.
   */
  pause(stream: StreamLocation, isWanted: () => boolean, onDrained: () => void): void {
    const key = keyOf(stream);
    const pause = { isWanted, onDrained, sinceMillis: this.#clock.monotonicMillis() };
    this.#pauses.set(key, pause);
    this.#timer.repeat(this.#timers, apiDrainPollMillis, () => this.#poll());
    this.#review(key, pause);
  }

  #poll(): void {
    for (const [key, pause] of this.#pauses) {
      if (pause.isWanted()) {
        this.#review(key, pause);
      } else {
        this.#pauses.delete(key);
      }
    }
    if (this.#pauses.size === 0) {
      this.#timer.stop();
    }
  }

  #review(key: string, pause: Pause): void {
    const { onDrained, sinceMillis } = pause;
    const waitedMillis = this.#clock.monotonicMillis() - sinceMillis;
    if (!this.#running.has(key) || waitedMillis >= maxApiDrainMillis) {
      pause.onDrained = null;
      onDrained?.();
    }
  }
}
