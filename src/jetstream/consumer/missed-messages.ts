// Counts the messages that a stream's limits removed before a consumer had finished them, in total
// and for the last hour, and logs a warning about them. The counts are not stored or replicated.

import { plural } from "../../base/plural.ts";
import { metadataSettings } from "../../formats/metadata-settings.ts";
import { type LimitName, limitNames, type StreamLimit } from "../stream/removal/limit-removals.ts";
import type { ConsumerConfig } from "./config/consumer-config.ts";
import { OneShotTimer, type TimerDeps } from "./one-shot-timer.ts";

const hourMillis = 3_600_000;
/** The messages of one period leave the count of the last hour together. */
const periodMillis = 300_000;
/** The warning waits this long, so that it covers a burst instead of its first message. */
const warningDelayMillis = 1000;

/** The number of missed messages for each limit that has removed any. */
export type MissedCounts = readonly (readonly [limit: LimitName, messages: number])[];

interface Period {
  readonly startMillis: number;
  /** Indexed by `StreamLimit`. */
  readonly counts: [number, number, number];
}

interface Owner {
  readonly deps: TimerDeps;
  readonly config: ConsumerConfig;
  warn(text: string): void;
}

/** False for an ephemeral consumer, which includes watchers, and for one that has opted out. */
export function warnsOfMissed({ durable, metadata }: ConsumerConfig): boolean {
  return durable !== "" && metadata?.[metadataSettings.allowMissed.key] !== "true";
}

/** Describes the missed messages of the last hour, for the log and the diagnosis. */
export function describeMissed(counts: MissedCounts): string {
  const total = counts.reduce((sum, [, messages]) => sum + messages, 0);
  const causes = counts.map(([limit, messages]) =>
    counts.length === 1 ? limit : `${limit} (${messages})`,
  );
  const them = total === 1 ? "it" : "them";
  return `missed ${plural(total, "message")} in the last hour: the stream's ${causes.join(" and ")} removed ${them} before the consumer had finished ${them}`;
}

export class MissedMessages {
  total = 0;
  /**
   * The limit that removed the messages since `#settledTotal`, or null between periods. `add` runs
   * for each lagging consumer and publish, so it leaves the periods alone while this is the same.
   */
  #limit: StreamLimit | null = null;
  #settledTotal = 0;
  readonly #owner: Owner;
  readonly #timer: OneShotTimer;
  /** Oldest first. A period begins with a missed message, so that counting needs no clock. */
  #periods: Period[] = [];
  #warnedMillis: number = Number.NEGATIVE_INFINITY;

  constructor(owner: Owner) {
    this.#owner = owner;
    this.#timer = new OneShotTimer(owner.deps);
  }

  add(limit: StreamLimit, messages: number): void {
    if (limit !== this.#limit) {
      this.#changeLimit(limit);
    }
    this.total += messages;
  }

  get lastHour(): MissedCounts {
    this.#settle();
    const periods = this.#recentPeriods();
    return limitNames.flatMap((name, limit) => {
      const messages = periods.reduce((sum, { counts }) => sum + (counts[limit] ?? 0), 0);
      return messages === 0 ? [] : [[name, messages] as const];
    });
  }

  stop(): void {
    this.#timer.stop();
  }

  get #now(): number {
    return this.#owner.deps.clock.monotonicMillis();
  }

  get #isWarningDue(): boolean {
    return warnsOfMissed(this.#owner.config) && this.#now - this.#warnedMillis >= hourMillis;
  }

  #recentPeriods(): Period[] {
    const since = this.#now - hourMillis;
    return this.#periods.filter(({ startMillis }) => startMillis > since);
  }

  #settle(): void {
    const period = this.#periods.at(-1);
    if (period !== undefined && this.#limit !== null) {
      period.counts[this.#limit] += this.total - this.#settledTotal;
      this.#settledTotal = this.total;
    }
  }

  #changeLimit(limit: StreamLimit): void {
    if (this.#limit === null) {
      this.#beginPeriod();
    }
    this.#settle();
    this.#limit = limit;
  }

  #beginPeriod(): void {
    this.#periods = [...this.#recentPeriods(), { startMillis: this.#now, counts: [0, 0, 0] }];
    const millis = this.#isWarningDue ? warningDelayMillis : periodMillis;
    this.#timer.after(millis, () => this.#endPeriod());
  }

  #endPeriod(): void {
    const { lastHour } = this;
    this.#limit = null;
    // The period itself is too old if the process was suspended.
    if (this.#isWarningDue && lastHour.length > 0) {
      this.#warnedMillis = this.#now;
      this.#owner.warn(describeMissed(lastHour));
    }
  }
}
