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

export interface WatchedVolume {
  measure(onDone: (space: DiskSpace | null) => void): void;
  /** Empties the reserve file, and returns its former size. */
  releaseReserve(): number;
}

export class SpaceWatch {
  /** The last measurement since the wait began. */
  space: DiskSpace | null = null;
  readonly #host: Pick<Host, "clock" | "timers">;
  readonly #volume: WatchedVolume;
  readonly #timer = new Timer();
  /** Identifies the current wait, because a measurement cannot be cancelled. */
  #waits = 0;
  #relapses = 0;
  #resumedMillis = Number.NEGATIVE_INFINITY;

  constructor(host: Pick<Host, "clock" | "timers">, volume: WatchedVolume) {
    this.#host = host;
    this.#volume = volume;
  }

  /** Calls `resume` once, when there is space and `isReady` returns true. */
  wait(isReady: () => boolean, resume: () => void): void {
    const { clock, timers } = this.#host;
    const wait = ++this.#waits;
    const check = (): void => this.#volume.measure(onMeasured);
    const onMeasured = (space: DiskSpace | null): void => {
      if (wait !== this.#waits) {
        return;
      }
      this.space = space;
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
    this.#waits++;
    this.space = null;
  }

  hasSpace(): boolean {
    if (this.space === null) {
      return false;
    }
    // The restart needs the reserve if a sync found the volume full, as happens on NFS and Btrfs.
    this.space = { ...this.space, free: this.space.free + this.#volume.releaseReserve() };
    return this.space.free >= Math.min(minResumeBytes, this.space.total * minFreeShare);
  }
}
