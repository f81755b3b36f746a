// Tracks when each schedule of a stream is due (ADR-51) and then publishes a copy of the schedule's
// message, or of the last message on its source subject. The stream is the only persistent record
// of schedules; this table indexes them by time. It follows the applied entries, but a firing is
// judged by the entries in flight too.

import { TextBytes } from "../../../base/text-bytes.ts";
import { bigNanosPerMicro } from "../../../base/time-units.ts";
import { Timer } from "../../../base/timer.ts";
import { parseGoTime } from "../../../formats/go-time.ts";
import { withHeaders } from "../../../protocol/headers.ts";
import { deadlineNowNanos } from "../../deadline-time.ts";
import { messageTag } from "../../store/message-store.ts";
import { attemptRead } from "../../store/unreadable.ts";
import { MessageDraft } from "../publish/message-draft.ts";
import { natsHeader } from "../publish/nats-headers.ts";
import { maxSkewMicros } from "../removal/message-ages.ts";
import type { StreamCore } from "../stream-core.ts";
import { ScheduleReader, type StoredSchedule } from "./schedule-reader.ts";
import { endsSchedule, isSpec, readSchedule } from "./schedule-rules.ts";
import { firingText, nextFiring, plausibleFiring, type ScheduleSpec } from "./schedule-spec.ts";
import type { ScheduleTimes } from "./schedule-times.ts";

/**
 * The most schedules fired at once, which takes a few milliseconds. The rest follow immediately,
 * but each batch costs a sync.
 */
const fireBatchSize = 250;
/** A firing counts once more for each such amount of bytes in its body. */
const bytesPerFiring = 4096;
/** Verifying a recovered schedule counts as this fraction of a firing. */
const verifyShare = 1 / 8;
/** The most schedules checked in one turn after a purge. */
const seekBatchSize = 1000;
/** The longest timer, because the wall clock may be adjusted in the meantime. */
const maxSleepMillis = 30_000;
/** The longest timer while the cluster has not confirmed the clock. */
const unconfirmedSleepMillis = 250;
/** The delay before retrying a firing that could not be stored. */
const retryMicros = 5_000_000;

export class ScheduleTable {
  readonly times: ScheduleTimes;
  readonly #core: StreamCore;
  readonly #reader: ScheduleReader;
  readonly #draft: MessageDraft = new MessageDraft();
  readonly #key: TextBytes = new TextBytes();
  /**
   * The sequence from which schedules remain to be checked after a purge, or 0 if no check is
   * running.
   */
  #sought = 0;
  readonly #timer = new Timer();
  #wakesAtMicros = Number.POSITIVE_INFINITY;
  #isStarted = false;
  /** The latest time from which a due time may have been computed, by any server's clock. */
  #latestMicros = 0;
  /** The sequence from which due times remain to be reviewed after the clock went back, or 0. */
  #reviewFrom = 0;

  constructor(core: StreamCore, times: ScheduleTimes) {
    this.#core = core;
    this.#reader = new ScheduleReader(core.store);
    this.times = times;
    // Recovery has planned its attempts by this time.
    this.#latestMicros = microsFrom(core.clock.wallNanos());
  }

  // --- stream events

  stored(draft: MessageDraft): void {
    const { headers } = draft;
    if ((draft.tags & messageTag.schedule) !== 0) {
      // Its rollup has removed any earlier schedule on the subject.
      const now = this.#now();
      this.#add(draft, now);
      this.#noteTime(draft, now);
    } else if (this.times.size > 0) {
      // Any other message on the subject replaces the schedule, even one that a schedule published.
      this.times.remove(this.#scheduleOn(draft.subjectBytes));
    }
    const next = headers.text(natsHeader.scheduleNext);
    if (next === endsSchedule) {
      this.times.remove(this.#scheduleOn(this.#key.set(draft.purgesSchedule)));
    } else if (next !== "") {
      const nanos = parseGoTime(next);
      if (nanos !== null) {
        this.#noteTime(draft, this.#now());
        const scheduler = this.#key.set(headers.text(natsHeader.scheduler));
        this.#await(this.#scheduleOn(scheduler), microsFrom(nanos));
      }
    }
  }

  #noteTime({ timeMicros }: MessageDraft, now: bigint): void {
    const micros = this.#isStarted ? microsFrom(now) : timeMicros;
    this.#latestMicros = Math.max(this.#latestMicros, micros);
  }

  removed(sequence: number): void {
    this.times.remove(sequence);
  }

  /**
   * Drops purged schedules, only to bound the size of the table. Any that remain are detected when
   * they become due.
   */
  purged(): void {
    if (this.#sought === 0) {
      this.#sought = 1;
      this.#findRemoved();
    }
  }

  #findRemoved(): void {
    const { store, timers } = this.#core;
    for (let left = seekBatchSize; this.times.size > store.state.messages; left--) {
      if (left === 0) {
        timers.scheduler.background.add(
          "removal",
          this.#core.guarded(() => this.#findRemoved()),
        );
        return;
      }
      const sequence = this.times.firstFrom(this.#sought);
      if (sequence === 0) {
        break;
      }
      this.#sought = sequence + 1;
      if (!store.isPresent(sequence)) {
        this.times.remove(sequence);
      }
    }
    this.#sought = 0;
  }

  /**
   * A schedule rolls up its subject, so it is the subject's first message. Returns 0 if there is
   * none or the disk fails.
   */
  #scheduleOn(subject: TextBytes): number {
    const first = attemptRead(() => this.#core.store.firstAbove(subject, 0));
    return first === "unavailable" ? 0 : first;
  }

  // --- lifecycle

  start(): void {
    if (!this.#isStarted) {
      const { state, index } = this.#core.store;
      const newest = Math.max(state.lastTimeMicros, index.times.newestFrom(state.firstSequence));
      this.#latestMicros = Math.max(this.#latestMicros, newest);
    }
    this.#isStarted = true;
    this.#wakeAt(this.times.size > 0 ? 0 : Number.POSITIVE_INFINITY);
  }

  stop(): void {
    this.#isStarted = false;
    this.#sleep();
  }

  /**
   * Returns the due time of a recovered schedule, or null if it has ended. Throws UnreadableError.
   */
  #verified(sequence: number, savedMicros: number | null, now: bigint): number | null {
    const schedule = this.#reader.schedule(sequence);
    if (schedule === null || this.#reader.isReplaced(schedule)) {
      return null;
    }
    const { spec, timeNanos } = schedule;
    if (spec.kind === "at") {
      return microsFrom(spec.nanos);
    }
    const published = this.#reader.publishedNext(schedule);
    if (savedMicros !== null) {
      const saved = plausibleFiring(spec, BigInt(savedMicros) * bigNanosPerMicro, now);
      const isLater =
        published !== null &&
        published > saved &&
        plausibleFiring(spec, published, now) === published;
      return microsFrom(isLater ? published : saved);
    }
    const nanos = published ?? nextFiring(spec, timeNanos, now);
    return nanos === null ? null : microsFrom(plausibleFiring(spec, nanos, now));
  }

  /** If the clock has gone back, marks the future due times as unverified, one batch per call. */
  #reviewDueTimes(nowMicros: number): void {
    if (nowMicros < this.#latestMicros - maxSkewMicros) {
      this.#reviewFrom = 1;
      this.#latestMicros = 0;
    }
    this.#latestMicros = Math.max(this.#latestMicros, nowMicros);
    for (let left = seekBatchSize; left > 0 && this.#reviewFrom > 0; left--) {
      const sequence = this.times.firstFrom(this.#reviewFrom);
      const due = this.times.dueOf(sequence);
      if (due?.kind === "unverified") {
        this.times.update(sequence, nowMicros, due);
      } else if (due !== null && due.micros > nowMicros) {
        this.times.update(sequence, nowMicros, { kind: "unverified", savedMicros: due.micros });
      }
      this.#reviewFrom = sequence === 0 ? 0 : sequence + 1;
    }
  }

  // --- timers

  #add(draft: MessageDraft, now: bigint): void {
    const spec = readSchedule(draft.headers);
    const stored = this.#timeOf(draft);
    const nanos = isSpec(spec) ? nextFiring(spec, stored, now) : null;
    if (isSpec(spec) && nanos !== null) {
      const isAhead = this.#isStarted && stored > now;
      const due = microsFrom(isAhead ? plausibleFiring(spec, nanos, now) : nanos);
      this.times.add(draft.sequence, due, { kind: "verified", micros: due });
      this.#wakeAt(due);
    }
  }

  #await(sequence: number, micros: number): void {
    this.times.update(sequence, micros, { kind: "verified", micros });
    this.#wakeAt(micros);
  }

  #wakeAt(micros: number): void {
    if (!this.#isStarted || micros >= this.#wakesAtMicros) {
      return;
    }
    const wait = Math.ceil((micros - microsFrom(this.#now())) / 1000);
    this.#wakesAtMicros = micros;
    const { agreement = "majority" } = this.#core.clock;
    const maxMillis = agreement === "majority" ? maxSleepMillis : unconfirmedSleepMillis;
    const sleepMillis = this.#awaitsClock ? maxMillis : Math.min(Math.max(wait, 1), maxMillis);
    this.#timer.start(this.#core.timers, sleepMillis, () => this.#wake());
  }

  #sleep(): void {
    this.#timer.stop();
    this.#wakesAtMicros = Number.POSITIVE_INFINITY;
  }

  #wake(): void {
    if (this.#awaitsClock) {
      this.#sleep();
      this.#wakeAt(0);
      return;
    }
    const now = this.#now();
    const nowMicros = microsFrom(now);
    // No timer is set until the batch is done.
    this.#wakesAtMicros = 0;
    this.#reviewDueTimes(nowMicros);
    const attempted: number[] = [];
    for (let left = fireBatchSize; left > 0 && this.#isStarted && this.#core.failure === null;) {
      const sequence = this.times.firstAttempt(nowMicros);
      const due = this.times.dueOf(sequence);
      if (due === null) {
        break;
      }
      if (due.kind === "verified") {
        // The schedule has no further attempt until the entries in flight are applied or abandoned.
        this.times.update(sequence, Number.POSITIVE_INFINITY, due);
        attempted.push(sequence);
        const bytes = attemptRead(() => this.#fire(sequence, due.micros, now));
        left -= 1 + (bytes === "unavailable" ? 0 : Math.floor(bytes / bytesPerFiring));
      } else {
        this.times.update(sequence, nowMicros + retryMicros, due);
        attemptRead(() => this.#verify(sequence, due.savedMicros, now));
        left -= verifyShare;
      }
    }
    if (attempted.length > 0) {
      this.#retryUnchanged(attempted, nowMicros + retryMicros);
    }
    this.#sleep();
    if (this.#core.failure === null) {
      this.#wakeAt(this.#reviewFrom > 0 ? 0 : this.times.earliestMicros);
    }
  }

  /**
   * Applying a firing advances or removes its schedule. Any other attempt has failed, and is
   * repeated after a delay. If the entries are abandoned, the schedule is due again at once.
   */
  #retryUnchanged(attempted: readonly number[], retryAtMicros: number): void {
    const { committer } = this.#core;
    const ticket = committer.proposed;
    committer.whenApplied(() => {
      const isAbandoned = committer.proposed < ticket;
      const micros = isAbandoned ? 0 : retryAtMicros;
      for (const sequence of attempted) {
        if (this.times.resume(sequence, micros)) {
          this.#wakeAt(micros);
        }
      }
    });
  }

  // --- firing

  #verify(sequence: number, savedMicros: number | null, now: bigint): void {
    const verified = this.#verified(sequence, savedMicros, now);
    if (verified === null) {
      this.times.remove(sequence);
    } else {
      this.#await(sequence, verified);
    }
  }

  /** Returns the size of the body that it has copied. */
  #fire(sequence: number, dueMicros: number, now: bigint): number {
    const schedule = this.#reader.schedule(sequence);
    const { inFlight } = this.#core.committer;
    if (
      schedule !== null &&
      inFlight !== null &&
      inFlight.lastSequenceOf(schedule.subject) !== sequence
    ) {
      // An entry in flight removes or replaces the schedule. The table keeps it, because that entry
      // may not be committed.
      return 0;
    }
    const draft = schedule && this.#drafted(schedule, dueMicros, now);
    if (schedule === null || draft === null) {
      this.times.remove(sequence);
      return 0;
    }
    const refusal = this.#core.publishing.storeFromOrigin(draft);
    if (refusal !== null) {
      this.#core.log.warn(
        `JetStream: the schedule on ${schedule.subject} of stream ${this.#core.name} could not publish: ${refusal.description}`,
      );
    }
    return draft.bodyLength;
  }

  /** Builds the message to publish. Returns null if the schedule is no longer valid. */
  #drafted(schedule: StoredSchedule, dueMicros: number, now: bigint): MessageDraft | null {
    const { subject, spec, target, ttl, rollup } = schedule;
    const next = nextText(spec, dueMicros, now);
    if (next === null || target === "") {
      return null;
    }
    const content = this.#reader.content(schedule, this.#core.view);
    if (content === null) {
      return null;
    }
    const added: [string, string][] = [
      ["Nats-Scheduler", subject],
      ["Nats-Schedule-Next", next],
    ];
    if (ttl !== "") {
      added.push(["Nats-TTL", ttl]);
    }
    if (rollup !== "") {
      added.push(["Nats-Rollup", rollup]);
    }
    const block = withHeaders(content.headers, added);
    const draft = this.#draft;
    draft.clear();
    draft.subject = target;
    draft.setHeaders(block);
    draft.setBody(content.body);
    return draft;
  }

  #timeOf(draft: MessageDraft): bigint {
    return BigInt(draft.timeMicros) * bigNanosPerMicro + BigInt(draft.restNanos);
  }

  /** No schedule fires before the clock has been compared with those of the other servers. */
  get #awaitsClock(): boolean {
    return this.#core.clock.agreement === "pending";
  }

  #now(): bigint {
    return deadlineNowNanos(this.#core.clock);
  }
}

/**
 * Returns the value of Nats-Schedule-Next, or null if a repeating schedule has no further firing.
 */
function nextText(spec: ScheduleSpec, lastMicros: number, now: bigint): string | null {
  if (spec.kind === "at") {
    return endsSchedule;
  }
  const next = nextFiring(spec, BigInt(lastMicros) * bigNanosPerMicro, now);
  return next === null ? null : firingText(spec, next);
}

/** Rounds up, so that a schedule never fires early. The result is positive. */
function microsFrom(nanos: bigint): number {
  return Math.max(1, Number((nanos + bigNanosPerMicro - 1n) / bigNanosPerMicro));
}
