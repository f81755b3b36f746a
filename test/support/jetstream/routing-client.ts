// Provides an internal client whose deliveries reach their receivers immediately instead of at the
// end of the turn.

import type { Answers } from "../../../src/base/answers.ts";
import type { DeliveryBatch } from "../../../src/base/delivery-batch.ts";
import type { OutgoingMessage } from "../../../src/base/outgoing-message.ts";
import { InternalClient } from "../../../src/broker/internal-client.ts";
import { PlainAnswers } from "../../reference/plain-answers.ts";

export class RoutingClient extends InternalClient {
  override openAnswers(): Answers {
    return new PlainAnswers((message) => {
      this.deliver(message);
    });
  }

  override deliverBatch(batch: DeliveryBatch): number {
    const count = super.deliverBatch(batch);
    this.router.route();
    return count;
  }

  override sendStoredReplies(): number {
    const receivers = super.sendStoredReplies();
    this.router.route();
    return receivers;
  }

  override deliver(message: OutgoingMessage): number {
    const receivers = super.deliver(message);
    this.router.route();
    return receivers;
  }
}
