// Tracks what a stream must contain and what it owes each consumer, from the requests and replies
// alone. It reports a message that vanishes or returns without a reason, and a delivery that skips
// a message or follows its acknowledgement. Where the manual allows a choice, nothing is owed.

import { isSubset } from "../../../src/subjects/overlap.ts";
import type { Json } from "../nats-stores/api-session.ts";
import { allSubjects, type ConsumerSettings } from "./script.ts";

export type Report = (kind: string, detail: string) => void;

export type Allowance = "changed filter" | "last_per_subject" | "order of redeliveries";

export interface StoredMessage {
  readonly subject: string;
  /** Null if the server computes it. */
  readonly body: string | null;
  readonly neverExpires?: boolean;
}

export function matches(filters: readonly string[] | undefined, subject: string): boolean {
  return !filters?.length || filters.some((filter) => isSubset(subject, filter));
}

export function ascending(sequences: Iterable<number>): number[] {
  return [...sequences].sort((one, other) => one - other);
}

/** Returns 0 if there are no sequences. */
export function nthOf(sequences: Iterable<number>, nth: number): number {
  const sorted = ascending(sequences);
  return sorted[nth % sorted.length] ?? 0;
}

export class ConsumerModel {
  readonly name: string;
  settings: ConsumerSettings;
  isPaused = false;
  /** The consumer has not looked beyond this sequence. */
  passed: number;
  /** For each matching subject, the first sequence that is owed. */
  starts: Map<string, number> = new Map();
  /** The initial messages of a `last_per_subject` consumer. */
  initial: Set<number> = new Set();
  /** The reply subjects of the unacknowledged messages that the client has. */
  readonly held: Map<number, string> = new Map();
  readonly deliveries: Map<number, number> = new Map();
  acknowledged: Set<number> = new Set();
  /** The messages that have reached `max_deliver`. */
  exhausted: Set<number> = new Set();
  /** The messages that wait for redelivery, in the order of their `-NAK`. */
  readonly queued: Set<number> = new Set();
  /** The messages that have ever had a `-NAK` without a delay. */
  readonly rejected: Set<number> = new Set();
  /** The messages that had a `-NAK` with a delay. */
  readonly postponed: Set<number> = new Set();
  /** The documented reasons why a restart may change what this consumer delivers. */
  readonly allowances: Set<Allowance> = new Set();

  constructor(name: string, settings: ConsumerSettings, start: number, passed: number) {
    this.name = name;
    this.settings = settings;
    this.passed = passed;
    this.#select(start);
  }

  #select(start: number): void {
    const subjects = allSubjects.filter((subject) => matches(this.settings.filters, subject));
    this.starts = new Map(subjects.map((subject) => [subject, this.starts.get(subject) ?? start]));
  }

  wants(sequence: number, subject: string): boolean {
    const start = this.starts.get(subject);
    const isSelected = start !== undefined && (sequence >= start || this.initial.has(sequence));
    return isSelected && !this.acknowledged.has(sequence);
  }

  edited(changes: ConsumerSettings): void {
    this.settings = { ...this.settings, ...changes };
    this.#select(this.passed + 1);
    if (changes.filters !== undefined) {
      this.allowances.add("changed filter");
      this.initial.clear();
    }
    this.noteExhausted();
  }

  noteExhausted(): void {
    const limit = this.settings["max_deliver"] ?? -1;
    for (const [sequence, count] of this.deliveries) {
      if (limit > 0 && count >= limit) {
        this.exhausted.add(sequence);
      }
    }
  }

  /** `requested` is 0 for a reset to the ack floor. Delivery continues at `start`. */
  reset(requested: number, start: number, last: number): void {
    const isLastPerSubject = this.settings["deliver_policy"] === "last_per_subject";
    for (const [subject, former] of this.starts) {
      this.starts.set(subject, isLastPerSubject ? last + 1 : requested || former);
    }
    const before = (all: Set<number>): Set<number> =>
      new Set([...all].filter((one) => one < start));
    this.acknowledged = before(this.acknowledged);
    this.exhausted = before(this.exhausted);
    for (const collection of [this.held, this.deliveries, this.queued]) {
      collection.clear();
    }
    this.passed = this.settings.order ? last : Math.max(this.passed, start - 1);
  }

  noteBreak(): void {
    if (`${[...this.queued]}` !== `${ascending(this.queued)}`) {
      this.allowances.add("order of redeliveries");
    }
  }
}

export class StreamModel {
  config: Json = {};
  last = 0;
  /** In the order of their sequences. */
  readonly stored: Map<number, StoredMessage> = new Map();
  readonly consumers: Map<string, ConsumerModel> = new Map();
  /** The messages that may be removed even if they are owed to a consumer. */
  readonly #excused: Set<number> = new Set();
  /** The messages that a consumer has acknowledged, or a copy while no consumer matched them. */
  readonly #finished: Set<number> = new Set();
  /** The copied jobs that no worker's filter matched when their copy was restored. */
  readonly drainedAgain: Set<number> = new Set();
  /** The messages that were stored when a consumer was reset or got another filter. */
  unproven: ReadonlySet<number> = new Set();
  /** The filters of the consumers that were deleted or changed. No copy drains their jobs. */
  readonly #formerFilters: (readonly string[] | undefined)[] = [];
  /** The jobs that a copy still needed when it was deleted. */
  readonly released: Set<number> = new Set();
  /** The messages that one consumer has acknowledged while another still wanted them. */
  readonly contested: Set<number> = new Set();
  /** The stream's mirror or source, and the sequences that it has copied. */
  copy: { readonly filters: readonly string[]; readonly copied: readonly number[] } | null = null;
  /** The messages that had reached `max_deliver` when the ack policy `all` acknowledged them. */
  readonly lingering: Set<number> = new Set();
  /** The messages that a consumer's deliver policy may skip. */
  readonly skipped: Set<number> = new Set();
  readonly report: Report;

  constructor(report: Report) {
    this.report = report;
  }

  sequencesOf(filters: readonly string[] | undefined): number[] {
    const matching = [...this.stored].filter(([, { subject }]) => matches(filters, subject));
    return matching.map(([sequence]) => sequence);
  }

  excuse(sequences: Iterable<number>): void {
    for (const sequence of sequences) {
      this.#excused.add(sequence);
    }
  }

  isExcused(sequence: number): boolean {
    return this.#excused.has(sequence);
  }

  configured(config: Json): void {
    this.config = config;
    if (config.max_msgs > 0) {
      // An update applies this limit before the limit per subject.
      this.excuse(this.sequencesOf([]).slice(0, -config.max_msgs));
    }
    this.#excuseEvictions();
  }

  #excuseEvictions(): void {
    const { max_msgs: total, max_msgs_per_subject: perSubject, max_bytes: bytes } = this.config;
    const live = (filters: readonly string[]): number[] =>
      this.sequencesOf(filters).filter((sequence) => !this.#excused.has(sequence));
    for (const subject of perSubject > 0 ? allSubjects : []) {
      this.excuse(live([subject]).slice(0, -perSubject));
    }
    this.excuse(total > 0 ? live([]).slice(0, -total) : []);
    this.excuse(bytes > 0 ? live([]) : []);
  }

  /** `rollup` is the value of the header `Nats-Rollup`, or "". */
  noteStored(sequence: number, message: StoredMessage, rollup: string): void {
    if (sequence <= this.last) {
      this.report("reused", `sequence ${sequence}`);
    }
    const earlier = this.sequencesOf([message.subject]);
    if (rollup !== "") {
      this.excuse(rollup === "all" ? this.stored.keys() : earlier);
    }
    for (const consumer of this.consumers.values()) {
      consumer.initial = consumer.initial.difference(new Set(earlier));
      const { filters, opt_start_seq: start } = consumer.settings;
      if (sequence < start && matches(filters, message.subject)) {
        this.skipped.add(sequence);
      }
    }
    this.stored.set(sequence, message);
    this.last = sequence;
    this.#excuseEvictions();
  }

  /** Takes the sequences that the server reports. */
  check(present: readonly number[], last: number): void {
    const { retention } = this.config;
    for (const [sequence, { subject }] of this.stored) {
      if (present.includes(sequence)) {
        continue;
      }
      this.stored.delete(sequence);
      const owed = [...this.consumers.values()].filter((one) => one.wants(sequence, subject));
      const isUnneeded =
        retention === "workqueue"
          ? this.#finished.has(sequence) && !this.#awaitsCopy(sequence, subject)
          : retention === "interest" && owed.length === 0;
      if (!(isUnneeded || this.#excused.has(sequence))) {
        const names = owed.map(({ name }) => name);
        names.push(...(this.#awaitsCopy(sequence, subject) ? ["the copy"] : []));
        this.report("vanished", `message ${sequence} on ${subject}, owed to [${names}]`);
      }
    }
    for (const sequence of present.filter((one) => !this.stored.has(one))) {
      this.report(sequence > this.last ? "appeared" : "returned", `message ${sequence}`);
    }
    if (last !== this.last) {
      this.report("last sequence", `${last} instead of ${this.last}`);
      this.last = last;
    }
  }

  addConsumer(name: string, settings: ConsumerSettings): void {
    const { deliver_policy: policy = "all", opt_start_seq: configured } = settings;
    const matching = this.sequencesOf(settings.filters);
    const starts: Json = { all: 1, by_start_sequence: configured, last: matching.at(-1) };
    const start = starts[policy] ?? this.last + 1;
    const passed = Math.max(start - 1, policy === "all" ? 0 : this.last);
    const consumer = new ConsumerModel(name, settings, start, passed);
    if (policy === "last_per_subject") {
      const lasts = new Map(matching.map((one) => [this.stored.get(one)?.subject, one]));
      consumer.initial = new Set(lasts.values());
      consumer.allowances.add("last_per_subject");
    }
    this.consumers.set(name, consumer);
    this.noteStart(consumer);
  }

  /** A `last_per_subject` consumer selects its initial messages at its creation and each reset. */
  noteStart({ settings }: ConsumerModel): void {
    if (settings["deliver_policy"] === "last_per_subject") {
      for (const sequence of this.stored.keys()) {
        this.skipped.add(sequence);
      }
    }
  }

  noteMoved(): void {
    this.unproven = this.unproven.union(this.stored);
  }

  /** The stored messages that the consumer must still deliver, or see acknowledged. */
  owedTo(consumer: ConsumerModel): number[] {
    return [...this.stored]
      .filter(([sequence, { subject }]) => consumer.wants(sequence, subject))
      .map(([sequence]) => sequence)
      .filter((sequence) => !consumer.exhausted.has(sequence));
  }

  noteDelivered(consumer: ConsumerModel, sequence: number, count: number, body: string): void {
    const message = this.stored.get(sequence);
    const description = `message ${sequence} to ${consumer.name}`;
    if (consumer.acknowledged.has(sequence)) {
      this.report("redelivered", `${description} after its acknowledgement`);
    }
    if (message === undefined || (message.body ?? body) !== body) {
      this.report("phantom", description);
    }
    // First deliveries are in sequence. With order per key, the key's earlier ones are finished.
    const mustPrecede = (earlier: number): boolean =>
      consumer.settings.order
        ? this.stored.get(earlier)?.subject === message?.subject
        : !consumer.deliveries.has(earlier);
    const skipped = this.owedTo(consumer).filter(
      (earlier) => earlier < sequence && !this.#excused.has(earlier) && mustPrecede(earlier),
    );
    if (count === 1 && skipped.length > 0) {
      this.report("overtaken", `${description} before ${skipped}`);
    }
    consumer.deliveries.set(sequence, count);
    consumer.queued.delete(sequence);
  }

  noteAcknowledged(consumer: ConsumerModel, sequence: number): void {
    consumer.held.delete(sequence);
    const subject = this.stored.get(sequence)?.subject ?? "";
    if (this.consumers.values().some((one) => one !== consumer && one.wants(sequence, subject))) {
      this.contested.add(sequence);
    }
    // After changes of filters, two consumers of a work queue can have the same job.
    const isShared = this.config.retention === "workqueue" && !this.#awaitsCopy(sequence, subject);
    for (const one of isShared ? this.consumers.values() : [consumer]) {
      one.acknowledged.add(sequence);
    }
    this.#finished.add(sequence);
  }

  noteCopied(sequence: number, subject: string, isAgain = false): void {
    if (!this.consumers.values().some(({ settings }) => matches(settings.filters, subject))) {
      this.#finished.add(sequence);
      if (isAgain) {
        this.drainedAgain.add(sequence);
      }
    }
  }

  /** Call this before a consumer is deleted, or gets the filters `next`. */
  noteLeaving(consumer: ConsumerModel, next?: readonly string[]): void {
    const { filters } = consumer.settings;
    this.#formerFilters.push(filters);
    // A worker goes back for the jobs of added subjects, even for those that only await a copy.
    for (const sequence of next && this.config.retention === "workqueue"
      ? this.sequencesOf(next)
      : []) {
      if (!matches(filters, this.stored.get(sequence)?.subject ?? "")) {
        consumer.acknowledged.delete(sequence);
      }
    }
  }

  get reserved(): ReadonlySet<number> {
    return new Set(this.#formerFilters.flatMap((filters) => this.sequencesOf(filters)));
  }

  noteCopyDeleted(): void {
    for (const [sequence, { subject }] of this.stored) {
      if (this.#awaitsCopy(sequence, subject)) {
        this.released.add(sequence);
      }
    }
  }

  #awaitsCopy(sequence: number, subject: string): boolean {
    const { copy } = this;
    return copy !== null && matches(copy.filters, subject) && !copy.copied.includes(sequence);
  }
}
