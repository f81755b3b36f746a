// Tells when a stream's messages were stored, for max_age, TTLs and the duplicate window. A
// timestamp alone does not: the clock may have been wrong then, or be wrong now. A message counts
// as younger only on evidence: a step of the local clock, or a measured difference from another
// replica's. It never counts as younger than when it was first seen.

import { microsPerMilli, microsPerSecond } from "../../../base/time-units.ts";
import { goDuration } from "../../../formats/go-time.ts";
import type { Clock } from "../../../ports/clock.ts";
import {
  type ClockPeriod,
  type ClockShifts,
  storedTimeIn,
  timestampIn,
} from "../../store/clock-shifts.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { MessageClock } from "../publish/message-clock.ts";
import type { StreamEntry } from "../stream-entry.ts";

/**
 * Another server's timestamps are taken as they are if they differ from the local clock by less
 * than this.
 */
export const maxSkewMicros = 10_000_000;
/**
 * A follower waits this long for a measurement that explains old timestamps. Without one, the
 * messages only arrived late.
 */
const maxEvidenceWaitMillis = 5000;
/**
 * The time that a new leader's clock has to be corrected if it is ahead of a replica's. Meanwhile,
 * the difference does not count.
 */
const probationMillis = 300_000;
/** While no majority has confirmed the clock, its probation is renewed at this interval. */
const renewalMillis = 500;
/** A timestamp that is further ahead than this is compared with those of later messages. */
const maxAheadMicros = 86_400_000_000;

export interface MessageAgesDeps {
  readonly store: MessageStore;
  readonly clock: Clock;
  /** The last sequence that has a timestamp, including the messages in flight. */
  readonly lastSequence: () => number;
  readonly onStep: () => void;
  readonly warn: (text: string) => void;
}

/**
 * The messages below `below` count as `shiftMicros` younger until the monotonic time `untilMillis`.
 */
interface Probation {
  readonly below: number;
  shiftMicros: number;
  untilMillis: number;
  /** The probation lasts until a majority has confirmed the clock. */
  readonly awaitsMajority?: true;
}

/**
 * The messages from `sequence` on were about this old, by their timestamps, when the follower
 * applied them.
 */
interface Arrival {
  readonly sequence: number;
  readonly ageMicros: number;
  /** The monotonic time at which the first was applied. */
  readonly millis: number;
}

export class MessageAges {
  readonly clock: MessageClock;
  /** Returns how far the clock of another replica was measured to be behind the local one. */
  peerBehindMillis: () => number = () => 0;
  /**
   * The sum of the wall clock's steps. Subtracting it from a time gives one that later steps do not
   * change.
   */
  steppedMicros = 0;
  readonly #deps: MessageAgesDeps;
  readonly #shifts: ClockShifts;
  #probation: Probation | null = null;
  #arrival: Arrival | null = null;
  /**
   * The clock agreed with the newest of the messages below this sequence when the stream was
   * opened.
   */
  readonly #plausibleBelow: number = 0;
  #boundedMillis = Number.NEGATIVE_INFINITY;

  constructor(deps: MessageAgesDeps) {
    const { state, index } = deps.store;
    this.#deps = deps;
    this.#shifts = index.shifts;
    this.clock = new MessageClock(deps.clock, (wall, step) => this.#stepped(wall, step));
    const now = this.clock.nowMicros();
    if (state.lastTimeMicros > 0) {
      this.#shifts.reopened(state.lastSequence + 1, state.lastTimeMicros, now);
      this.#plausibleBelow = state.lastTimeMicros <= now ? state.lastSequence + 1 : 0;
    }
  }

  /** Whether any message is known to have been stored at another time than its timestamp says. */
  get isShifted(): boolean {
    const { state, index } = this.#deps.store;
    return (
      this.#probation !== null ||
      this.steppedMicros !== 0 ||
      index.times.newestFrom(state.firstSequence) > this.clock.nowMicros() + maxSkewMicros ||
      this.#shifts.periods.some(
        ({ below, shiftMicros }) => below > state.firstSequence && shiftMicros > 0,
      )
    );
  }

  /** When `review` ends the probation, or Infinity if there is none. */
  get probationEndMicros(): number {
    const until = this.#probation?.untilMillis ?? Number.POSITIVE_INFINITY;
    return this.clock.nowMicros() + (until - this.#deps.clock.monotonicMillis()) * microsPerMilli;
  }

  /** Returns when the message was stored, by the local wall clock. */
  storedAt(sequence: number, timeMicros: number): number {
    return storedTimeIn(this.#shifts.periodOf(sequence), timeMicros);
  }

  /** Like `storedAt`, but later during a probation. A message expires relative to this time. */
  agesFrom(sequence: number, timeMicros: number): number {
    return storedTimeIn(this.agingPeriodOf(sequence), timeMicros);
  }

  /**
   * Returns a lower bound for the timestamps of the messages that were stored at or after `micros`.
   */
  lowestTimestampSince(micros: number): number {
    return this.#shifts.periods.reduce(
      (lowest, period) => Math.min(lowest, timestampIn(period, micros)),
      micros,
    );
  }

  /**
   * Returns the first sequence that ages from `micros` or later, or `limit` if the search has
   * reached that. Throws UnreadableError.
   */
  firstSince(micros: number, limit: number): number {
    const { store } = this.#deps;
    const { lastSequence } = store.state;
    let from = store.state.firstSequence;
    while (from <= lastSequence) {
      const period = this.agingPeriodOf(from);
      const found = store.sequenceAt(timestampIn(period, micros), from, undefined, limit);
      if (found < period.below) {
        return found;
      }
      from = period.below;
    }
    return lastSequence + 1;
  }

  /**
   * On a follower, notes how old the messages seem, before the entry is applied. A mirror's leader
   * does not stamp.
   */
  followed(entry: StreamEntry, isStampedByLeader: boolean): void {
    const first = entry.kind === "batch" ? entry.drafts[0] : entry;
    if (first?.kind !== "append") {
      return;
    }
    const { sequence, timeMicros } = first;
    const now = this.clock.nowMicros();
    if (!isStampedByLeader || sequence <= this.#deps.lastSequence()) {
      return;
    }
    const ageMicros = Math.max(0, now - timeMicros);
    if (
      Math.abs(ageMicros - (this.#arrival?.ageMicros ?? this.#shifts.openShiftMicros)) >
      maxSkewMicros
    ) {
      this.#arrival = { sequence, ageMicros, millis: this.#deps.clock.monotonicMillis() };
      this.compareClocks();
    }
  }

  /**
   * Corrects the latest timestamps by the part of their age that the clocks explain. A follower
   * calls this every second.
   */
  compareClocks(): void {
    if (this.#arrival === null) {
      return;
    }
    const { sequence, ageMicros, millis } = this.#arrival;
    const waitedMillis = this.#deps.clock.monotonicMillis() - millis;
    const shift = ageMicros > maxSkewMicros ? Math.min(ageMicros, this.#skewMicros) : 0;
    const change = shift - this.#shifts.openShiftMicros;
    const isDue = shift === 0 ? change < 0 : Math.abs(change) > maxSkewMicros;
    if (isDue) {
      this.#shifts.close(Math.max(sequence, this.#shifts.openFrom), this.clock.nowMicros(), shift);
      this.#deps.store.saveShifts?.();
    }
    if (
      ageMicros - this.#shifts.openShiftMicros <= maxSkewMicros ||
      waitedMillis > maxEvidenceWaitMillis
    ) {
      this.#arrival = null;
    }
  }

  /** How far the local clock is ahead of another replica's, or 0 if that is tolerable. */
  get #skewMicros(): number {
    const micros = this.peerBehindMillis() * microsPerMilli;
    return micros > maxSkewMicros ? micros : 0;
  }

  /** From now on, the local clock stamps the messages. */
  lead(): void {
    this.clock.refresh();
    const now = this.clock.nowMicros();
    this.compareClocks();
    this.#arrival = null;
    this.#probation = null;
    this.#boundedMillis = Number.NEGATIVE_INFINITY;
    if (this.#shifts.openShiftMicros !== 0) {
      this.#shifts.close(this.#deps.lastSequence() + 1, now);
    }
  }

  /**
   * Begins a probation if a new leader finds an expiry overdue, and its clock is ahead of a
   * replica's.
   */
  checkOverdue(dueMicros: number): void {
    const { store, clock, warn } = this.#deps;
    const { lastSequence } = store.state;
    const now = this.clock.nowMicros();
    const shiftMicros = this.#skewMicros;
    if (now - dueMicros > maxSkewMicros && shiftMicros > 0 && this.#probation === null) {
      const untilMillis = clock.monotonicMillis() + probationMillis;
      this.#probation = { below: lastSequence + 1, shiftMicros, untilMillis };
      this.#shifts.close(lastSequence + 1, now);
      warn(
        `messages should have expired ${durationOf(now - dueMicros)} ago; their removal waits up to ${durationOf(probationMillis * microsPerMilli)} because the clock is ${durationOf(this.#skewMicros)} ahead of another replica's`,
      );
    }
  }

  /**
   * Bounds the timestamps that are in the future, and reviews the probation. Returns true if the
   * ages have changed.
   */
  review(): boolean {
    const { store, clock } = this.#deps;
    const millis = clock.monotonicMillis();
    // No further review may be due before the timestamps are reached.
    this.#boundedMillis = Number.NEGATIVE_INFINITY;
    this.boundFuture(store.index.times.newestFrom(this.#shifts.openFrom));
    const { maxAheadMillis = 0 } = clock;
    if (maxAheadMillis > 0) {
      return this.#awaitMajority(maxAheadMillis * microsPerMilli, millis + renewalMillis);
    }
    const isOver = this.#probation !== null && millis >= this.#probation.untilMillis;
    this.#probation = isOver ? null : this.#probation;
    return isOver;
  }

  /** Begins or renews the probation of an unconfirmed clock. Returns true if its shift is new. */
  #awaitMajority(aheadMicros: number, untilMillis: number): boolean {
    const now = this.clock.nowMicros();
    const former = this.#probation?.awaitsMajority ? this.#probation : null;
    const shiftMicros = Math.min(aheadMicros, Number.MAX_SAFE_INTEGER);
    if (former !== null && Math.abs(former.shiftMicros - shiftMicros) <= maxSkewMicros) {
      former.untilMillis = untilMillis;
      return false;
    }
    const below = former?.below ?? this.#deps.store.state.lastSequence + 1;
    this.#probation = { below, shiftMicros, untilMillis, awaitsMajority: true };
    if (former === null) {
      this.#shifts.close(below, now);
    }
    return true;
  }

  /**
   * If this timestamp is in the future, records that all stored messages exist by now, so that they
   * age from now on.
   */
  boundFuture(timeMicros: number): void {
    const now = this.clock.nowMicros();
    const millis = this.#deps.clock.monotonicMillis();
    const isRecent = (millis - this.#boundedMillis) * microsPerMilli < maxSkewMicros;
    if (timeMicros > now + maxSkewMicros && !isRecent) {
      this.#boundedMillis = millis;
      this.#shifts.close(this.#deps.store.state.lastSequence + 1, now);
    }
  }

  /** Lets the next checkpoint keep the ages that timestamps in the future do not show. */
  recordAges(): void {
    const { state, index } = this.#deps.store;
    const now = this.clock.nowMicros();
    if (index.times.newestFrom(state.firstSequence) > now + maxSkewMicros) {
      this.#shifts.reached(now);
    }
  }

  /** No message or ID below this sequence is left. */
  forgetBelow(sequence: number): void {
    this.#shifts.removeBelow(sequence);
  }

  /**
   * If the message's timestamp is far ahead, records that it is older than its successors.
   * Otherwise it would begin to age again at each restart. Throws UnreadableError.
   */
  boundBySuccessor(sequence: number, timeMicros: number): void {
    const { store } = this.#deps;
    const { times } = store.index;
    const now = this.clock.nowMicros();
    if (timeMicros <= now + maxAheadMicros) {
      return;
    }
    const view = new MessageView();
    let from = times.firstAfter(sequence);
    for (; from < this.#plausibleBelow; from = times.firstAfter(from)) {
      const isFound = store.describeNext(SubjectFilter.all, from, view);
      if (isFound && view.sequence < this.#plausibleBelow && view.timeMicros <= now) {
        this.#shifts.existedAt(view.sequence, this.agesFrom(view.sequence, view.timeMicros));
        return;
      }
    }
  }

  /** Returns the message's period, with the shift of a probation added to its own. */
  agingPeriodOf(sequence: number): Readonly<ClockPeriod> {
    const period = this.#shifts.periodOf(sequence);
    const probation = this.#probation;
    if (probation === null || sequence >= probation.below) {
      return period;
    }
    return {
      below: Math.min(period.below, probation.below),
      shiftMicros: Math.max(0, period.shiftMicros) + Math.max(0, probation.shiftMicros),
      endMicros: period.endMicros,
    };
  }

  #stepped(nowMicros: number, stepMicros: number): void {
    const { store, lastSequence, onStep } = this.#deps;
    const { lastStampMicros } = this.clock;
    // An idle stream notices a step late, so the time of its last message is the better bound.
    const isLastOwn =
      lastStampMicros === store.state.lastTimeMicros && lastSequence() === store.state.lastSequence;
    const endMicros = isLastOwn ? lastStampMicros : nowMicros - stepMicros;
    const restMicros = this.#shifts.stepped(lastSequence() + 1, endMicros, stepMicros);
    this.steppedMicros += stepMicros;
    if (this.#probation !== null) {
      this.#probation.shiftMicros += restMicros;
    }
    if (stepMicros > maxSkewMicros && store.state.messages > 0) {
      store.saveShifts?.();
    }
    onStep();
  }
}

function durationOf(micros: number): string {
  return goDuration(Math.round(micros / microsPerSecond) * 1e9);
}
