// Lists the messages whose own TTL has expired. The store's index does that by their timestamps.
// Once those are known to be wrong, this file scans the messages in steps and keeps a queue of
// corrected deadlines instead.

import { DeadlineQueue } from "../../../base/deadline-queue.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import type { MessageAges } from "./message-ages.ts";

/** The most messages whose deadlines are corrected in one step. */
const maxCorrectedAtOnce = 2000;

export class TtlDeadlines {
  readonly #store: MessageStore;
  readonly #ages: MessageAges;
  /** The deadlines without the clock's steps. Null while the index is right. */
  #corrected: DeadlineQueue | null = null;
  #scannedBelow = 0;

  constructor(store: MessageStore, ages: MessageAges) {
    this.#store = store;
    this.#ages = ages;
  }

  /** True if `update` has more messages to scan. */
  get isBehind(): boolean {
    return this.#corrected !== null && this.#scannedBelow <= this.#store.state.lastSequence;
  }

  /** The earliest deadline, or Infinity if there is none. */
  get nextMicros(): number {
    const next = this.#corrected?.next() ?? this.#store.index.nextExpiryMicros;
    const stepped = this.#corrected === null ? 0 : this.#ages.steppedMicros;
    return next === 0 ? Number.POSITIVE_INFINITY : next + stepped;
  }

  /**
   * Drops some deadlines of removed messages. Until this returns true, `nextMicros` and `update`
   * can take long.
   */
  trim(): boolean {
    return this.#store.index.trimExpiries() && (this.#corrected?.trim() ?? true);
  }

  /** Returns at most `max` sequences, earliest first. They are listed until they are removed. */
  expired(nowMicros: number, max: number): readonly number[] {
    return (
      this.#corrected?.due(nowMicros - this.#ages.steppedMicros, max) ??
      this.#store.index.expired(nowMicros, max)
    );
  }

  reset(): void {
    this.#corrected = null;
    this.#scannedBelow = 0;
  }

  /** Must be called before `expired`. Throws UnreadableError. */
  update(nowMicros: number): void {
    const store = this.#store;
    if (store.index.nextExpiryMicros === 0) {
      this.reset();
    } else if (this.#corrected !== null || this.#ages.isShifted) {
      this.#corrected ??= new DeadlineQueue((sequence) => store.isPresent(sequence));
      this.#scan(this.#corrected, nowMicros);
    }
  }

  #scan(corrected: DeadlineQueue, nowMicros: number): void {
    const [store, ages, view] = [this.#store, this.#ages, new MessageView()];
    for (let left = maxCorrectedAtOnce; left > 0; left--) {
      if (!store.describeNext(SubjectFilter.all, this.#scannedBelow, view)) {
        this.#scannedBelow = store.state.lastSequence + 1;
        return;
      }
      const { sequence, timeMicros, expiresMicros } = view;
      this.#scannedBelow = sequence + 1;
      if (expiresMicros > 0) {
        ages.boundBySuccessor(sequence, timeMicros);
        const from = Math.min(ages.agesFrom(sequence, timeMicros), nowMicros);
        corrected.add(sequence, from + (expiresMicros - timeMicros) - ages.steppedMicros);
        if (corrected.size > store.state.messages) {
          corrected.noteDead();
        }
      }
    }
  }
}
