// Keeps the mirrors and sources of a work queue from draining the jobs of a worker that has left.
// The consumers of those copies store the record of such workers in their state, so it survives
// restarts and changes of leader.

import type { Clock } from "../../ports/clock.ts";
import type { Timers } from "../../ports/timers.ts";
import type { ApiConsumer } from "../api/api-context.ts";
import { feedsCopy, filtersOf } from "../consumer/config/consumer-config.ts";
import type { Consumer } from "../consumer/consumer.ts";
import type { MessageView } from "../store/message-view.ts";
import type { StreamAccess } from "../stream/stream-access.ts";
import type { JobReservations } from "../stream/stream-listener.ts";
import { FormerWorkers } from "./former-workers.ts";

export class QueueCopies implements JobReservations {
  readonly #copies: Set<Consumer> = new Set();
  readonly #workers: FormerWorkers;

  constructor(stream: StreamAccess, clock: Clock, timers: Timers) {
    this.#workers = new FormerWorkers({ clock, timers, onExpired: () => stream.reconcile(1) });
  }

  get isEmpty(): boolean {
    return this.#workers.isEmpty;
  }

  reserves(job: MessageView): boolean {
    return this.#workers.reserves(job);
  }

  merge(record: string): string {
    this.#workers.load(record);
    return this.#workers.record;
  }

  /** Call this when a consumer starts or has another filter. A restart loses a volatile one. */
  onSet(consumer: Consumer, isVolatile: boolean): void {
    if (consumer.isSourcing) {
      this.#copies.add(consumer);
    } else if (isVolatile) {
      this.#workers.addVolatile(consumer.name, filtersOf(consumer.config));
      void this.#store(false);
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
  onLeaving({ name, config }: ApiConsumer): Promise<unknown> | null {
    if (feedsCopy(config)) {
      return null;
    }
    this.#workers.add(name, filtersOf(config));
    return this.#store(true);
  }

  #store(forgetsAcknowledged: boolean): Promise<unknown> | null {
    if (this.#copies.size === 0) {
      return null;
    }
    const { record } = this.#workers;
    return Promise.all(
      [...this.#copies].map((copy) => copy.storeFormerWorkers(record, forgetsAcknowledged)),
    );
  }

  stop(): void {
    this.#workers.stop();
    this.#copies.clear();
  }
}
