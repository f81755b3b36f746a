// Which API level an asset needs, as its metadata says it: written down when it is made, shown with the server's own
// version in answers, read again after a restart.

import type { ConsumerConfig } from "./consumer/config/consumer-config.ts";
import { zeroTimeNanos } from "./consumer/config/consumer-config-json.ts";
import type { ConsumerStatus } from "./consumer/consumer-status.ts";
import type { StreamConfig } from "./stream/config/stream-config.ts";

export type Metadata = Readonly<Record<string, string>>;

const requiredLevel = "_nats.req.level";
const serverVersion = "_nats.ver";
const serverLevel = "_nats.level";

/** Dead letters that are not stored yet, and why: shown as long as it is so. */
const lettersWaiting = "midge.dead_letter.waiting";
const lettersProblem = "midge.dead_letter.problem";
const levelOf = { v2_11: 1, v2_12: 2, v2_14: 4 } as const;

export function levelOfStream(config: StreamConfig): number {
  if (config.allowBatched) {
    return levelOf.v2_14;
  }
  const isOf12 = config.allowCounter || config.allowAtomic || config.allowSchedules;
  if (isOf12 || config.persistMode === "async") {
    return levelOf.v2_12;
  }
  return config.allowMessageTtl || config.subjectDeleteMarkerTtlNanos > 0n ? levelOf.v2_11 : 0;
}

export function levelOfConsumer(config: ConsumerConfig): number {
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

/** What is kept: the level, and nothing that answers only show. */
export function keptMetadata(metadata: Metadata | null, level: number): Metadata {
  return { ...hiddenMetadata(metadata ?? {}), [requiredLevel]: String(level) };
}

/** What answers show. */
export function reportedMetadata(
  metadata: Metadata | null,
  version: string,
  level: number,
): Metadata {
  return { ...metadata, [serverVersion]: version, [serverLevel]: String(level) };
}

/** With what is to be known of dead letters that wait. */
export function withDeadLetterStatus(
  metadata: Metadata,
  status: ConsumerStatus["deadLetters"],
): Metadata {
  if (status === null || status === undefined) {
    return metadata;
  }
  const { waiting, problem } = status;
  const shown = { ...metadata, [lettersWaiting]: String(waiting) };
  return problem === "" ? shown : { ...shown, [lettersProblem]: problem };
}

/** As it is kept, of what an answer shows. */
export function hiddenMetadata(shown: Metadata): Metadata {
  const {
    [serverVersion]: _version,
    [serverLevel]: _level,
    [lettersWaiting]: _waiting,
    [lettersProblem]: _problem,
    ...metadata
  } = shown;
  return metadata;
}

/** Of an asset that was found; 0 when it says nothing. */
export function requiredLevelOf(metadata: Metadata | null): number {
  const level = Number(metadata?.[requiredLevel] ?? 0);
  return Number.isInteger(level) ? level : Number.POSITIVE_INFINITY;
}
