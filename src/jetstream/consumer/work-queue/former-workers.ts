// Remembers for an hour the filters of a work queue's workers that were deleted or changed. Mirrors
// and sources drain no job that those match, so that a deployment can recreate a consumer.

import { Timer } from "../../../base/timer.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Timers } from "../../../ports/timers.ts";
import { isValidSubject } from "../../../subjects/subject.ts";
import { anyTail } from "../../../subjects/tokens.ts";
import type { MessageView } from "../../store/message-view.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import type { Reservation } from "../../stream/work-queue/reserved-filters.ts";
import { maxReservedPatterns, PatternCover } from "./pattern-cover.ts";

const reservationMillis = 3_600_000;
/** A reservation lasts this much longer, so that it covers the next departures without a write. */
const marginMillis = 30_000;

export interface FormerWorkersDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  /** A reservation may have ended for jobs that it has kept. */
  readonly onExpired: () => void;
}

export class FormerWorkers {
  readonly #deps: FormerWorkersDeps;
  /** The reserved patterns, on the monotonic clock. */
  readonly #reserved = new PatternCover();
  /** The patterns of the running workers that a restart would lose, by their names. */
  readonly #volatile: Map<string, readonly string[]> = new Map();
  /** Covers `#volatile`. While that is long, it also keeps the patterns of workers that left. */
  #running = new PatternCover();
  readonly #expiry = new Timer();
  /** Matches the patterns of `#reserved`. It is built on demand. */
  #filter: SubjectFilter | null = null;
  #firstEndMillis = Number.POSITIVE_INFINITY;

  constructor(deps: FormerWorkersDeps) {
    this.#deps = deps;
  }

  /** An empty list of filters means all subjects. Returns false if the record is unchanged. */
  add(name: string, filters: readonly string[]): boolean {
    const isRebuilt = this.#volatile.delete(name) && this.#volatile.size <= maxReservedPatterns;
    if (isRebuilt) {
      this.#running = new PatternCover();
      for (const patterns of this.#volatile.values()) {
        this.#running.add(patterns, 0);
      }
    }
    return this.#reserve(patternsOf(filters), reservationMillis, marginMillis) || isRebuilt;
  }

  /**
   * Adds a running worker to the record, so that its hour begins when a restart has lost it.
   * Returns false if the record already covered its subjects, and so is unchanged.
   */
  addVolatile(name: string, filters: readonly string[]): boolean {
    const patterns = patternsOf(filters);
    this.#volatile.set(name, patterns);
    return this.#running.add(patterns, 0);
  }

  /** Returns false if the patterns were already reserved for `millis`. */
  #reserve(patterns: readonly string[], millis: number, extraMillis = 0): boolean {
    const now = this.#deps.clock.monotonicMillis();
    this.#dropEnded(now);
    const isChanged = this.#reserved.add(patterns, now + millis + extraMillis, now + millis);
    if (isChanged) {
      this.#onChanged();
    }
    return isChanged;
  }

  #dropEnded(now: number): void {
    if (now >= this.#firstEndMillis) {
      this.#reserved.dropEnded(now);
      this.#onChanged();
    }
  }

  #onChanged(): void {
    this.#filter = null;
    this.#firstEndMillis = this.#reserved.firstEndMillis;
  }

  get isEmpty(): boolean {
    return this.#reserved.size === 0;
  }

  /** Whether no copy may drain this job now. If so, `onExpired` follows. */
  reserves({ bytes, subjectStart, subjectLength }: MessageView): boolean {
    if (this.isEmpty) {
      return false;
    }
    const { clock, timers, onExpired } = this.#deps;
    const now = clock.monotonicMillis();
    this.#dropEnded(now);
    this.#filter ??= new SubjectFilter(this.#reserved.patterns);
    const isReserved = !this.isEmpty && this.#filter.matchesAt(bytes, subjectStart, subjectLength);
    if (isReserved) {
      this.#expiry.ensure(timers, Math.ceil(this.#firstEndMillis - now), onExpired);
    }
    return isReserved;
  }

  get record(): readonly Reservation[] {
    const { clock } = this.#deps;
    const now = clock.monotonicMillis();
    this.#dropEnded(now);
    return [
      ...this.#reserved.entries.map(
        ([pattern, until]): Reservation => [Math.ceil(clock.wallMillis() + until - now), pattern],
      ),
      ...this.#running.patterns.map((pattern): Reservation => [0, pattern]),
    ];
  }

  /** Adds the reservations of a `record` from before a restart, restore or change of leader. */
  load(record: readonly Reservation[]): void {
    const valid = record.filter(([, pattern]) => isValidSubject(pattern));
    for (const [untilMillis, rows] of Map.groupBy(valid, ([until]) => until)) {
      const millis =
        untilMillis === 0 ? reservationMillis : untilMillis - this.#deps.clock.wallMillis();
      if (millis > 0) {
        const patterns = rows.map(([, pattern]) => pattern);
        this.#reserve(patterns, Math.min(millis, reservationMillis));
      }
    }
  }

  stop(): void {
    this.#expiry.close();
  }
}

function patternsOf(filters: readonly string[]): readonly string[] {
  return filters.length === 0 ? [anyTail] : filters;
}
