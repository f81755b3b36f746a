// Recovers an account's streams from disk. A stream or consumer that is damaged, or needs features
// that this server lacks, is kept offline with the reason. It never prevents the recovery of other
// streams, and no files are removed.

import { utf8Text } from "../../base/bytes.ts";
import { forEachInBatches, type Gradual } from "../../base/gradual.ts";
import { messageOf } from "../../base/server-error.ts";
import { nanosPerMilli } from "../../base/time-units.ts";
import { goDuration } from "../../formats/go-time.ts";
import { decodeText, shape, timeNanos } from "../../formats/json-kinds.ts";
import type { Log } from "../../ports/log.ts";
import { type Metadata, requiredLevelOf } from "../asset-level.ts";
import {
  type ConsumerDescription,
  consumerConfigKind,
  decodeConsumerDescription,
} from "../consumer/config/consumer-config-json.ts";
import { apiLevel } from "../engine-settings.ts";
import type { FoundConsumer, FoundStream, Stores } from "../store/stores.ts";
import {
  decodeStreamDescription,
  type StreamDescription,
  streamConfigKind,
} from "../stream/config/stream-config-json.ts";
import type { AccountAssets } from "./account-assets.ts";
import type { AccountDeps } from "./account-deps.ts";
import { offlineConsumer } from "./account-offline.ts";
import type { AccountStream } from "./account-stream.ts";

const stepDirectories = 64;
const unreadable = "its stored configuration cannot be read";
const lenientStream = shape("description", { created: timeNanos, config: streamConfigKind });
const lenientConsumer = shape("description", { created: timeNanos, config: consumerConfigKind });

interface Found<T> {
  readonly description: T;
  /** "" if this server can run the stream or consumer. */
  readonly offlineReason: string;
}

/**
 * Opens the stream and its consumers. The stream accepts no messages before `start()`. If it is no
 * longer wanted, it may only be closed.
 */
export function* recoverStream(
  assets: AccountAssets,
  found: FoundStream,
  { log, clock }: AccountDeps,
  isWanted: () => boolean = () => true,
): Gradual<AccountStream> {
  const where = `'${assets.name} > ${found.location.stream}'`;
  const { description, offlineReason } = readStream(found);
  const consumers: FoundConsumer[] = [];
  yield* forEachInBatches(found.consumers, stepDirectories, (one) => consumers.push(one));
  const openOffline = (reason: string): AccountStream => {
    const offline = assets.host.openOffline(description, reason);
    offline.isSupported = offlineReason === "";
    for (const consumer of consumers) {
      offline.consumerSet.adoptOffline(offlineConsumer(readConsumer(consumer).description, reason));
    }
    return offline;
  };
  if (offlineReason !== "") {
    log.warn(`  Detected unsupported stream ${where}: ${offlineReason}`);
    return openOffline(offlineReason);
  }
  const began = clock.monotonicMillis();
  log.notice(`  Starting restore for stream ${where}`);
  let local: AccountStream;
  try {
    local = assets.host.openPrepared(description, yield* assets.host.prepare(description.config));
  } catch (failure) {
    const name = JSON.stringify(description.config.name);
    log.warn(`  Error recreating stream ${name}: ${messageOf(failure)}`);
    return openOffline(`recovery failed: ${messageOf(failure)}`);
  }
  const { state, lost } = local.access.store;
  const took = goDuration(Math.round(clock.monotonicMillis() - began) * nanosPerMilli);
  log.notice(`  Restored ${withCommas(state.messages)} messages for stream ${where} in ${took}`);
  if (lost !== null) {
    log.error(
      `  Stream ${where} lost ${lost.sequences.length} messages (${lost.bytes} bytes) to damaged files: run the doctor command to list them; a backup or a mirror may still have them`,
    );
  }
  if (consumers.length > 0) {
    log.notice(`  Recovering ${consumers.length} consumers for stream - ${where}`);
  }
  local.stream?.suspendRetention();
  for (const consumer of consumers) {
    yield;
    if (!isWanted()) {
      return local;
    }
    yield* recoverConsumer(local, consumer, where, log);
  }
  // Not for an offline stream, because it is unknown which messages an offline consumer still
  // needs.
  if (local.offlineReason === "") {
    local.stream?.resumeRetention();
  }
  return local;
}

/**
 * Throws if stored streams may belong to a configured account whose name differs only in case.
 * Only the directory records a stream's account, so they may as well belong to a removed account.
 */
export function checkAccountSpelling(
  stores: Stores,
  found: readonly FoundStream[],
  accounts: ReadonlyMap<string, AccountAssets>,
): void {
  const owners = new Set(found.map(({ location }) => location.account));
  for (const owner of owners.difference(accounts)) {
    for (const { name, isEnabled } of accounts.values()) {
      const path = isEnabled ? stores.sharedDirectory?.(name, owner) : null;
      if (path) {
        const [stored, configured] = [owner, name].map((one) => JSON.stringify(one));
        throw new Error(
          `${path} has the streams of account ${stored}, which differs only in case from the configured account ${configured}: if they are the same account, rename the directory to match; otherwise move it out of the store`,
        );
      }
    }
  }
}

/** Returns the name in a stream's or consumer's stored configuration, or null if it is invalid. */
export function storedNameOf(description: Uint8Array): string | null {
  const stream = decodeStreamDescription(description);
  if (stream.ok) {
    return stream.value.config.name;
  }
  const consumer = decodeConsumerDescription(description);
  return consumer.ok ? consumer.value.name : null;
}

function* recoverConsumer(
  local: AccountStream,
  found: FoundConsumer,
  stream: string,
  log: Log,
): Gradual<void> {
  const { description, offlineReason } = readConsumer(found);
  const where = `${stream.slice(0, -1)} > ${description.name}'`;
  const quoted = JSON.stringify(description.name);
  // An unsupported consumer takes its stream offline. A damaged one does so until it is deleted,
  // and only if the retention policy would otherwise remove messages that it may still need.
  const retainsMessages = local.access.config.retention !== "limits";
  if (offlineReason !== "") {
    log.warn(`  Detected unsupported consumer ${where}: ${offlineReason}`);
    const reason = `stopped - unsupported consumer ${quoted}`;
    if (found.description !== null) {
      local.takeOffline(reason);
    } else if (retainsMessages) {
      local.takeOfflineFor(description.name, reason);
    }
    local.consumerSet.adoptOffline(offlineConsumer(description, offlineReason));
    return;
  }
  try {
    yield* local.consumerSet.recover(description);
  } catch (failure) {
    if (retainsMessages) {
      local.takeOfflineFor(description.name, `stopped - consumer ${quoted} could not be recovered`);
    }
    log.warn(`    Error adding consumer ${where}: ${messageOf(failure)}`);
    local.consumerSet.adoptOffline(
      offlineConsumer(description, `recovery failed: ${messageOf(failure)}`),
    );
  }
}

function readStream({ location, description }: FoundStream): Found<StreamDescription> {
  const offline = (
    offlineReason: string,
    { config, created } = lenientStream.zero,
  ): Found<StreamDescription> => ({
    description: { config: { ...config, name: location.stream }, createdNanos: created ?? 0n },
    offlineReason,
  });
  if (description === null) {
    return offline(unreadable);
  }
  const strict = decodeStreamDescription(description);
  if (strict.ok) {
    return { description: strict.value, offlineReason: levelReason(strict.value.config.metadata) };
  }
  const lenient = decodeText(utf8Text(description), lenientStream);
  return lenient.ok
    ? offline(decodingReason(lenient.value.config.metadata, strict.refusal), lenient.value)
    : offline(decodingReason(null, lenient.refusal));
}

function readConsumer({ name, description }: FoundConsumer): Found<ConsumerDescription> {
  const strict = description && decodeConsumerDescription(description);
  if (strict?.ok) {
    return { description: strict.value, offlineReason: levelReason(strict.value.config.metadata) };
  }
  const lenient = description && decodeText(utf8Text(description), lenientConsumer);
  const { config, created } = lenient?.ok ? lenient.value : lenientConsumer.zero;
  return {
    description: { name, config, createdNanos: created ?? 0n },
    offlineReason: strict === null ? unreadable : decodingReason(config.metadata, strict.refusal),
  };
}

/** "" if this server has the API level that the metadata requires. */
function levelReason(metadata: Metadata | null): string {
  const level = requiredLevelOf(metadata);
  return level <= apiLevel
    ? ""
    : `unsupported - required API level: ${level}, current API level: ${apiLevel}`;
}

function decodingReason(metadata: Metadata | null, error: string): string {
  const isNewer = requiredLevelOf(metadata) > apiLevel;
  return `${isNewer ? "unsupported - config error" : "decoding error"}: ${error}`;
}

function withCommas(count: number): string {
  return count < 1000
    ? String(count)
    : `${withCommas(Math.floor(count / 1000))},${String(count % 1000).padStart(3, "0")}`;
}
