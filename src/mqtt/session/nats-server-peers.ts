// Passes QoS 1 and 2 messages on to the MQTT service of a linked nats-server. Its subscriptions
// with QoS ignore such a message on the published subject, and expect a copy in its stream instead.

import { utf8Bytes } from "../../base/text.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import type { Clock } from "../../ports/clock.ts";
import { header, type Message } from "../message/message.ts";

/**
 * A nats-server subscribes to this once it serves MQTT in the account. Its stream alone is no sign,
 * because an import keeps that.
 */
const presence = "$MQTT.JSA.*.SP.*.*";
const streamPrefix = "$MQTT.msgs.";
/** The interest is looked up again after this time. */
const lookupMillis = 20;

export class NatsServerPeers {
  readonly #client: InternalClient;
  readonly #clock: Clock;
  #arePresent = false;
  #lookedUpMillis: number = Number.NEGATIVE_INFINITY;

  constructor(client: InternalClient, clock: Clock) {
    this.#client = client;
    this.#clock = clock;
  }

  /** The publisher's acknowledgement does not wait for the copy. */
  forward({ subject, payload, qos }: Message): void {
    const now = this.#clock.monotonicMillis();
    if (now - this.#lookedUpMillis >= lookupMillis) {
      this.#lookedUpMillis = now;
      this.#arePresent = this.#client.hasListener(presence);
    }
    if (this.#arePresent) {
      const headers = utf8Bytes(`NATS/1.0\r\n${header.qos}:${qos}\r\n\r\n`);
      this.#client.publish(streamPrefix + subject, payload, { headers });
    }
  }
}
