// Records the last hour of server activity as a fixed number of samples. Its memory and CPU cost do
// not depend on the load or on whether the dashboard is open.

import { Ring } from "../base/ring.ts";
import type { JetStreamView, ServerView } from "../monitor/server-view.ts";
import type { Clock } from "../ports/clock.ts";
import type { Timers } from "../ports/timers.ts";

const sampleMillis = 5000;
const maxSamples = 720;
/** Interval at which event loop delay is measured. */
const tickMillis = 1000;
const ticksPerSample: number = sampleMillis / tickMillis;

/**
 * Messages, bytes, requests and syncs are totals since startup; the rest are values at the time of
 * the sample. Times are in milliseconds.
 */
const measures: readonly string[] = [
  "in_msgs",
  "out_msgs",
  "in_bytes",
  "out_bytes",
  "api_requests",
  "syncs",
  "sync_time",
  "connections",
  "slow_consumers",
  "storage",
  "memory",
  "cpu",
  "delay",
];

interface Sample {
  readonly wallMillis: number;
  readonly values: readonly number[];
}

export interface HistoryBody {
  readonly measures: readonly string[];
  /**
   * Oldest first. Each sample is a time in milliseconds since the Unix epoch, then one number per
   * measure.
   */
  readonly samples: readonly (readonly number[])[];
}

export class History implements Disposable {
  readonly #view: ServerView;
  readonly #clock: Clock;
  readonly #samples: Ring<Sample> = new Ring(maxSamples);
  readonly #timer: Disposable;
  /**
   * The time of the last tick. Unset until the first tick, so that startup time does not count as
   * delay.
   */
  #tickedMillis: number = Number.POSITIVE_INFINITY;
  /** The longest event loop delay since the last sample. */
  #delayMillis = 0;
  #ticks = 0;

  constructor(view: ServerView, clock: Clock, timers: Pick<Timers, "every">) {
    this.#view = view;
    this.#clock = clock;
    this.#timer = timers.every(tickMillis, (planned) => this.#tick(planned), "shared");
    this.#take();
  }

  /** Returns the samples taken after this time. */
  since(wallMillis: number): HistoryBody {
    const samples = [...this.#samples]
      .filter((sample) => sample.wallMillis > wallMillis)
      .map((sample) => [sample.wallMillis, ...sample.values]);
    return { measures, samples };
  }

  #tick(plannedMillis = tickMillis): void {
    const now = this.#clock.monotonicMillis();
    this.#delayMillis = Math.max(this.#delayMillis, now - this.#tickedMillis - plannedMillis);
    this.#tickedMillis = now;
    this.#ticks += 1;
    if (this.#ticks >= ticksPerSample) {
      this.#ticks = 0;
      this.#take();
    }
  }

  #take(): void {
    const { connections, slowConsumers, received, sent } = this.#view.traffic();
    const { residentBytes, cpuPercent } = this.#view.process();
    const streams = this.#view.jetStreamStats();
    this.#samples.add({
      wallMillis: Math.round(this.#clock.wallMillis()),
      values: [
        received.messages,
        sent.messages,
        received.bytes,
        sent.bytes,
        streams?.api.total ?? 0,
        ...syncsOf(this.#view.jetStream()),
        connections,
        slowConsumers,
        (streams?.storage ?? 0) + (streams?.memory ?? 0),
        residentBytes,
        Math.round(cpuPercent * 10) / 10,
        Math.round(this.#delayMillis * 10) / 10,
      ],
    });
    this.#delayMillis = 0;
  }

  [Symbol.dispose](): void {
    this.#timer[Symbol.dispose]();
  }
}

/** Returns the number of syncs and their total duration in milliseconds. */
function syncsOf(jetStream: JetStreamView | null): readonly [number, number] {
  let count = 0;
  let millis = 0;
  for (const [, { counts, sum }] of jetStream?.syncTimes ?? []) {
    count += Array.from(counts).reduce((all, some) => all + some, 0);
    millis += sum;
  }
  return [count, Math.round(millis * 100) / 100];
}
