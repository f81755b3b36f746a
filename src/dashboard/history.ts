// What the server did in the last hour, as a fixed number of samples. Memory and work stay the same however busy the server
// is, and whether anybody looks.

import { Ring } from "../base/ring.ts";
import type { JetStreamView, ServerView } from "../monitor/server-view.ts";
import type { Clock } from "../ports/clock.ts";
import type { Timers } from "../ports/timers.ts";

const sampleMillis = 5000;
const maxSamples = 720;
/** How often it is looked whether the event loop is on time. */
const tickMillis = 1000;
const ticksPerSample: number = sampleMillis / tickMillis;

/** Messages, bytes, requests and syncs are counted since the start; the rest is how it was at that moment. Times are milliseconds. */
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
  /** Oldest first: milliseconds since 1970, then a number for each measure. */
  readonly samples: readonly (readonly number[])[];
}

export class History implements Disposable {
  readonly #view: ServerView;
  readonly #clock: Clock;
  readonly #samples: Ring<Sample> = new Ring(maxSamples);
  readonly #timer: Disposable;
  /** Not known before the first beat: what a start takes, nobody waits for. */
  #expectedMillis: number = Number.POSITIVE_INFINITY;
  /** The longest that the event loop was late since the last sample. */
  #delayMillis = 0;
  #ticks = 0;

  constructor(view: ServerView, clock: Clock, timers: Pick<Timers, "every">) {
    this.#view = view;
    this.#clock = clock;
    this.#timer = timers.every(tickMillis, () => this.#tick());
    this.#take();
  }

  /** Those after this time. */
  since(wallMillis: number): HistoryBody {
    const samples = [...this.#samples]
      .filter((sample) => sample.wallMillis > wallMillis)
      .map((sample) => [sample.wallMillis, ...sample.values]);
    return { measures, samples };
  }

  #tick(): void {
    const now = this.#clock.monotonicMillis();
    this.#delayMillis = Math.max(this.#delayMillis, now - this.#expectedMillis);
    this.#expectedMillis = now + tickMillis;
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

/** How many there were, and how long they took together. */
function syncsOf(jetStream: JetStreamView | null): readonly [number, number] {
  let count = 0;
  let millis = 0;
  for (const [, { counts, sum }] of jetStream?.syncTimes ?? []) {
    count += Array.from(counts).reduce((all, some) => all + some, 0);
    millis += sum;
  }
  return [count, Math.round(millis * 100) / 100];
}
