// Tracks when each schedule of a stream is due (ADR-51) and then publishes a copy of the schedule's message, or of the last
// message on its source subject. The stream is the only persistent record of schedules; this table indexes them by time.

import { readableText } from "../../../base/byte-text.ts";
import { DeadlineQueue } from "../../../base/deadline-queue.ts";
import { bigNanosPerMicro } from "../../../base/time-units.ts";
import { parseGoTime } from "../../../formats/go-time.ts";
import { withHeader, withoutHeaders } from "../../../protocol/headers.ts";
import { RetryTimer } from "../../retry-timer.ts";
import { messageTag } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import { attemptRead } from "../../store/unreadable.ts";
import { MessageDraft } from "../publish/message-draft.ts";
import { NatsHeaders, natsHeader } from "../publish/nats-headers.ts";
import type { StreamCore } from "../stream-core.ts";
import { endsSchedule, isSpec, readSchedule } from "./schedule-rules.ts";
import { firingText, nextFiring, type ScheduleSpec } from "./schedule-spec.ts";

/** The most schedules fired at once, which takes a few milliseconds. The rest follow immediately. */
const fireBatchSize = 100;
/** The most schedules checked in one turn after a purge. */
const seekBatchSize = 1000;
/** The longest timer, because the wall clock may be adjusted in the meantime. */
const maxSleepMillis = 30_000;
/** The delay before retrying a firing that could not be stored. */
const retryMicros = 5_000_000;
/** Headers that belong to the schedule and are not copied to the messages it publishes. */
const ownHeaders = new Set(["Nats-Msg-Id", "Nats-TTL", "Nats-Rollup"]);
const ownHeaderPrefixes = ["Nats-Schedule", "Nats-Expected-"];

interface Waiting {
  readonly subject: string;
  /** The time at which the schedule is due. */
  readonly nanos: bigint;
  /** The time of the next attempt. After a failure it is later than `nanos`. */
  readonly atMicros: number;
}

export class ScheduleTable {
  readonly #core: StreamCore;
  readonly #view: MessageView = new MessageView();
  readonly #headers: NatsHeaders = new NatsHeaders();
  readonly #draft: MessageDraft = new MessageDraft();
  readonly #waiting: Map<number, Waiting> = new Map();
  /** The sequence of the schedule on each subject. */
  readonly #sequences: Map<string, number> = new Map();
  readonly #queue: DeadlineQueue;
  #recovered: number[] = [];
  /** The schedules that remain to be checked after a purge, or null if no check is running. */
  #sought: MapIterator<[string, number]> | null = null;
  /** Retries recovery after a disk read has failed. */
  readonly #retry: RetryTimer;
  #timer: Disposable | null = null;
  #wakesAtMicros = 0;
  #isStarted = false;

  constructor(core: StreamCore) {
    this.#core = core;
    this.#retry = new RetryTimer(core.timers);
    this.#queue = new DeadlineQueue(
      (sequence, deadline) => this.#waiting.get(sequence)?.atMicros === deadline,
    );
  }

  /** The number of pending schedules. */
  get size(): number {
    return this.#waiting.size;
  }

  // --- stream events

  stored(draft: MessageDraft): void {
    const { headers, subject } = draft;
    if ((draft.tags & messageTag.schedule) !== 0) {
      this.#add(draft.sequence, subject, readSchedule(headers), this.#timeOf(draft));
    } else if (!headers.hasValue(natsHeader.scheduler)) {
      // Any other message on the subject replaces the schedule.
      this.#forgetSubject(subject);
    }
    const next = headers.text(natsHeader.scheduleNext);
    if (next === endsSchedule) {
      this.#forgetSubject(draft.purgesSchedule);
    } else if (next !== "") {
      this.#renew(headers.text(natsHeader.scheduler), parseGoTime(next));
    }
    this.#arm();
  }

  /** The message is read in `start`. */
  recovered(sequence: number): void {
    this.#recovered.push(sequence);
  }

  removed(sequence: number, subject: string): void {
    if (this.#sequences.get(subject) === sequence) {
      this.#forgetSubject(subject);
    }
  }

  /** Drops purged schedules, only to bound the size of the table. Any that remain are detected when they become due. */
  purged(): void {
    if (this.#sought === null) {
      this.#sought = this.#sequences.entries();
      this.#findRemoved(this.#sought);
    }
  }

  #findRemoved(sought: MapIterator<[string, number]>): void {
    const { store, timers } = this.#core;
    for (let left = seekBatchSize; this.#waiting.size > store.state.messages; left--) {
      if (left === 0) {
        timers.endOfTurn(() => this.#findRemoved(sought));
        return;
      }
      const next = sought.next();
      if (next.done === true) {
        break;
      }
      const [subject, sequence] = next.value;
      if (attemptRead(() => store.subjectTotals(subject)?.last === sequence) === false) {
        this.#forgetSubject(subject);
      }
    }
    this.#sought = null;
  }

  // --- lifecycle

  start(): void {
    this.#isStarted = true;
    const recovered = this.#recovered;
    this.#recovered = [];
    for (const sequence of recovered) {
      if (attemptRead(() => this.#recover(sequence)) === "unavailable") {
        this.#recovered.push(sequence);
      }
    }
    if (this.#recovered.length > 0) {
      this.#retry.again(() => this.start());
    }
    this.#arm();
  }

  stop(): void {
    this.#isStarted = false;
    this.#retry[Symbol.dispose]();
    this.#sleep();
  }

  #recover(sequence: number): void {
    if (!this.#read(sequence)) {
      return;
    }
    const { subject, timeNanos } = this.#view;
    if (this.#core.store.subjectTotals(subject)?.last !== sequence) {
      return;
    }
    const reading = readSchedule(this.#headers);
    const target = this.#headers.text(natsHeader.scheduleTarget);
    this.#add(sequence, subject, reading, timeNanos);
    if (isSpec(reading) && reading.kind !== "at") {
      // The last message that the schedule published gives its next firing time.
      const last = this.#core.store.subjectTotals(target)?.last ?? 0;
      if (
        last > sequence &&
        this.#read(last) &&
        this.#headers.text(natsHeader.scheduler) === subject
      ) {
        this.#renew(subject, parseGoTime(this.#headers.text(natsHeader.scheduleNext)));
      }
    }
  }

  // --- timers

  #add(
    sequence: number,
    subject: string,
    reading: ReturnType<typeof readSchedule>,
    lastNanos: bigint,
  ): void {
    this.#forgetSubject(subject);
    const nanos = isSpec(reading) ? nextFiring(reading, lastNanos, this.#now()) : null;
    if (nanos !== null) {
      this.#sequences.set(subject, sequence);
      this.#await(sequence, subject, nanos, microsFrom(nanos));
    }
  }

  #renew(subject: string, nanos: bigint | null): void {
    const sequence = this.#sequences.get(subject);
    if (sequence !== undefined && nanos !== null) {
      this.#queue.noteDead();
      this.#await(sequence, subject, nanos, microsFrom(nanos));
    }
  }

  #await(sequence: number, subject: string, nanos: bigint, atMicros: number): void {
    this.#waiting.set(sequence, { subject, nanos, atMicros });
    this.#queue.add(sequence, atMicros);
  }

  #forgetSubject(subject: string): void {
    const sequence = this.#sequences.get(subject);
    if (sequence !== undefined) {
      this.#sequences.delete(subject);
      this.#waiting.delete(sequence);
      this.#queue.noteDead();
    }
  }

  #arm(): void {
    const next = this.#isStarted ? this.#queue.next() : 0;
    if (next === 0 || (this.#timer !== null && this.#wakesAtMicros <= next)) {
      return;
    }
    this.#sleep();
    const wait = Math.ceil((next - microsFrom(this.#now())) / 1000);
    this.#wakesAtMicros = next;
    this.#timer = this.#core.timers.after(Math.min(Math.max(wait, 1), maxSleepMillis), () =>
      this.#wake(),
    );
  }

  #sleep(): void {
    this.#timer?.[Symbol.dispose]();
    this.#timer = null;
  }

  #wake(): void {
    this.#timer = null;
    const now = this.#now();
    if (this.#core.failure === null) {
      const due = [...this.#queue.due(microsFrom(now), fireBatchSize)];
      for (const sequence of due.sort((a, b) => a - b)) {
        this.#fire(sequence, now);
      }
    }
    this.#arm();
  }

  // --- firing

  #fire(sequence: number, now: bigint): void {
    const waiting = this.#waiting.get(sequence);
    if (waiting === undefined) {
      return;
    }
    const draft = attemptRead(() => (this.#read(sequence) ? this.#drafted(waiting, now) : null));
    if (draft === "unavailable") {
      this.#await(sequence, waiting.subject, waiting.nanos, microsFrom(now) + retryMicros);
      return;
    }
    if (draft === null) {
      this.#forgetSubject(waiting.subject);
      return;
    }
    const refusal = this.#core.publishing.storeFromOrigin(draft);
    if (refusal !== null) {
      this.#core.log.warn(
        `JetStream: the schedule on ${waiting.subject} of stream ${this.#core.name} could not publish: ${refusal.description}`,
      );
    }
    if (this.#waiting.get(sequence) === waiting) {
      // Storing did not advance the schedule, so delay the next attempt to keep it from firing in a tight loop.
      this.#await(sequence, waiting.subject, waiting.nanos, microsFrom(now) + retryMicros);
    }
  }

  /** Builds the message to publish for the schedule that was just read. Returns null if the schedule is no longer valid. */
  #drafted(waiting: Waiting, now: bigint): MessageDraft | null {
    const headers = this.#headers;
    const spec = readSchedule(headers);
    const target = headers.text(natsHeader.scheduleTarget);
    const source = headers.text(natsHeader.scheduleSource);
    const ttl = headers.text(natsHeader.scheduleTtl);
    const rollup = headers.text(natsHeader.scheduleRollup);
    if (!isSpec(spec) || target === "") {
      return null;
    }
    const next = nextText(spec, waiting.nanos, now);
    if (next === null) {
      return null;
    }
    const sourced = source === "" ? 0 : (this.#core.store.subjectTotals(source)?.last ?? 0);
    if (sourced > 0 && !this.#read(sourced)) {
      return null;
    }
    let block = withoutHeaders(this.#view.headers, isOwnHeader);
    block = withHeader(block, "Nats-Scheduler", readableText(waiting.subject));
    block = withHeader(block, "Nats-Schedule-Next", next);
    block = ttl === "" ? block : withHeader(block, "Nats-TTL", ttl);
    block = rollup === "" ? block : withHeader(block, "Nats-Rollup", rollup);
    const draft = this.#draft;
    draft.clear();
    draft.subject = target;
    draft.setHeaders(block);
    draft.setBody(this.#view.body.slice());
    return draft;
  }

  /** Reads a message into #view and #headers. Throws UnreadableError. */
  #read(sequence: number): boolean {
    const view = this.#view;
    if (!this.#core.store.read(sequence, view)) {
      return false;
    }
    this.#headers.read(view.bytes, view.headerStart, view.headerLength);
    return true;
  }

  #timeOf(draft: MessageDraft): bigint {
    return BigInt(draft.timeMicros) * bigNanosPerMicro + BigInt(draft.restNanos);
  }

  #now(): bigint {
    return this.#core.clock.wallNanos();
  }
}

/** Returns the value of Nats-Schedule-Next, or null if a repeating schedule has no further firing. */
function nextText(spec: ScheduleSpec, lastNanos: bigint, now: bigint): string | null {
  if (spec.kind === "at") {
    return endsSchedule;
  }
  const next = nextFiring(spec, lastNanos, now);
  return next === null ? null : firingText(spec, next);
}

function isOwnHeader(key: string): boolean {
  return ownHeaders.has(key) || ownHeaderPrefixes.some((prefix) => key.startsWith(prefix));
}

/** Rounds up, so that a schedule never fires early. */
function microsFrom(nanos: bigint): number {
  return Number((nanos + bigNanosPerMicro - 1n) / bigNanosPerMicro);
}
