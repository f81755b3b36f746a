// Converts the configurations that a server reports to the text of a definitions file. It omits
// defaults and the server's own metadata, and its order does not depend on the server.

import { bigNanosPerSecond } from "../base/time-units.ts";
import {
  defaultWindowNanos,
  keyValueConfig,
  maxHistory,
  objectStoreConfig,
} from "../client/bucket-config.ts";
import { extensionKeys } from "../formats/extension-keys.ts";
import { isJsonObject, type JsonObject } from "../formats/json-fields.ts";
import { metadataSettings } from "../formats/metadata-settings.ts";
import { withBucketNames, withBucketOrigins } from "./bucket-origins.ts";
import { definitionsJson } from "./definitions-json.ts";
import { integerIn, ownMetadata, writeFields } from "./field-kinds.ts";
import { consumerFields, streamFields } from "./fields.ts";
import { hasPendingRetention, pendingRetentionKey } from "./pending-retention.ts";
import { isCopy, isLowered } from "./update-rules.ts";

export interface StoredStream {
  readonly config: JsonObject;
  readonly consumers: readonly JsonObject[];
}

const listNames = ["streams", "buckets", "object_stores"] as const;

interface Entry {
  readonly list: (typeof listNames)[number];
  readonly fields: JsonObject;
}

const defaultAckWaitNanos = Number(30n * bigNanosPerSecond);
const defaultPinnedNanos = Number(120n * bigNanosPerSecond);
const defaultMaxAckPending = 1000;
const defaultMaxWaiting = 512;

/** These record the progress of a command, and are not settings. */
const progressKeys: readonly string[] = [
  ...Object.values(extensionKeys.migration),
  pendingRetentionKey,
];

const storeNames: Readonly<Record<string, string>> = { max_age: "ttl", num_replicas: "replicas" };
const bucketNames: Readonly<Record<string, string>> = {
  ...storeNames,
  max_msgs_per_subject: "history",
  max_msg_size: "max_value_size",
};

export function definitionsText(streams: readonly StoredStream[]): string {
  const entries = streams
    .toSorted((one, other) => byName(one.config, other.config))
    .map(({ config, consumers }) => {
      const { list, fields } = entryOf(creatable(config));
      const written = consumers.map((consumer) => consumerEntryOf(consumer, config)).sort(byName);
      return { list, fields: { ...fields, ...(written.length > 0 && { consumers: written }) } };
    });
  const lists = Map.groupBy(entries, ({ list }) => list);
  const file = listNames.map((name) => [name, lists.get(name)?.map(({ fields }) => fields)]);
  // A file without any list would be invalid.
  return `${definitionsJson(entries.length > 0 ? Object.fromEntries(file) : { streams: [] }, 2)}\n`;
}

function byName(one: JsonObject, other: JsonObject): number {
  return String(one["name"]) < String(other["name"]) ? -1 : 1;
}

/** The server rejects the creation of a sealed stream. */
function creatable(config: JsonObject): JsonObject {
  const settings = Object.entries(ownMetadata(config["metadata"]));
  return {
    ...config,
    ...(hasPendingRetention(config) && { retention: "interest" }),
    sealed: false,
    metadata: Object.fromEntries(settings.filter(([key]) => !progressKeys.includes(key))),
  };
}

/** A bucket or object store that the client libraries would not create is listed as a stream. */
function entryOf(config: JsonObject): Entry {
  const [, prefix, name = ""] = /^(KV|OBJ)_([\w-]+)$/.exec(String(config["name"])) ?? [];
  const bucket = prefix === "KV" ? bucketFieldsOf(name, config) : null;
  if (bucket !== null) {
    return { list: "buckets", fields: bucket };
  }
  const store = objectStoreConfig(name);
  if (prefix === "OBJ" && hasSameInputs(config, store)) {
    return { list: "object_stores", fields: fieldsOf(name, config, store, storeNames) };
  }
  const subjects = isCopy(config) ? [] : [config["name"]];
  return { list: "streams", fields: fieldsOf(config["name"], config, { subjects }, {}) };
}

function bucketFieldsOf(name: string, config: JsonObject): JsonObject | null {
  const history = integerIn(config["max_msgs_per_subject"]);
  // A definition cannot turn off the duplicate window of a bucket.
  if (history < 1n || history > maxHistory || (isCopy(config) && !config["duplicate_window"])) {
    return null;
  }
  for (const written of [withBucketNames(config), config]) {
    const { mirror, sources, max_age } = written;
    const { given, initial } = withBucketOrigins(name, {
      given: { mirror, sources, max_age },
      initial: keyValueConfig(name),
    });
    if (hasSameInputs(config, { ...initial, ...given })) {
      return fieldsOf(name, written, initial, bucketNames);
    }
  }
  return null;
}

function hasSameInputs(one: JsonObject, other: JsonObject): boolean {
  return (["subjects", "mirror", "sources"] as const).every(
    (key) => streamFields[key].print(one[key]) === streamFields[key].print(other[key]),
  );
}

/** `initial` has the values that the kind of entry implies, and `names` its names for fields. */
function fieldsOf(
  name: unknown,
  config: JsonObject,
  initial: JsonObject,
  names: Readonly<Record<string, string>>,
): JsonObject {
  const longest = Number(defaultWindowNanos);
  const window = isLowered(longest, config["max_age"]) ? config["max_age"] : longest;
  const defaults = { num_replicas: 1, duplicate_window: isCopy(config) ? 0 : window, ...initial };
  const { name: _stream, ...fields } = writeFields(config, streamFields, defaults);
  const renamed = Object.entries(fields).map(([key, value]) => [names[key] ?? key, value]);
  return { name, ...Object.fromEntries(renamed) };
}

function consumerEntryOf(config: JsonObject, stream: JsonObject): JsonObject {
  const { [metadataSettings.deadLetterSubject.key]: dead_letter_subject, ...metadata } =
    ownMetadata(config["metadata"]);
  const name = config["durable_name"] || config["name"];
  return writeFields(
    { ...config, name, durable_name: "", metadata, dead_letter_subject },
    consumerFields,
    consumerDefaults(config, stream),
  );
}

/** The values that the server gives a consumer whose definition omits them. */
function consumerDefaults(config: JsonObject, stream: JsonObject): JsonObject {
  const { ack_policy, backoff, deliver_subject, priority_policy } = config;
  const limits = isJsonObject(stream["consumer_limits"]) ? stream["consumer_limits"] : {};
  const waitsForAcks = ack_policy === "explicit" || ack_policy === "all";
  const [firstBackoff]: unknown[] = Array.isArray(backoff) ? backoff : [];
  return {
    ack_policy: "explicit",
    ack_wait: firstBackoff ?? (waitsForAcks ? defaultAckWaitNanos : 0),
    max_waiting: deliver_subject ? 0 : defaultMaxWaiting,
    max_ack_pending:
      limits["max_ack_pending"] || (ack_policy === "none" ? 0 : defaultMaxAckPending),
    inactive_threshold: limits["inactive_threshold"],
    priority_timeout: priority_policy === "pinned_client" ? defaultPinnedNanos : 0,
  };
}
