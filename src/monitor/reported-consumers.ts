// Selects the consumers that /jsz and /metrics report on this server. Dashboards sum these values over all servers, so a follower
// reports what it does in nats-server: no pending count, and nothing about a consumer that is configured with one replica.

import type { ApiConsumer, ApiStream } from "../jetstream/api/api-context.ts";
import { replicasOf } from "../jetstream/api/consumer-info.ts";

export function* reportedConsumers(stream: ApiStream): Generator<ApiConsumer> {
  for (const consumer of stream.consumers()) {
    if (consumer.isFollower !== true || replicasOf(stream.access, consumer.config) > 1) {
      yield consumer;
    }
  }
}

export function reportedConsumerCount(stream: ApiStream): number {
  return stream.access.config.replicas > 1
    ? reportedConsumers(stream).reduce((count) => count + 1, 0)
    : stream.consumerCount;
}

/** `pending` is the consumer's number of undelivered messages. */
export function reportedPending<Count>(consumer: ApiConsumer, pending: Count): Count | 0 {
  return consumer.isFollower === true ? 0 : pending;
}
