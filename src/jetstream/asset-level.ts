// Manages the metadata that records which API level a stream or consumer requires. The level is
// stored at creation, reported in API replies together with the server's version, and checked again
// after a restart.

import { extensionKeys, isStatusKey } from "../formats/extension-keys.ts";
import { zeroTimeNanos } from "../formats/go-time.ts";
import type { ConsumerConfig } from "./consumer/config/consumer-config.ts";
import type { ConsumerStatus } from "./consumer/consumer-status.ts";
import type { StreamConfig } from "./stream/config/stream-config.ts";

export type Metadata = Readonly<Record<string, string>>;

const requiredLevel = "_nats.req.level";
const serverVersion = "_nats.ver";
const serverLevel = "_nats.level";

const { waiting: lettersWaiting, problem: lettersProblem } = extensionKeys.deadLetterStatus;
const levelOf = { v2_11: 1, v2_12: 2, v2_14: 4 } as const;

/** The configuration to store, whose metadata names the required API level. */
export function withStreamLevel(config: StreamConfig): StreamConfig {
  return { ...config, metadata: storedMetadata(config.metadata, levelOfStream(config)) };
}

export function withConsumerLevel(config: ConsumerConfig): ConsumerConfig {
  return { ...config, metadata: storedMetadata(config.metadata, levelOfConsumer(config)) };
}

function levelOfStream(config: StreamConfig): number {
  if (config.allowBatched) {
    return levelOf.v2_14;
  }
  const isOf12 = config.allowCounter || config.allowAtomic || config.allowSchedules;
  if (isOf12 || config.persistMode === "async") {
    return levelOf.v2_12;
  }
  return config.allowMessageTtl || config.subjectDeleteMarkerTtlNanos > 0n ? levelOf.v2_11 : 0;
}

function levelOfConsumer(config: ConsumerConfig): number {
  if (config.ackPolicy === "flow_control") {
    return levelOf.v2_14;
  }
  const hasPriority =
    config.priorityPolicy !== "none" ||
    config.priorityTimeoutNanos !== 0n ||
    config.priorityGroups.length > 0;
  const { pauseUntilNanos: until } = config;
  const pauses = until !== null && until !== zeroTimeNanos;
  return pauses || hasPriority ? levelOf.v2_11 : 0;
}

/**
 * The metadata to store: it has the required level, and none of the keys that only replies carry.
 */
function storedMetadata(metadata: Metadata | null, level: number): Metadata {
  return { ...withoutReplyKeys(metadata ?? {}), [requiredLevel]: String(level) };
}

/** The metadata for API replies, with the server's version and API level added. */
export function reportedMetadata(
  metadata: Metadata | null,
  { version, apiLevel }: { readonly version: string; readonly apiLevel: number },
): Metadata {
  return { ...metadata, [serverVersion]: version, [serverLevel]: String(apiLevel) };
}

/** Adds the status of waiting dead letters, if there are any. */
export function withDeadLetterStatus(
  metadata: Metadata,
  status: ConsumerStatus["deadLetters"],
): Metadata {
  if (status === null || status === undefined) {
    return metadata;
  }
  const { waiting, problem } = status;
  const reported = { ...metadata, [lettersWaiting]: String(waiting) };
  return problem === "" ? reported : { ...reported, [lettersProblem]: problem };
}

/** Removes the keys that only replies carry. */
export function withoutReplyKeys(reported: Metadata): Metadata {
  return Object.fromEntries(
    Object.entries(reported).filter(
      ([key]) => !(key === serverVersion || key === serverLevel || isStatusKey(key)),
    ),
  );
}

/** The API level that a stored stream or consumer requires; 0 if its metadata names none. */
export function requiredLevelOf(metadata: Metadata | null): number {
  const level = Number(metadata?.[requiredLevel] ?? 0);
  return Number.isInteger(level) ? level : Number.POSITIVE_INFINITY;
}
