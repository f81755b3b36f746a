// Provides an internal client whose deliveries reach their receivers immediately instead of at the end of the turn.

import type { Answers } from "../../../src/base/answers.ts";
import type { OutgoingMessage } from "../../../src/base/outgoing-message.ts";
import { InternalClient } from "../../../src/broker/internal-client.ts";
import { PlainAnswers } from "../../reference/plain-answers.ts";

export class RoutingClient extends InternalClient {
  override openAnswers(): Answers {
    return new PlainAnswers((message) => {
      this.deliver(message);
    });
  }

  override deliver(message: OutgoingMessage): number {
    const receivers = super.deliver(message);
    this.router.route();
    return receivers;
  }
}
