// Decodes the configurations of nats-server's streams and consumers, the state of its consumers,
// and the positions of its sources. Every function throws ServerError if a file cannot be read.

import { utf8Text } from "../../base/bytes.ts";
import { textOfBytes } from "../../base/text.ts";
import { type JsonMap, type JsonValue, parseJsonText } from "../../formats/exact-json.ts";
import { DecodeState, type Kind, timeNanos } from "../../formats/json-kinds.ts";
import { type Metadata, requiredLevelOf } from "../asset-level.ts";
import { readConsumerState } from "../backup/consumer-record.ts";
import type { ConsumerConfig } from "../consumer/config/consumer-config.ts";
import {
  type ConsumerDescription,
  consumerConfigKind,
} from "../consumer/config/consumer-config-json.ts";
import type { ConsumerBackup } from "../consumer/state/consumer-backup.ts";
import { apiLevel } from "../engine-settings.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import { checkStreamConfig } from "../stream/config/stream-config-check.ts";
import { type StreamDescription, streamConfigKind } from "../stream/config/stream-config-json.ts";
import { fieldsOf, type Report, UnreadableFileError } from "./import-problem.ts";
import type { NatsFiles } from "./nats-files.ts";

const metaName = "meta.inf";
const stateName = "o.dat";
const sourcesName = "sources.db";

export function readStreamDescription(files: NatsFiles, name: string): StreamDescription {
  const bytes = files.read(metaName);
  if (!files.hasMetaSum(bytes, name)) {
    throw new UnreadableFileError("meta.inf does not match the checksum in meta.sum");
  }
  const { createdNanos, fields } = readMeta(files, bytes);
  const config = streamConfigOf(fields);
  if (config.name !== name || config.storage !== "file") {
    throw new UnreadableFileError("meta.inf describes another stream");
  }
  return { config, createdNanos };
}

/** `hashName` is `<stream>/<consumer>`. */
export function readConsumerDescription(
  files: NatsFiles,
  name: string,
  hashName: string,
  report: Report,
): ConsumerDescription {
  const bytes = files.read(metaName);
  const { createdNanos, fields } = readMeta(files, bytes);
  if (!files.hasMetaSum(bytes, hashName)) {
    report(
      "warning",
      "meta.inf does not match the checksum in meta.sum, which nats-server ignores too",
    );
  }
  return { name, createdNanos, config: consumerConfigOf(fields) };
}

/** Returns null if the consumer has not stored any state. */
export function readState(files: NatsFiles): ConsumerBackup | null {
  return files.hasContent(stateName)
    ? readConsumerState(fieldsOf(files.decrypted(stateName, files.read(stateName)), stateName))
    : null;
}

/**
 * Returns the positions of a stream's sources in the format of the `origins` journal, or null if
 * they are only in the headers of its messages, as before nats-server 2.15.
 */
export function readSourcePositions(files: NatsFiles): readonly unknown[] | null {
  if (!files.has(sourcesName)) {
    return null;
  }
  const reader = fieldsOf(files.read(sourcesName), sourcesName);
  if (reader.byte() !== 1) {
    throw reader.malformed();
  }
  const [count, nextSequence] = [reader.fixed(8), reader.fixed(8)];
  const text = (): string => {
    const bytes = reader.take(reader.number());
    return textOfBytes(bytes);
  };
  const positions: unknown[] = [];
  while (positions.length < count) {
    positions.push([text(), reader.number(), text()]);
  }
  return [Math.max(nextSequence - 1, 0), positions];
}

/** Separates the configuration from the two fields that nats-server stores next to it. */
function readMeta(files: NatsFiles, bytes: Uint8Array): { createdNanos: bigint; fields: JsonMap } {
  const fields = new Map(objectIn(files.decrypted(metaName, bytes), metaName));
  const createdNanos = createdAt(fields.get("Created"));
  fields.delete("Created");
  fields.delete("Name");
  return { createdNanos, fields };
}

export function objectIn(bytes: Uint8Array, name: string): JsonMap {
  const value = jsonIn(bytes, name);
  if (!(value instanceof Map)) {
    throw new UnreadableFileError(`${name} is not a JSON object`);
  }
  return value;
}

export function jsonIn(bytes: Uint8Array, name: string): JsonValue {
  const { values, error } = parseJsonText(utf8Text(bytes));
  if (error !== null) {
    throw new UnreadableFileError(`${name} is not valid JSON`);
  }
  return values[0] ?? null;
}

export function createdAt(value: JsonValue | undefined): bigint {
  const nanos = decoded(value, timeNanos);
  if (nanos === null) {
    throw new UnreadableFileError("its creation time is missing");
  }
  return nanos;
}

export function streamConfigOf(value: JsonValue | undefined): StreamConfig {
  const config = supported(decoded(value, streamConfigKind));
  const checked = checkStreamConfig(config, {
    isPedantic: false,
    duplicateWindowLimitNanos: 0n,
    maxBytesRequired: false,
    wasInUse: true,
    maxStreamBytes: () => 0,
    configOf: () => null,
  });
  if (!checked.ok) {
    throw new UnreadableFileError(`its configuration is invalid: ${checked.refusal.description}`);
  }
  return config;
}

export function consumerConfigOf(value: JsonValue | undefined): ConsumerConfig {
  return supported(decoded(value, consumerConfigKind));
}

/** An unknown field is an error, because this server could not honour it. */
function decoded<T>(value: JsonValue | undefined, kind: Kind<T>): T {
  const state = new DecodeState(kind.typeName, true);
  const result = kind.read(value ?? null, state);
  if (state.error !== null) {
    throw new UnreadableFileError(`its configuration is not understood: ${state.error}`);
  }
  return result;
}

function supported<T extends { readonly metadata: Metadata | null }>(config: T): T {
  const level = requiredLevelOf(config.metadata);
  if (level > apiLevel) {
    throw new UnreadableFileError(
      `it requires API level ${level}, and this server has level ${apiLevel}`,
    );
  }
  return config;
}
