// Defines the status of an ordered consumer, and its two forms in consumer info: the field
// `key_order`, and entries in the metadata for client libraries that drop unknown fields.

import { extensionKeys } from "../../../formats/extension-keys.ts";
import { omitEmpty } from "../../../formats/go-json.ts";
import { isJsonObject, type JsonObject, parseJson } from "../../../formats/json-fields.ts";

/** The most keys that consumer info lists as longest blocked. */
export const maxKeysShown = 10;
/** A longer key is truncated in consumer info. */
const maxShownKeyLength = 256;

type Metadata = Readonly<Record<string, string>>;

const names = extensionKeys.orderStatus;

/** A key whose later messages wait for the message with this sequence. */
export interface BusyKey {
  readonly key: string;
  readonly sequence: number;
  readonly state: "in_flight" | "blocked" | "dead_letter";
  readonly deliveries: number;
  readonly backlogged: number;
  /** The time since the message was first delivered, or since the consumer was last started. */
  readonly seconds: number;
  /**
   * The subject on which an operator retries or skips a blocked message. "" in the other states.
   */
  readonly ackSubject: string;
}

export interface KeyOrderStatus {
  readonly keysInFlight: number;
  readonly backlogged: number;
  readonly blockedKeys: number;
  /** Describes the limit that stops the consumer from reading further, or "". */
  readonly limit: string;
  /** Blocked keys come first, then keys with backlogged messages. Both are oldest first. */
  readonly longestBlocked: readonly BusyKey[];
}

export function shownKey(key: string): string {
  return key.length > maxShownKeyLength
    ? `${key.slice(0, maxShownKeyLength).toWellFormed()}...`
    : key;
}

export function busyKeyJson(one: BusyKey): JsonObject {
  return {
    key: one.key,
    seq: one.sequence,
    state: one.state,
    deliveries: one.deliveries,
    held: one.backlogged,
    seconds: one.seconds,
    ack_subject: one.ackSubject === "" ? undefined : one.ackSubject,
  };
}

export function orderStatusJson(status: KeyOrderStatus): JsonObject {
  return {
    status: "active",
    keys_in_flight: status.keysInFlight,
    held: status.backlogged,
    blocked_keys: status.blockedKeys,
    limit: omitEmpty(status.limit),
    longest_blocked: omitEmpty(status.longestBlocked.map(busyKeyJson)),
  };
}

/** Returns the metadata entries that report the status. */
export function orderStatusMetadata(status: KeyOrderStatus): Metadata {
  const keys = status.longestBlocked.map(busyKeyJson);
  return {
    [names.status]: "active",
    [names.keysInFlight]: String(status.keysInFlight),
    [names.backlogged]: String(status.backlogged),
    [names.blockedKeys]: String(status.blockedKeys),
    ...(status.limit === "" ? {} : { [names.limit]: status.limit }),
    ...(keys.length === 0 ? {} : { [names.longestBlocked]: JSON.stringify(keys) }),
  };
}

/**
 * Removes the text of the keys of an ordered or fair consumer from its info, for readers outside
 * the consumer's account and the system account.
 */
export function withoutOrderingKeys(full: JsonObject): JsonObject {
  const info = withoutKeysIn(full, "key_order", "longest_blocked", names.longestBlocked);
  return withoutKeysIn(info, "fair", "top_keys", extensionKeys.fairStatus.topKeys);
}

/** The keys are listed in `list` of the status `field`, and again in the metadata `entry`. */
function withoutKeysIn(full: JsonObject, field: string, list: string, entry: string): JsonObject {
  const status = full[field];
  const info = isJsonObject(status)
    ? { ...full, [field]: { ...status, [list]: omitEmpty(redacted(status[list])) } }
    : full;
  const { config } = info;
  const metadata = isJsonObject(config) ? config["metadata"] : undefined;
  if (!isJsonObject(config) || !isJsonObject(metadata) || !(entry in metadata)) {
    return info;
  }
  const parsed = parseJson(String(metadata[entry]));
  const keys = redacted(parsed.ok ? parsed.value : null);
  const shown = { ...metadata, [entry]: JSON.stringify(keys) };
  return { ...info, config: { ...config, metadata: shown } };
}

function redacted(keys: unknown): readonly JsonObject[] {
  return Array.isArray(keys)
    ? keys.filter(isJsonObject).map((one) => ({ ...one, key: undefined }))
    : [];
}
