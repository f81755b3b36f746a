// Defines an MQTT subscription, and how several that match one message are combined into one
// delivery.

import { subscriptionOption } from "../packet/client-packets.ts";
import { lowerQos, type Qos, qosIn } from "../packet/codes.ts";
import type { Message } from "./message.ts";
import type { Interest } from "./topics.ts";

export interface Subscription extends Interest {
  readonly filter: string;
  /** The options byte of SUBSCRIBE, with the granted QoS and without Retain Handling. */
  readonly options: number;
  /** The subscription identifier, or 0. */
  readonly id: number;
}

/** How a message is sent to one client. */
export interface Terms {
  readonly qos: Qos;
  readonly retain: boolean;
  readonly ids: readonly number[];
  /** The queue group through which the message came, or "". */
  readonly queue: string;
}

export const noIds: readonly number[] = [];

export function isNoLocal({ options }: Subscription): boolean {
  return (options & subscriptionOption.noLocal) !== 0;
}

/**
 * Returns the terms of one subscription, combined with those of the client's `other` matching
 * subscriptions.
 */
export function termsOf(
  message: Message,
  { options, id, queue }: Subscription,
  other?: Terms,
): Terms {
  const qos = lowerQos(message.qos, qosIn(options));
  const ids = other?.ids ?? noIds;
  return {
    qos: other !== undefined && other.qos > qos ? other.qos : qos,
    retain:
      other?.retain === true ||
      (message.retain && (options & subscriptionOption.retainAsPublished) !== 0),
    ids: id === 0 ? ids : [...ids, id],
    queue,
  };
}
