// Recovers an account's streams from disk. A stream or consumer that is damaged, or needs features that this server lacks, is
// kept offline with the reason. It never prevents the recovery of other streams, and no files are removed.

import { goDuration } from "../../base/go-time.ts";
import { messageOf } from "../../base/server-error.ts";
import { nanosPerMilli } from "../../base/time-units.ts";
import { requiredLevelOf } from "../asset-level.ts";
import {
  type ConsumerDescription,
  consumerConfigKind,
  decodeConsumerDescription,
} from "../consumer/config/consumer-config-json.ts";
import { apiLevel } from "../engine-settings.ts";
import { decodeText, shape, timeNanos } from "../json/json-kinds.ts";
import type { FoundConsumer, FoundStream } from "../store/stores.ts";
import {
  decodeStreamDescription,
  type StreamDescription,
  streamConfigKind,
} from "../stream/config/stream-config-json.ts";
import type { AccountAssets } from "./account-assets.ts";
import type { AccountDeps } from "./account-deps.ts";
import { OfflineConsumer } from "./account-offline.ts";
import type { AccountStream } from "./account-stream.ts";

const decoder: TextDecoder = new TextDecoder();
const lenientStream = shape("description", { created: timeNanos, config: streamConfigKind });
const lenientConsumer = shape("description", { created: timeNanos, config: consumerConfigKind });

type Found<T> =
  | { readonly kind: "well"; readonly description: T }
  | { readonly kind: "offline"; readonly description: T; readonly reason: string };

/** Opens the stream and its consumers. The stream accepts no messages before `start()`. */
export function recoverStream(
  assets: AccountAssets,
  found: FoundStream,
  deps: AccountDeps,
): AccountStream {
  const { log, clock } = deps;
  const where = `'${assets.name} > ${found.place.stream}'`;
  const read = readStream(found);
  if (read.kind === "offline") {
    log.warn(`  Detected unsupported stream ${where}: ${read.reason}`);
    return hostOffline(assets, read.description, read.reason, found);
  }
  const { config } = read.description;
  const began = clock.monotonicMillis();
  log.notice(`  Starting restore for stream ${where}`);
  let local: AccountStream;
  try {
    local = assets.host.open(read.description);
  } catch (failure) {
    const reason = `recovery failed: ${messageOf(failure)}`;
    log.warn(`  Error recreating stream ${JSON.stringify(config.name)}: ${messageOf(failure)}`);
    return hostOffline(assets, read.description, reason, found);
  }
  const { messages } = local.access.store.state;
  const took = goDuration(Math.round(clock.monotonicMillis() - began) * nanosPerMilli);
  log.notice(`  Restored ${withCommas(messages)} messages for stream ${where} in ${took}`);
  reportLost(local, where, deps);
  recoverConsumers(local, found, where, deps);
  // Not for an offline stream, because it is unknown which messages an offline consumer still needs.
  if (local.offlineReason === "") {
    local.stream?.reconcile();
  }
  return local;
}

function reportLost(local: AccountStream, where: string, { log }: AccountDeps): void {
  const { lost } = local.access.store;
  if (lost !== null) {
    const count = lost.sequences.length;
    log.error(
      `  Stream ${where} lost ${count} messages (${lost.bytes} bytes) to damaged files: run the doctor command to list them; a backup or a mirror may still have them`,
    );
  }
}

function hostOffline(
  assets: AccountAssets,
  description: StreamDescription,
  reason: string,
  found: FoundStream,
): AccountStream {
  const local = assets.host.openOffline(description, reason);
  for (const consumer of found.consumers) {
    const { description: itself } = readConsumer(consumer);
    const { name, config, createdNanos } = itself;
    local.local.adoptOffline(new OfflineConsumer(name, config, createdNanos, reason));
  }
  return local;
}

function recoverConsumers(
  local: AccountStream,
  found: FoundStream,
  where: string,
  { log }: AccountDeps,
): void {
  const { consumers } = found;
  if (consumers.length > 0) {
    log.notice(`  Recovering ${consumers.length} consumers for stream - ${where}`);
  }
  for (const consumer of consumers) {
    const read = readConsumer(consumer);
    const { description } = read;
    if (read.kind === "well") {
      adopt(local, description, where, log);
      continue;
    }
    const { name, config, createdNanos } = description;
    log.warn(`  Detected unsupported consumer ${where.slice(0, -1)} > ${name}': ${read.reason}`);
    // An unsupported consumer takes its stream offline. A damaged one does so only if the retention policy would otherwise remove
    // messages that it may still need.
    if (consumer.description !== null || local.access.config.retention !== "limits") {
      local.takeOffline(`stopped - unsupported consumer ${JSON.stringify(name)}`);
    }
    local.local.adoptOffline(new OfflineConsumer(name, config, createdNanos, read.reason));
  }
}

function adopt(
  local: AccountStream,
  description: ConsumerDescription,
  where: string,
  log: AccountDeps["log"],
): void {
  try {
    local.local.adopt(description);
  } catch (failure) {
    const { name, config, createdNanos } = description;
    const reason = `recovery failed: ${messageOf(failure)}`;
    if (local.access.config.retention !== "limits") {
      local.takeOffline(`stopped - consumer ${JSON.stringify(name)} could not be recovered`);
    }
    log.warn(`    Error adding consumer ${where.slice(0, -1)} > ${name}': ${messageOf(failure)}`);
    local.local.adoptOffline(new OfflineConsumer(name, config, createdNanos, reason));
  }
}

function readStream({ place, description }: FoundStream): Found<StreamDescription> {
  if (description === null) {
    return {
      kind: "offline",
      description: unreadStream(place.stream),
      reason: "its stored configuration cannot be read",
    };
  }
  const strict = decodeStreamDescription(description);
  if (strict.ok) {
    const level = requiredLevelOf(strict.value.config.metadata);
    return level <= apiLevel
      ? { kind: "well", description: strict.value }
      : { kind: "offline", description: strict.value, reason: levelReason(level) };
  }
  const lenient = decodeText(decoder.decode(description), lenientStream);
  if (!lenient.ok) {
    const reason = `decoding error: ${lenient.refusal}`;
    return { kind: "offline", description: unreadStream(place.stream), reason };
  }
  const { created } = lenient.value;
  const config = { ...lenient.value.config, name: place.stream };
  const isNewer = requiredLevelOf(config.metadata) > apiLevel;
  const reason = `${isNewer ? "unsupported - config error" : "decoding error"}: ${strict.refusal}`;
  return { kind: "offline", description: { config, createdNanos: created ?? 0n }, reason };
}

function readConsumer({ name, description }: FoundConsumer): Found<ConsumerDescription> {
  if (description === null) {
    return {
      kind: "offline",
      description: unreadConsumer(name),
      reason: "its stored configuration cannot be read",
    };
  }
  const strict = decodeConsumerDescription(description);
  if (strict.ok) {
    const level = requiredLevelOf(strict.value.config.metadata);
    return level <= apiLevel
      ? { kind: "well", description: strict.value }
      : { kind: "offline", description: strict.value, reason: levelReason(level) };
  }
  const lenient = decodeText(decoder.decode(description), lenientConsumer);
  const known = lenient.ok ? lenient.value.config : unreadConsumer(name).config;
  const createdNanos = (lenient.ok ? lenient.value.created : null) ?? 0n;
  const isNewer = requiredLevelOf(known.metadata) > apiLevel;
  const reason = `${isNewer ? "unsupported - config error" : "decoding error"}: ${strict.refusal}`;
  return { kind: "offline", description: { name, config: known, createdNanos }, reason };
}

function levelReason(level: number): string {
  return `unsupported - required API level: ${level}, current API level: ${apiLevel}`;
}

/** A default configuration for a stream whose stored configuration is unreadable. */
function unreadStream(name: string): StreamDescription {
  return { config: { ...lenientStream.zero.config, name }, createdNanos: 0n };
}

function unreadConsumer(name: string): ConsumerDescription {
  return { name, config: lenientConsumer.zero.config, createdNanos: 0n };
}

function withCommas(count: number): string {
  return count < 1000
    ? String(count)
    : `${withCommas(Math.floor(count / 1000))},${String(count % 1000).padStart(3, "0")}`;
}
