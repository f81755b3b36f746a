// Notices a message that blocks a pull consumer because it is larger than the `max_bytes` of the
// pull requests, and logs a warning about it. One refusal proves nothing: a client that refills its
// buffer asks only for the free part, and asks for more when its messages are processed.

import type { SubjectFilter } from "../../store/subject-filter.ts";
import type { ConsumerCore } from "../consumer-core.ts";
import { OneShotTimer } from "../one-shot-timer.ts";

/** A message counts as blocking when the consumer has made no progress for this long. */
const minBlockedMillis = 5000;
/** A message is no longer reported when no request has been refused for this long. */
const maxQuietMillis = 600_000;
/** The minimum interval between two warnings, unless they are about different messages. */
const warningIntervalMillis = 3_600_000;

export class OversizedWatch {
  readonly #core: ConsumerCore;
  readonly #timer: OneShotTimer;
  #sequence = 0;
  /** The size that counts towards `max_bytes`: subject, reply subject, headers and body. */
  #bytes = 0;
  /** The largest `max_bytes` among the requests. */
  #maxBytes = 0;
  /** The consumer sequence at the first refusal. It changes with any delivery. */
  #deliveredConsumer = 0;
  #filter: SubjectFilter | null = null;
  #firstMillis = 0;
  #lastMillis = 0;
  #warnedSequence = 0;
  #warnedMillis = 0;

  constructor(core: ConsumerCore) {
    this.#core = core;
    this.#timer = new OneShotTimer(core.deps);
  }

  /** A request that had received nothing has ended, because this message did not fit. */
  onRefused(sequence: number, bytes: number, maxBytes: number): void {
    const { ledger, owner, now } = this.#core;
    if (sequence !== this.#sequence || !this.#isWaiting) {
      this.#sequence = sequence;
      this.#deliveredConsumer = ledger.deliveredConsumer;
      this.#filter = owner.filter;
      this.#firstMillis = now;
    }
    this.#bytes = bytes;
    this.#maxBytes = maxBytes;
    this.#lastMillis = now;
    if (!this.#timer.isRunning) {
      this.#timer.after(minBlockedMillis, () => this.#warnIfBlocking());
    }
  }

  /** Describes the message that blocks the consumer. "" if there is none. */
  get problem(): string {
    return this.#isWaiting && this.#core.now >= this.#blocksAt
      ? `cannot deliver sequence ${this.#sequence}, so later messages wait: it has ${this.#bytes} bytes, and the max_bytes of its pull requests is at most ${this.#maxBytes}`
      : "";
  }

  stop(): void {
    this.#timer.stop();
  }

  /** Whether the refused message is still the next one to deliver. */
  get #isWaiting(): boolean {
    const core = this.#core;
    const { ledger, deps, owner } = core;
    return (
      ledger.deliveredConsumer === this.#deliveredConsumer &&
      core.now - this.#lastMillis < maxQuietMillis &&
      deps.stream.store.isPresent(this.#sequence) &&
      (core.isUndelivered(this.#sequence) || ledger.pending.find(this.#sequence) !== -1) &&
      owner.filter === this.#filter
    );
  }

  /** Unacknowledged messages may fill a client's buffer until their ack wait expires. */
  get #blocksAt(): number {
    const { ledger, lastAcknowledged } = this.#core;
    const { pending, redelivery } = ledger;
    const wait = pending.size > redelivery.queued ? redelivery.waitAfter(1) : 0;
    return Math.max(this.#firstMillis, lastAcknowledged) + Math.max(minBlockedMillis, wait);
  }

  #warnIfBlocking(): void {
    const { problem } = this;
    const { now } = this.#core;
    if (problem === "") {
      if (this.#isWaiting) {
        this.#timer.after(minBlockedMillis, () => this.#warnIfBlocking());
      }
    } else if (
      this.#sequence !== this.#warnedSequence ||
      now - this.#warnedMillis >= warningIntervalMillis
    ) {
      this.#warnedSequence = this.#sequence;
      this.#warnedMillis = now;
      this.#core.warn(problem);
    }
  }
}
