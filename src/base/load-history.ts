// Keeps the event loop's recent busy time by kind, account, client and stream, in periods of about
// a second. It has no timer: the first measurement after a period's end begins the next one.

import type { LoadCause, LoadClient, LoadSource, LoadStream } from "./load-cause.ts";

export const loadWindowMillis = 10_000;
/**
 * A period lists this many clients, and as many streams. At the limit it forgets the cheaper half,
 * whose time still counts towards their accounts and kinds.
 */
export const maxSourcesPerPeriod = 2048;

export interface SourceTime<Source> {
  readonly source: Source;
  millis: number;
}

/** The time of the most expensive sources. */
export class SourceTimes<Source extends LoadSource> {
  /** Includes the sources that were forgotten. */
  millis = 0;
  readonly #entries: Map<unknown, SourceTime<Source>> = new Map();

  get entries(): Iterable<SourceTime<Source>> {
    return this.#entries.values();
  }

  add(source: Source, millis: number): void {
    this.millis += millis;
    const key = source.key ?? source;
    const entry = this.#entries.get(key);
    if (entry !== undefined) {
      entry.millis += millis;
      return;
    }
    if (this.#entries.size >= maxSourcesPerPeriod) {
      this.#forgetCheaperHalf();
    }
    this.#entries.set(key, { source, millis });
  }

  #forgetCheaperHalf(): void {
    const sorted = [...this.#entries].sort(([, a], [, b]) => a.millis - b.millis);
    for (const [key] of sorted.slice(0, maxSourcesPerPeriod / 2)) {
      this.#entries.delete(key);
    }
  }
}

export interface KindTime {
  /** Both are "" for work that belongs to no account. */
  readonly serverId: string;
  readonly account: string;
  readonly kind: string;
  millis: number;
}

const newMap = <Value>(): Map<string, Value> => new Map();

export class LoadPeriod {
  readonly startMillis: number;
  /** When the last measured work ended. */
  lastMillis: number;
  /** Set when the period ends, which is long after `lastMillis` on an idle server. */
  endMillis: number;
  /** The CPU time of the loop's thread. Set when the period ends. */
  cpuMillis = 0;
  measuredMillis = 0;
  readonly clients: SourceTimes<LoadClient> = new SourceTimes();
  readonly streams: SourceTimes<LoadStream> = new SourceTimes();
  readonly kinds: KindTime[] = [];
  /** The entries of `kinds` by server, account and kind. */
  readonly #index: Map<string, Map<string, Map<string, KindTime>>> = new Map();

  constructor(startMillis: number) {
    this.startMillis = startMillis;
    this.lastMillis = startMillis;
    this.endMillis = startMillis;
  }

  /** The client's account pays, or else the stream's. */
  add({ kind, client, stream }: LoadCause, millis: number, nowMillis: number): void {
    this.lastMillis = nowMillis;
    this.measuredMillis += millis;
    if (client !== null) {
      this.clients.add(client, millis);
    }
    if (stream !== null) {
      this.streams.add(stream, millis);
    }
    const payer = client !== null && client.account !== "" ? client : stream;
    const serverId = payer?.serverId ?? "";
    const account = payer?.account ?? "";
    const ofAccount = this.#index
      .getOrInsertComputed(serverId, newMap<Map<string, KindTime>>)
      .getOrInsertComputed(account, newMap<KindTime>);
    const entry = ofAccount.get(kind);
    if (entry === undefined) {
      const added = { serverId, account, kind, millis };
      ofAccount.set(kind, added);
      this.kinds.push(added);
    } else {
      entry.millis += millis;
    }
  }
}

/** The last `loadWindowMillis`. */
export interface LoadWindow {
  /** From 0 to 1. It includes the CPU time that the runtime spent between the measured spans. */
  readonly busy: number;
  /** `scale` converts the milliseconds of a period into a share of the window. */
  readonly parts: readonly { readonly period: LoadPeriod; readonly scale: number }[];
}

export class LoadHistory {
  readonly #threadCpuMillis: () => number;
  #ended: LoadPeriod[] = [];
  #current: LoadPeriod;
  #cpuAtStartMillis: number;

  constructor(nowMillis: number, threadCpuMillis: () => number) {
    this.#threadCpuMillis = threadCpuMillis;
    this.#current = new LoadPeriod(nowMillis);
    this.#cpuAtStartMillis = threadCpuMillis();
  }

  get current(): LoadPeriod {
    return this.#current;
  }

  /** Begins a new period, and returns the one that has ended. */
  advance(nowMillis: number): LoadPeriod {
    const ended = this.#current;
    this.#update(nowMillis);
    this.#cpuAtStartMillis += ended.cpuMillis;
    this.#current = new LoadPeriod(nowMillis);
    this.#ended = [...this.#ended, ended].filter(
      ({ endMillis }) => nowMillis - endMillis < loadWindowMillis,
    );
    return ended;
  }

  window(nowMillis: number): LoadWindow {
    this.#update(nowMillis);
    const fromMillis = nowMillis - loadWindowMillis;
    let [measuredMillis, cpuMillis] = [0, 0];
    const parts = [...this.#ended, this.#current].map((period) => {
      const weight = shareAfter(fromMillis, period.startMillis, period.lastMillis);
      measuredMillis += period.measuredMillis * weight;
      cpuMillis += period.cpuMillis * shareAfter(fromMillis, period.startMillis, period.endMillis);
      return { period, weight };
    });
    // Samples can add up to more than the window.
    const wholeMillis = Math.max(loadWindowMillis, measuredMillis);
    return {
      busy: Math.min(1, Math.max(measuredMillis, cpuMillis) / loadWindowMillis),
      parts: parts.flatMap(({ period, weight }) =>
        weight > 0 ? { period, scale: weight / wholeMillis } : [],
      ),
    };
  }

  #update(nowMillis: number): void {
    this.#current.endMillis = nowMillis;
    this.#current.cpuMillis = this.#threadCpuMillis() - this.#cpuAtStartMillis;
  }
}

/** The share of an interval that is after a point in time. */
function shareAfter(fromMillis: number, startMillis: number, endMillis: number): number {
  if (startMillis >= fromMillis) {
    return 1;
  }
  return endMillis <= fromMillis ? 0 : (endMillis - fromMillis) / (endMillis - startMillis);
}
