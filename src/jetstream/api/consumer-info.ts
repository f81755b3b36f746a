// Builds the consumer info of API replies: the consumer's configuration and its delivery state.

import { exactNonZero } from "../../formats/exact-json.ts";
import { omitEmpty } from "../../formats/go-json.ts";
import { goTime, zeroTime } from "../../formats/go-time.ts";
import { metadataSettings, settingsOf } from "../../formats/metadata-settings.ts";
import { migrationHeader } from "../../protocol/migration-copy.ts";
import { apiErrors } from "../api-error.ts";
import { reportedMetadata, withDeadLetterStatus } from "../asset-level.ts";
import type { ConsumerConfig } from "../consumer/config/consumer-config.ts";
import { consumerConfigJson } from "../consumer/config/consumer-config-json.ts";
import { withStreamReplicas } from "../consumer/config/consumer-defaults.ts";
import type {
  ConsumerPosition,
  ConsumerStatus,
  PriorityGroupStatus,
} from "../consumer/consumer-status.ts";
import { fairStatusJson, fairStatusMetadata } from "../consumer/order/fair-status.ts";
import { orderStatusJson, orderStatusMetadata } from "../consumer/order/order-status.ts";
import type { StreamAccess } from "../stream/stream-access.ts";
import type { ApiCall } from "./api-call.ts";
import type { ApiConsumer, ApiContext, ApiStream } from "./api-context.ts";

/**
 * The `config` blocks for lists. An update replaces a configuration instead of changing it, so a
 * cached value is never out of date.
 */
const listedConfigs: WeakMap<ConsumerConfig, object> = new WeakMap();

/** `allowMissed` only silences a warning, so it does not ask for more fields. */
const consumerSettings = settingsOf("consumer").filter(
  (setting) => setting !== metadataSettings.allowMissed,
);

/** Which of `passed_messages` and `oldest_unfinished` an info may have. */
type ExtraFields = "none" | "passed" | "all";

/**
 * A client that decodes strictly cannot open a consumer whose info has an unknown field, so a
 * consumer without a setting of Midge has only the fields of nats-server.
 */
export function mayExtendInfo(call: ApiCall, { config: { metadata } }: ApiConsumer): boolean {
  return (
    consumerSettings.some(({ key }) => metadata?.[key] !== undefined) ||
    call.header(migrationHeader) !== null
  );
}

/**
 * Calls `reply` with the consumer's info once its pending messages are counted. Ends the request if
 * the consumer stops first. The oldest unfinished message may take a search, so the replies to
 * changes omit it.
 */
export function withConsumerInfo(
  call: ApiCall,
  stream: ApiStream,
  consumer: ApiConsumer,
  reply: (info: Readonly<Record<string, unknown>>) => void,
  wanted: ExtraFields = "passed",
): void {
  const onCounted = (isStopped: boolean): void => {
    if (!isStopped) {
      const extra = mayExtendInfo(call, consumer) ? wanted : "none";
      reply(consumerInfoJson(call.context, stream, consumer, false, consumer.status(), extra));
    } else {
      // The consumer may only have moved to another leader, so clients must retry.
      call.refuse(apiErrors.clusterNotAvail);
    }
  };
  if (consumer.whenCounted === undefined) {
    onCounted(false);
  } else {
    consumer.whenCounted(onCounted);
  }
}

export function consumerInfoJson(
  context: ApiContext,
  stream: ApiStream,
  consumer: ApiConsumer,
  isList = false,
  status: ConsumerStatus = consumer.status(),
  extra: ExtraFields = "all",
): Readonly<Record<string, unknown>> {
  const { access } = stream;
  const config = withStreamReplicas(consumer.config, access.config);
  const replicas = replicasOf(access, config);
  const { keyOrder, deadLetters } = status;
  const oldest = extra === "all" ? consumer.oldestUnfinished?.() : null;
  const repeated = context.settings.options.hasStatusInMetadata ? status : null;
  const shown = isList
    ? config.metadata
    : withDeadLetterStatus(reportedMetadata(config.metadata, context), repeated?.deadLetters);
  const ordered = repeated?.keyOrder
    ? { ...shown, ...orderStatusMetadata(repeated.keyOrder) }
    : shown;
  const metadata = repeated?.fair ? { ...ordered, ...fairStatusMetadata(repeated.fair) } : ordered;
  return {
    stream_name: access.name,
    name: consumer.name,
    created: goTime(consumer.createdNanos),
    config:
      metadata === config.metadata
        ? listedConfigs.getOrInsertComputed(config, consumerConfigJson)
        : consumerConfigJson({ ...config, metadata }),
    delivered: positionJson(status.delivered),
    ack_floor: positionJson(status.ackFloor),
    num_ack_pending: status.ackPending,
    num_redelivered: status.redelivered,
    num_waiting: status.waiting,
    num_pending: status.pending,
    cluster: context.cluster?.status.consumerClusterInfo(access.account, access.name, replicas),
    push_bound: omitEmpty(status.isPushBound),
    paused: omitEmpty(status.pauseRemainingNanos > 0n),
    pause_remaining: exactNonZero(status.pauseRemainingNanos),
    ts: goTime(context.clock.wallNanos()),
    priority_groups: omitEmpty(status.priorityGroups.map(groupJson)),
    oldest_unfinished: oldest?.sequence
      ? { stream_seq: oldest.sequence, seconds: Math.floor(oldest.seconds) }
      : undefined,
    key_order: keyOrder ? orderStatusJson(keyOrder) : undefined,
    fair: status.fair ? fairStatusJson(status.fair) : undefined,
    passed_messages: extra === "none" ? undefined : omitEmpty(status.passed ?? 0),
    dead_letters: deadLetters
      ? { waiting: deadLetters.waiting, problem: omitEmpty(deadLetters.problem) }
      : undefined,
  };
}

/**
 * By default an ephemeral consumer has one replica, except on interest and work queue streams,
 * where it has the stream's count.
 */
export function replicasOf(
  { config: stream }: Pick<StreamAccess, "config">,
  config: ConsumerConfig,
): number {
  const { replicas, durable } = withStreamReplicas(config, stream);
  const isUnreplicated = replicas === 0 && durable === "" && stream.retention === "limits";
  return isUnreplicated ? 1 : replicas || stream.replicas;
}

function positionJson(position: ConsumerPosition): object {
  const { lastActiveNanos: last } = position;
  return {
    consumer_seq: position.consumerSequence,
    stream_seq: position.streamSequence,
    last_active: last === null ? undefined : goTime(last),
  };
}

function groupJson({ group, pinnedClientId, pinnedNanos }: PriorityGroupStatus): object {
  return {
    group,
    pinned_client_id: omitEmpty(pinnedClientId),
    pinned_ts: pinnedNanos === null ? zeroTime : goTime(pinnedNanos),
  };
}
