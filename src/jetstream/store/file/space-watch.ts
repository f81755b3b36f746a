// Waits until a full volume has space again, so that JetStream can be restarted on it.

import { backoffMillis } from "../../../base/backoff.ts";
import { Timer } from "../../../base/timer.ts";
import type { DiskSpace } from "../../../ports/disk.ts";
import type { Host } from "../../../ports/host.ts";

/**
 * JetStream restarts after a full disk when this much is free, or `minFreeShare` of a small volume.
 */
const minResumeBytes = 16 * 1024 * 1024;
const minFreeShare = 1 / 10;
const checkMillis = 1000;
/**
 * The first check is delayed twice as long each time that the disk is full again within
 * `stableMillis`, up to this limit.
 */
const maxResumeDelayMillis = 30_000;
const stableMillis = 60_000;

export class SpaceWatch {
  readonly #host: Pick<Host, "clock" | "timers">;
  readonly #space: () => DiskSpace | null;
  readonly #timer = new Timer();
  #relapses = 0;
  #resumedMillis = Number.NEGATIVE_INFINITY;

  constructor(host: Pick<Host, "clock" | "timers">, space: () => DiskSpace | null) {
    this.#host = host;
    this.#space = space;
  }

  /** Calls `resume` once, when there is space and `isReady` returns true. */
  wait(isReady: () => boolean, resume: () => void): void {
    const { clock, timers } = this.#host;
    const check = (): void => {
      if (isReady() && this.hasSpace()) {
        this.#resumedMillis = clock.monotonicMillis();
        resume();
      } else {
        this.#timer.start(timers, checkMillis, check);
      }
    };
    const wasStable = clock.monotonicMillis() - this.#resumedMillis >= stableMillis;
    this.#relapses = wasStable ? 0 : this.#relapses + 1;
    const delayMillis = backoffMillis(checkMillis, maxResumeDelayMillis, this.#relapses);
    this.#timer.start(timers, delayMillis, check);
  }

  cancel(): void {
    this.#timer.stop();
  }

  hasSpace(): boolean {
    const space = this.#space();
    return space !== null && space.free >= Math.min(minResumeBytes, space.total * minFreeShare);
  }
}
