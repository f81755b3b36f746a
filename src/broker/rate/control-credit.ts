// Decides which acknowledgements, pulls and flow control replies do not count against a rate limit.
// Each delivery from a consumer earns a few, and a client cannot forge such a delivery. A small
// reserve covers the rest: the pulls of an idle worker, and the acknowledgements of messages that
// arrived on an earlier connection.

import type { Fabric } from "../../wasm/fabric.ts";
import { noSlot, type SlotIndex } from "../../wasm/fabric-handles.ts";
import { partsOfPublish } from "./client-framing.ts";
import type { Span } from "./input-backlog.ts";
import { type LimitedClient, listenerOf } from "./limited-client.ts";

/** A pull, a report of progress and an acknowledgement. */
export const creditPerDelivery = 3;
/** The most credit that a connection saves up. */
export const maxControlCredit = 200_000;

export interface ControlCreditDeps {
  readonly fabric: Fabric;
  isClient(slot: SlotIndex): boolean;
}

export class ControlCredit {
  readonly #deps: ControlCreditDeps;
  readonly #client: LimitedClient;
  #credit = 0;

  constructor(deps: ControlCreditDeps, client: LimitedClient) {
    this.#deps = deps;
    this.#client = client;
  }

  /** Returns how many leading frames of the span are free, and deducts them. */
  take(span: Span): number {
    const { connection, throttle } = this.#client;
    if (this.#credit < span.messages) {
      const earned = creditPerDelivery * this.#deps.fabric.takeConsumerDeliveries(connection.slot);
      this.#credit = Math.min(this.#credit + earned, maxControlCredit);
    }
    const count = Math.min(this.#credit, span.messages);
    this.#credit -= count;
    return count || Number(this.#reachesOnlyJetStream(span) && throttle.useReserve());
  }

  /** Another server's interest is known only by its pattern. */
  #reachesOnlyJetStream({ bytes }: Span): boolean {
    const { subject, reply } = partsOfPublish(bytes);
    const { fabric, isClient } = this.#deps;
    const receivers = fabric.match(this.#client.account.index, subject);
    return (
      receivers.length > 0 &&
      receivers.every(
        (one) => one.slot === noSlot || (!isClient(one.slot) && one.subject.startsWith("$JS.")),
      ) &&
      (reply === "" || listenerOf(fabric, this.#client, reply) !== undefined)
    );
  }
}
