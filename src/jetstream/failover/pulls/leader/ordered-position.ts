// Lets an ordered pull consumer continue its sequences after a failure of its leader. The log has
// its position only with a delay, but the entry server or the followers know the last delivery.

import { bigNanosPerMilli } from "../../../../base/time-units.ts";
import type { ConsumerCore } from "../../../consumer/consumer-core.ts";
import type { LastDelivery, Reportable } from "../../../stream/receiver-state.ts";

export class OrderedPosition implements Reportable {
  reportId = 0;
  /**
   * When the consumer was last created or reset. Earlier deliveries say nothing about its position.
   */
  resetAt: number = Number.NEGATIVE_INFINITY;
  readonly #core: ConsumerCore;

  constructor(core: ConsumerCore) {
    this.#core = core;
  }

  get hasState(): boolean {
    return !this.#core.hasEnded && this.#core.ledger.deliveredConsumer > 0;
  }

  get state(): LastDelivery {
    const { ledger, deps, lastDelivered } = this.#core;
    return {
      kind: "delivery",
      consumer: deps.name,
      streamSequence: ledger.deliveredStream,
      consumerSequence: ledger.deliveredConsumer,
      deliveredAt: lastDelivered,
    };
  }

  advanceTo({ streamSequence, consumerSequence, deliveredAt }: LastDelivery): void {
    const { ledger, cursor, deps, owner, now, wallMillis, keepsUntilAcknowledged } = this.#core;
    const createdAt = now - (wallMillis - Number(deps.createdNanos / bigNanosPerMilli));
    const count = consumerSequence - ledger.deliveredConsumer;
    if (
      deliveredAt >= Math.max(this.resetAt, createdAt - 1) &&
      count > 0 &&
      count <= streamSequence - ledger.deliveredStream &&
      streamSequence <= deps.stream.store.state.lastSequence &&
      !keepsUntilAcknowledged
    ) {
      ledger.deliverUnacknowledged(streamSequence, count);
      cursor.moveTo(streamSequence + 1, cursor.resume);
      owner.wantPump();
    }
  }
}
