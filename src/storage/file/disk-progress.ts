// Measures how long a server waits for the syncs of its logs and journals. A busy event loop and
// large writes also delay a sync, so there are two measurements: the observed times, and the part
// of them that only the disk can explain.

import { assert } from "../../base/assert.ts";
import { Timer } from "../../base/timer.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Timers } from "../../ports/timers.ts";

/**
 * The timer's period while syncs are fast, and once one has taken `suspectMillis`. It runs only
 * while the disk is in use.
 */
const restPollMillis = 200;
const alertPollMillis = 20;
const suspectMillis = 50;
/**
 * The time that a healthy disk would need for the bytes in flight, at this rate, does not count
 * against the disk.
 */
const minBytesPerMilli = 32 * 1024;
/** A sync that begins beside this many others measures their queue, and not the disk. */
const maxSampledSyncs = 16;
const sampleCount = 5;
/** The samples are dropped after this long without a sync. */
const sampleLifeMillis = 30_000;
/** The peak covers the current period of this length and the one before. */
const peakPeriodMillis = 4000;

/** Neither time includes delays that a busy CPU or large writes can explain. */
export interface DiskStatus {
  /** For how long syncs have been running while none has ended. */
  readonly waitMillis: number;
  /** The median of the latest syncs, or 0 if the disk is idle. */
  readonly syncMillis: number;
}

/** The caller's record of a running sync. */
export interface WatchedSync {
  readonly sinceMillis: number;
  syncBytes: number;
  /** Set by `begin`: the polled time from which the sync is late, or -1 if it is not sampled. */
  dueMillis: number;
}

interface DiskProgressDeps {
  readonly clock: Pick<Clock, "monotonicMillis">;
  readonly timers: Pick<Timers, "after">;
}

export class DiskProgress implements DiskStatus {
  readonly #clock: DiskProgressDeps["clock"];
  readonly #timers: DiskProgressDeps["timers"];
  #running = 0;
  #runningBytes = 0;
  /**
   * The polled time advances by at most one period for each call of the timer, so a long turn adds
   * little to it.
   */
  #polledMillis = 0;
  #armedMillis = 0;
  readonly #timer = new Timer();
  /** 0 while the timer is not running. */
  #periodMillis = 0;
  /** When a sync last ended, or began while none was running: on the clock, and in polled time. */
  #progressMillis = 0;
  #polledProgressMillis = 0;
  #endedMillis = Number.NEGATIVE_INFINITY;
  readonly #samples: Float64Array = new Float64Array(sampleCount);
  #nextSample = 0;
  #lastMillis = 0;
  readonly #peak = { period: 0, current: 0, previous: 0 };

  constructor({ clock, timers }: DiskProgressDeps) {
    this.#clock = clock;
    this.#timers = timers;
  }

  get isSyncing(): boolean {
    return this.#running > 0;
  }

  get waitMillis(): number {
    if (!this.isSyncing) {
      return 0;
    }
    const millis = this.#polledAt(this.#now) - this.#polledProgressMillis - this.#transferMillis;
    return Math.max(0, Math.round(millis));
  }

  get syncMillis(): number {
    return this.sinceSyncMillis < sampleLifeMillis
      ? Math.round(this.#samples.toSorted()[sampleCount >> 1] ?? 0)
      : 0;
  }

  /** The time since a sync last ended, or infinity. */
  get sinceSyncMillis(): number {
    return this.#now - this.#endedMillis;
  }

  /** The observed time of the latest sync, or of the current wait if that is longer. */
  get delayMillis(): number {
    return Math.max(this.#lastMillis, this.isSyncing ? this.#now - this.#progressMillis : 0);
  }

  /** The longest observed time of the last few seconds. */
  get peakMillis(): number {
    this.#notePeak(0, this.#now);
    return Math.max(this.#peak.current, this.#peak.previous, this.delayMillis);
  }

  begin(sync: WatchedSync): void {
    const now = this.#now;
    if (this.#running++ === 0) {
      this.#noteProgress(now);
    }
    if (this.#periodMillis === 0) {
      this.#arm(now);
    }
    this.#runningBytes += sync.syncBytes;
    sync.dueMillis =
      this.#running > maxSampledSyncs ? -1 : this.#polledAt(now) + this.#transferMillis;
  }

  end(sync: WatchedSync): void {
    assert(this.#running > 0, "a sync has ended that did not begin");
    const now = this.#now;
    if (now - this.#endedMillis >= sampleLifeMillis) {
      this.#samples.fill(0);
    }
    this.#running--;
    this.#runningBytes -= sync.syncBytes;
    this.#endedMillis = now;
    this.#lastMillis = now - sync.sinceMillis;
    this.#noteProgress(now);
    this.#notePeak(this.#lastMillis, now);
    if (sync.dueMillis >= 0) {
      this.#samples[this.#nextSample] = Math.max(0, this.#polledProgressMillis - sync.dueMillis);
      this.#nextSample = (this.#nextSample + 1) % sampleCount;
    }
  }

  /** Stops the timer now, unless a sync is running. */
  rest(): void {
    this.#timer.stop();
    this.#poll();
  }

  get #now(): number {
    return this.#clock.monotonicMillis();
  }

  get #transferMillis(): number {
    return this.#runningBytes / minBytesPerMilli;
  }

  #polledAt(now: number): number {
    return this.#polledMillis + Math.min(now - this.#armedMillis, this.#periodMillis);
  }

  #noteProgress(now: number): void {
    this.#progressMillis = now;
    this.#polledProgressMillis = this.#polledAt(now);
  }

  #notePeak(millis: number, now: number): void {
    const peak = this.#peak;
    const period = Math.floor(now / peakPeriodMillis);
    if (period !== peak.period) {
      peak.previous = period === peak.period + 1 ? peak.current : 0;
      peak.current = 0;
      peak.period = period;
    }
    peak.current = Math.max(peak.current, millis);
  }

  #arm(now: number): void {
    this.#armedMillis = now;
    this.#periodMillis = this.delayMillis >= suspectMillis ? alertPollMillis : restPollMillis;
    this.#timer.start(this.#timers, this.#periodMillis, this.#poll);
  }

  readonly #poll = (): void => {
    this.#polledMillis += this.#periodMillis;
    this.#periodMillis = 0;
    if (this.isSyncing) {
      this.#arm(this.#now);
    }
  };
}
