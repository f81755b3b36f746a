// Keeps consumers from redelivering a client's messages while its acknowledgements may be in input
// that the server does not read. It finds the deliveries in the client's output, and reports
// progress on them, which also works for a consumer on another server.

import type { Account } from "../../accounts/account.ts";
import { textAt } from "../../base/text.ts";
import { Timer } from "../../base/timer.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Timers } from "../../ports/timers.ts";
import { ackPrefix } from "../../subjects/reserved.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";
import type { InternalClient } from "../internal-client.ts";
import type { PublishParts } from "./client-framing.ts";
import { DeliveryScanner } from "./delivery-scanner.ts";
import type { LimitedClient } from "./limited-client.ts";

/** The most unacknowledged deliveries that are remembered for a rate-limited connection. */
export const maxOpenDeliveries = 16_384;
/** A delivery is extended for at most this long, because its worker may have abandoned it. */
export const maxExtensionMillis: number = 30 * 60 * 1000;
/**
 * The ack wait is not known here. These cover the default max_ack_pending with an ack wait of half
 * a second.
 */
const progressMillis = 400;
const progressBatchSize = 1000;
const progress = "+WPI";

export interface OpenDeliveriesDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  internalClient(account: Account): InternalClient;
  mayPublish(slot: SlotIndex, subject: string): boolean;
}

export class OpenDeliveries {
  readonly scanner: DeliveryScanner = new DeliveryScanner((reply) => this.#add(reply));
  readonly #deps: OpenDeliveriesDeps;
  readonly #client: LimitedClient;
  /** The time of each delivery by its acknowledgement subject, oldest first. */
  readonly #open: Map<string, number> = new Map();
  /** The subjects whose turn has not come in the current round. */
  #round: string[] = [];
  readonly #timer = new Timer();
  #wasPaused = false;

  constructor(deps: OpenDeliveriesDeps, client: LimitedClient) {
    this.#deps = deps;
    this.#client = client;
  }

  onAcknowledged(publishes: Iterable<PublishParts>): void {
    for (const { subject, body } of this.#open.size > 0 ? publishes : []) {
      if (
        subject.startsWith(ackPrefix) &&
        textAt(body, 0, Math.min(body.length, progress.length)) !== progress
      ) {
        this.#open.delete(subject);
      }
    }
  }

  /** The server has stopped reading the socket. */
  onPaused(): void {
    this.#wasPaused = true;
    this.#timer.ensure(this.#deps.timers, 1, () => this.#extend());
  }

  clear(): void {
    this.#timer.stop();
    this.#wasPaused = false;
    this.#open.clear();
  }

  /** Old deliveries are forgotten in batches, because a client need not acknowledge any. */
  #add(reply: string): void {
    const open = this.#open;
    if (open.set(reply, this.#deps.clock.monotonicMillis()).size > maxOpenDeliveries) {
      for (const oldest of open.keys().take(progressBatchSize)) {
        open.delete(oldest);
      }
    }
  }

  #extend(): void {
    const { clock, timers, internalClient, mayPublish } = this.#deps;
    const { account, connection, isFull, isDisconnected } = this.#client;
    const isUnread = (isFull || this.#wasPaused) && !isDisconnected;
    this.#wasPaused = false;
    if (isUnread) {
      this.#timer.start(timers, progressMillis, () => this.#extend());
    }
    if (!isUnread || this.#round.length === 0) {
      this.#round = isUnread ? [...this.#open.keys()] : [];
    }
    const oldestMillis = clock.monotonicMillis() - maxExtensionMillis;
    for (const subject of this.#round.splice(0, progressBatchSize)) {
      const isExtended =
        (this.#open.get(subject) ?? oldestMillis) > oldestMillis &&
        mayPublish(connection.slot, subject) &&
        internalClient(account).publish(subject, progress) > 0;
      if (!isExtended) {
        this.#open.delete(subject);
      }
    }
  }
}
