// Charges the event loop's time to its causes. Each place where the loop starts work opens a span,
// and deferred work opens one with the cause that was current when it was queued. A nested span
// interrupts the outer one, so no time is counted twice.

import { backgroundCause, type LoadCause, type LoadClient, type LoadStream } from "./load-cause.ts";
import { LoadHistory, type LoadPeriod, type LoadWindow } from "./load-history.ts";

const periodMillis = 1000;
/**
 * Frequent spans are timed exactly while the period has clock reads left, and otherwise sampled. A
 * period begins with `initialReads`, and each measured span earns up to as many, so long spans are
 * not sampled.
 */
const initialReads = 32;
const readsPerMilli = 4;
/** One of this many sampled spans is timed, and counts for all of them. */
const samplingFactor = 16;
/** The part of a sample beyond this is a stall, which the other spans did not have. */
const maxSampleMillis = 50;
/**
 * Recording a time costs more than measuring it. Without reads left, shorter times are therefore
 * added up, and the span that completes this amount is charged with it.
 */
const pooledMillis = 1;
const randomRange = 2 ** 32;

export interface LoadClocks {
  monotonicMillis(): number;
  /** The CPU time of the loop's thread. */
  threadCpuMillis(): number;
}

/** One object serves all spans at its depth, so it is valid only until its span ends. */
export class LoadSpan implements LoadCause {
  kind: string = backgroundCause.kind;
  client: LoadClient | null = null;
  stream: LoadStream | null = null;
  /** The factor for the measured time; 0 if the span is not timed. */
  weight = 0;
  /** Null for the span that represents an idle loop. */
  readonly outer: LoadSpan | null;
  inner: LoadSpan | null = null;
  /** The latest result of `LoadMeter.cause`, which is reused while it is equal. */
  copy: LoadCause = backgroundCause;

  constructor(outer: LoadSpan | null) {
    this.outer = outer;
  }

  addInner(): LoadSpan {
    this.inner = new LoadSpan(this);
    return this.inner;
  }
}

export class LoadMeter {
  /** Each is called when a period has ended. That may be in the middle of any other work. */
  readonly listeners: Set<(period: LoadPeriod) => void> = new Set();
  #current: LoadSpan = new LoadSpan(null);
  #running: { readonly clocks: LoadClocks; readonly history: LoadHistory } | null = null;
  #sinceMillis = 0;
  #periodEndMillis = 0;
  #readsLeft = 0;
  #poolMillis = 0;
  #random = 1;

  /** Until this call, the meter tracks causes but measures nothing. */
  start(clocks: LoadClocks): void {
    this.#sinceMillis = clocks.monotonicMillis();
    this.#periodEndMillis = this.#sinceMillis + periodMillis;
    this.#readsLeft = initialReads;
    const history = new LoadHistory(this.#sinceMillis, () => clocks.threadCpuMillis());
    this.#running = { clocks, history };
  }

  /** The cause of the running work, to keep with work that is deferred. */
  get cause(): LoadCause {
    const span = this.#current;
    const { kind, client, stream, copy } = span;
    if (copy.kind !== kind || copy.client !== client || copy.stream !== stream) {
      span.copy = { kind, client, stream };
    }
    return span.copy;
  }

  /** Like `cause`, but allocates nothing and must not be kept. */
  get current(): LoadCause {
    return this.#current;
  }

  /** Whether the running work is measured. */
  get isTiming(): boolean {
    return this.#current.weight > 0;
  }

  /** Opens a span that is always timed, for work that may be rare and long. */
  time(kind: string, client: LoadClient | null, stream: LoadStream | null): LoadSpan {
    return this.#open(kind, client, stream, 1);
  }

  /** Opens a span for work that may be frequent and short, such as a chunk of input. */
  sample(kind: string, client: LoadClient | null, stream: LoadStream | null): LoadSpan {
    return this.#open(kind, client, stream, this.#readsLeft >= 1 ? 1 : this.#draw());
  }

  /** Opens a span that is timed if the current one is. Outside any span, it is like `sample`. */
  nest(kind: string, client: LoadClient | null, stream: LoadStream | null): LoadSpan {
    const current = this.#current;
    return current.outer === null
      ? this.sample(kind, client, stream)
      : this.#open(kind, client, stream, current.weight);
  }

  /** Also ends the nested spans that an exception has left open. */
  end(span: LoadSpan): void {
    const outer = span.outer ?? span;
    if (this.#current.weight + outer.weight > 0) {
      this.#read();
    }
    this.#current = outer;
  }

  /** Runs the work in a span that is always timed. */
  charge<Result>({ kind, client, stream }: LoadCause, work: () => Result): Result {
    const span = this.time(kind, client, stream);
    try {
      return work();
    } finally {
      this.end(span);
    }
  }

  window(): LoadWindow {
    if (this.#running === null) {
      return { busy: 0, parts: [] };
    }
    this.#read();
    return this.#running.history.window(this.#sinceMillis);
  }

  #open(
    kind: string,
    client: LoadClient | null,
    stream: LoadStream | null,
    weight: number,
  ): LoadSpan {
    const outer = this.#current;
    const span = outer.inner ?? outer.addInner();
    span.kind = kind;
    span.client = client;
    span.stream = stream;
    span.weight = weight;
    if (weight + outer.weight > 0) {
      this.#read();
    }
    this.#current = span;
    return span;
  }

  /** Charges the time since the last read to the current span. */
  #read(): void {
    const running = this.#running;
    if (running === null) {
      return;
    }
    const now = running.clocks.monotonicMillis();
    const millis = now - this.#sinceMillis;
    const span = this.#current;
    const { weight } = span;
    this.#sinceMillis = now;
    if (weight > 0) {
      this.#readsLeft += Math.min(millis * readsPerMilli, initialReads);
      const charged = this.#pool(millis + (weight - 1) * Math.min(millis, maxSampleMillis));
      if (charged > 0) {
        running.history.current.add(span, charged, now);
      }
    }
    this.#readsLeft = Math.max(0, this.#readsLeft - 1);
    if (now >= this.#periodEndMillis) {
      this.#advance(running.history, now);
    }
  }

  /** Returns the time to charge now for a span of this length. */
  #pool(millis: number): number {
    if (this.#readsLeft >= 1 || millis >= pooledMillis) {
      return millis;
    }
    this.#poolMillis += millis;
    if (this.#poolMillis < pooledMillis) {
      return 0;
    }
    this.#poolMillis -= pooledMillis;
    return pooledMillis;
  }

  #advance(history: LoadHistory, nowMillis: number): void {
    const ended = history.advance(nowMillis);
    this.#periodEndMillis = nowMillis + periodMillis;
    this.#readsLeft = initialReads;
    for (const listener of this.listeners) {
      listener(ended);
    }
  }

  /**
   * Returns a span's weight. A fixed stride could always meet the same step of a repeating
   * workload, so this is a linear congruential generator.
   */
  #draw(): number {
    this.#random = (Math.imul(this.#random, 1_664_525) + 1_013_904_223) | 0;
    return this.#random >>> 0 < randomRange / samplingFactor ? samplingFactor : 0;
  }
}
