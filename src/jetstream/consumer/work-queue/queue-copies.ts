// Keeps the mirrors and sources of a work queue from draining the jobs of a worker that has left.
// The queue stores the record of such workers even while it has no copy, so that the record
// survives restarts, changes of leader and restores.

import type { Clock } from "../../../ports/clock.ts";
import type { Timers } from "../../../ports/timers.ts";
import type { MessageView } from "../../store/message-view.ts";
import type { StreamAccess } from "../../stream/stream-access.ts";
import type { JobReservations } from "../../stream/stream-listener.ts";
import { feedsCopy, filtersOf } from "../config/consumer-config.ts";
import type { Consumer } from "../consumer.ts";
import { FormerWorkers } from "./former-workers.ts";

export class QueueCopies implements JobReservations {
  readonly #copies: Set<Consumer> = new Set();
  readonly #workers: FormerWorkers;
  readonly #stream: StreamAccess;
  /** Resolves when the latest change of the record is durable. */
  #stored: Promise<void> | null = null;
  #isLoaded = false;
  #isStopped = false;

  constructor(stream: StreamAccess, clock: Clock, timers: Timers) {
    this.#stream = stream;
    this.#workers = new FormerWorkers({ clock, timers, onExpired: () => stream.reconcile(1) });
  }

  get isEmpty(): boolean {
    return this.#workers.isEmpty;
  }

  reserves(job: MessageView): boolean {
    return this.#workers.reserves(job);
  }

  /** Call this when a consumer starts or has another filter. A restart loses a volatile one. */
  onSet(consumer: Consumer, isVolatile: boolean): void {
    this.#load();
    if (consumer.isSourcing) {
      this.#copies.add(consumer);
    } else if (isVolatile && this.#workers.addVolatile(consumer.name, filtersOf(consumer.config))) {
      this.#store();
    }
  }

  onDeleted(consumer: Consumer): void {
    this.#copies.delete(consumer);
  }

  /**
   * Call this before a consumer is deleted or gets another filter. The copies give up the proof
   * that they have a worker's waiting jobs, which therefore stay until the next worker comes.
   * Returns null if there is nothing to wait for.
   */
  onLeaving({ name, config }: Pick<Consumer, "name" | "config">): Promise<unknown> | null {
    if (feedsCopy(config)) {
      return null;
    }
    this.#load();
    if (this.#workers.add(name, filtersOf(config))) {
      this.#store();
    }
    return Promise.all([
      this.#stored,
      ...[...this.#copies].map((copy) => copy.forgetAcknowledged()),
    ]);
  }

  /** A restore or a new leader has the stored record only by the time that a consumer starts. */
  #load(): void {
    if (!this.#isLoaded) {
      this.#isLoaded = true;
      const record = this.#stream.origins?.reservations ?? [];
      this.#workers.load(record);
      if (record.some(([untilMillis]) => untilMillis === 0)) {
        this.#store();
      }
    }
  }

  #store(): void {
    const { origins } = this.#stream;
    const latest = (): FormerWorkers["record"] | null =>
      this.#isStopped ? null : this.#workers.record;
    this.#stored = new Promise((resolve) =>
      origins === undefined ? resolve() : origins.storeReservations(latest, resolve),
    );
  }

  stop(): void {
    this.#isStopped = true;
    this.#workers.stop();
    this.#copies.clear();
  }
}
