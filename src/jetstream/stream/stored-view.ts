// Implements the view of a stream's applied state. An unreplicated stream has no entries in flight,
// so this is its only view.

import { TextBytes } from "../../base/text-bytes.ts";
import { bigNanosPerMicro, microsPerMilli, microsPerSecond } from "../../base/time-units.ts";
import { Timer } from "../../base/timer.ts";
import type { Timers } from "../../ports/timers.ts";
import { hasWildcard } from "../../subjects/subject.ts";
import { timestampIn } from "../store/clock-shifts.ts";
import { messageCost } from "../store/message-cost.ts";
import { throwIfAwaited } from "../store/message-reads.ts";
import type { MessageStore } from "../store/message-store.ts";
import { MessageView } from "../store/message-view.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import type { StreamConfig } from "./config/stream-config.ts";
import type { DuplicateWindow } from "./publish/duplicate-window.ts";
import type { IdHash } from "./publish/id-hash.ts";
import type { RemovedIds } from "./publish/removed-ids.ts";
import type { RecoveredStream } from "./recovery.ts";
import type { MessageAges } from "./removal/message-ages.ts";
import type { StreamDeps } from "./stream-deps.ts";
import type { RetentionView } from "./stream-view.ts";

/** How often a follower that receives no entries drops expired ids. */
const idleSweepMillis = 30_000;

type StoredViewDeps = Pick<StreamDeps, "store" | "config" | "timers">;

export class StoredView implements RetentionView {
  /** Only apply.ts sets this field and the configuration. */
  readonly lastId: TextBytes = new TextBytes();
  #config: StreamConfig;
  readonly bytesInFlight = 0;
  readonly addedBytesInFlight = 0;
  readonly proposedSubjects: Iterable<string> = [];
  #windowMicros = 0;
  readonly duplicates: DuplicateWindow;
  /** Persists the IDs of removed messages. If null, those IDs are lost on restart. */
  readonly gone: RemovedIds | null;
  readonly #store: MessageStore;
  readonly #ages: MessageAges;
  readonly #timers: Timers;
  readonly #message: MessageView = new MessageView();
  readonly #key: TextBytes = new TextBytes();
  readonly #sweep = new Timer();

  constructor(
    { store, config, timers }: StoredViewDeps,
    ages: MessageAges,
    recovered: RecoveredStream,
  ) {
    this.#store = store;
    this.duplicates = recovered.duplicates;
    this.gone = recovered.gone;
    store.onWriting = (): void => this.gone?.writeNow();
    this.lastId.set(recovered.lastId);
    this.#ages = ages;
    this.#timers = timers;
    this.#config = config;
    this.config = config;
  }

  get config(): StreamConfig {
    return this.#config;
  }

  set config(config: StreamConfig) {
    this.#config = config;
    this.#windowMicros = Number(config.duplicateWindowNanos / bigNanosPerMicro);
  }

  get windowMicros(): number {
    return this.#windowMicros;
  }

  get lastSequence(): number {
    return this.#store.state.lastSequence;
  }

  get lastMessageId(): string {
    return this.lastId.text;
  }

  get firstSequence(): number {
    return this.#store.state.firstSequence;
  }

  firstAbove(subject: TextBytes, max: number): number {
    return this.#store.firstAbove(subject, max);
  }

  isPresent(sequence: number): boolean {
    return this.#store.isPresent(sequence);
  }

  get messages(): number {
    return this.#store.state.messages;
  }

  get bytes(): number {
    return this.#store.state.bytes;
  }

  /** Messages that were stored before this time are outside the duplicate window. */
  get #sinceMicros(): number {
    return this.#ages.clock.nowMicros() - this.#windowMicros + 1;
  }

  /** When the leader should drop an ID of this time. The delay lets it drop many at once. */
  dropTimeOf(idMicros: number): number {
    const window = this.#windowMicros;
    return idMicros + window + Math.max(window / 8, Math.min(window, microsPerSecond));
  }

  /** Drops the IDs that are outside the duplicate window now. */
  forgetExpired(): void {
    this.#forget(this.#sinceMicros);
  }

  /**
   * On a follower, drops the IDs that were already outside the duplicate window when the last
   * message was stored.
   */
  forgetFollowed(): void {
    if (this.duplicates.size > 0) {
      const { lastSequence, lastTimeMicros } = this.#store.state;
      const now = this.#ages.clock.nowMicros();
      const stored = Math.min(this.#ages.storedAt(lastSequence, lastTimeMicros), now);
      this.#dropIds(stored - this.#windowMicros + 1);
    }
    this.#sweepLater();
  }

  async close(): Promise<void> {
    this.#sweep.close();
    await this.gone?.close();
  }

  #forget(sinceMicros: number): void {
    this.#dropIds(sinceMicros);
    this.gone?.expired();
    const { size, oldestSequence, oldestMicros } = this.duplicates;
    if (size > 0) {
      this.#ages.boundFuture(this.#ages.storedAt(oldestSequence, oldestMicros));
    }
    this.#ages.forgetBelow(Math.min(this.firstSequence, oldestSequence));
  }

  #dropIds(sinceMicros: number): void {
    const { duplicates } = this;
    for (const period of this.#store.index.shifts.periods) {
      const aging = this.#ages.agingPeriodOf(Math.min(period.below - 1, Number.MAX_SAFE_INTEGER));
      duplicates.forgetBefore(timestampIn(aging, sinceMicros), period.below);
      if (duplicates.oldestSequence < period.below) {
        return;
      }
    }
  }

  #sweepLater(): void {
    if (!this.#sweep.isRunning && this.duplicates.size > 0) {
      this.#sweep.start(this.#timers, idleSweepMillis, this.#sweepIdle.bind(this));
    }
  }

  #sweepIdle(): void {
    // The margin is for a clock that is ahead of the leader's.
    this.#forget(this.#sinceMicros - idleSweepMillis * microsPerMilli);
    this.#sweepLater();
  }

  sequenceOfId(id: IdHash): number {
    const found = this.duplicates.findHashed(id);
    // The clock is only read for a known ID, so new messages do not pay for it.
    const since = found > 0 ? this.#sinceMicros : 0;
    return found > 0 && this.#ages.storedAt(found, this.duplicates.foundMicros) >= since
      ? found
      : 0;
  }

  /**
   * If a later message is lost and awaiting repair, the result is unknown, so this throws
   * UnreadableError.
   */
  lastSequenceOf(subject: string): number {
    const last = this.#lastFoundOf(subject);
    throwIfAwaited(this.#store, last + 1);
    return last;
  }

  #lastFoundOf(subject: string): number {
    if (!hasWildcard(subject)) {
      const { bytes, start, length } = this.#key.set(subject);
      return this.#store.lastAt(bytes, start, length);
    }
    const isFound = this.#store.describePrevious(
      new SubjectFilter([subject]),
      this.lastSequence,
      this.#message,
    );
    return isFound ? this.#message.sequence : 0;
  }

  messagesOf(subject: string): number {
    return this.#store.index.messagesOf(this.#key.set(subject));
  }

  oldestCostOf(subject: string): number {
    const totals = this.#store.subjectTotals(subject);
    const message = this.#message;
    if (totals === null || !this.#store.describe(totals.first, message)) {
      return 0;
    }
    return messageCost(
      this.config.storage,
      message.subjectLength,
      message.headerLength,
      message.bodyLength,
    );
  }
}
