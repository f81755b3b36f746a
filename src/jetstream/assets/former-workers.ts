// Remembers for an hour the filters of a work queue's workers that were deleted or changed. Mirrors
// and sources drain no job that those match, so that a deployment can recreate a consumer.

import { Timer } from "../../base/timer.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Timers } from "../../ports/timers.ts";
import { isValidSubject } from "../../subjects/subject.ts";
import { anyTail } from "../../subjects/tokens.ts";
import type { MessageView } from "../store/message-view.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import type { Reservation } from "../stream/stream-listener.ts";

const reservationMillis = 3_600_000;
/** A reservation lasts this much longer, so that it covers the next departures without a write. */
const marginMillis = 30_000;
/** More patterns than these are replaced by one that matches all subjects. */
const maxReservedPatterns = 32;

export interface FormerWorkersDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  /** A reservation may have ended for jobs that it has kept. */
  readonly onExpired: () => void;
}

export class FormerWorkers {
  readonly #deps: FormerWorkersDeps;
  /** The monotonic time until which each pattern is reserved. */
  readonly #until: Map<string, number> = new Map();
  /** The patterns of the running workers that a restart would lose, by their names. */
  readonly #volatile: Map<string, readonly string[]> = new Map();
  readonly #expiry = new Timer();
  /** Matches the patterns of `#until`. It is built on demand. */
  #filter: SubjectFilter | null = null;
  #firstEndMillis = Number.POSITIVE_INFINITY;

  constructor(deps: FormerWorkersDeps) {
    this.#deps = deps;
  }

  /** An empty list of filters means all subjects. Returns false if the record is unchanged. */
  add(name: string, filters: readonly string[]): boolean {
    let isChanged = this.#volatile.delete(name) && this.#volatile.size <= maxReservedPatterns;
    const end = this.#deps.clock.monotonicMillis() + reservationMillis;
    const covers = (pattern: string): boolean => (this.#until.get(pattern) ?? 0) >= end;
    for (const pattern of patternsOf(filters)) {
      if (!covers(pattern) && !covers(anyTail)) {
        this.#reserve(pattern, reservationMillis + marginMillis);
        isChanged = true;
      }
    }
    return isChanged;
  }

  /**
   * Adds a running worker to the record, so that its hour begins when a restart has lost it.
   * Returns false if the record already covered all subjects, and so is unchanged.
   */
  addVolatile(name: string, filters: readonly string[]): boolean {
    const coveredAll = this.#volatile.size > maxReservedPatterns;
    this.#volatile.set(name, patternsOf(filters));
    return !coveredAll;
  }

  #reserve(pattern: string, millis: number): void {
    const now = this.#deps.clock.monotonicMillis();
    this.#dropEnded(now);
    const isFull = this.#until.size >= maxReservedPatterns && !this.#until.has(pattern);
    if (isFull) {
      this.#until.clear();
    }
    const key = isFull ? anyTail : pattern;
    const until = Math.max(
      this.#until.get(key) ?? now,
      now + (isFull ? reservationMillis + marginMillis : millis),
    );
    this.#until.set(key, until);
    this.#firstEndMillis = Math.min(this.#firstEndMillis, until);
    this.#filter = null;
  }

  #dropEnded(now: number): void {
    if (now < this.#firstEndMillis) {
      return;
    }
    this.#filter = null;
    this.#firstEndMillis = Number.POSITIVE_INFINITY;
    for (const [pattern, until] of this.#until) {
      if (until <= now) {
        this.#until.delete(pattern);
      } else {
        this.#firstEndMillis = Math.min(this.#firstEndMillis, until);
      }
    }
  }

  get isEmpty(): boolean {
    return this.#until.size === 0;
  }

  /** Whether no copy may drain this job now. If so, `onExpired` follows. */
  reserves({ bytes, subjectStart, subjectLength }: MessageView): boolean {
    if (this.isEmpty) {
      return false;
    }
    const { clock, timers, onExpired } = this.#deps;
    const now = clock.monotonicMillis();
    this.#dropEnded(now);
    this.#filter ??= new SubjectFilter([...this.#until.keys()]);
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
    const running = new Set(
      this.#volatile.size > maxReservedPatterns ? [anyTail] : [...this.#volatile.values()].flat(),
    );
    return [
      ...[...this.#until].map(
        ([pattern, until]): Reservation => [Math.ceil(clock.wallMillis() + until - now), pattern],
      ),
      ...(running.size > maxReservedPatterns ? [anyTail] : [...running]).map(
        (pattern): Reservation => [0, pattern],
      ),
    ];
  }

  /** Adds the reservations of a `record` from before a restart, restore or change of leader. */
  load(record: readonly Reservation[]): void {
    for (const [untilMillis, pattern] of record) {
      const millis =
        untilMillis === 0 ? reservationMillis : untilMillis - this.#deps.clock.wallMillis();
      if (millis > 0 && isValidSubject(pattern)) {
        this.#reserve(pattern, Math.min(millis, reservationMillis));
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
