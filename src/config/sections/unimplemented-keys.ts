// Lists the nats-server configuration keys for features that Midge does not implement, with the keys of their blocks. When a
// feature is implemented, its row is replaced by a decoder.

export interface UnimplementedKey {
  /** The valid keys of its block. Null if the value is not a block, or is a block with arbitrary keys. */
  readonly blockKeys: ReadonlySet<string> | null;
  /** Whether an empty block leaves the feature disabled. */
  readonly isOffWhenEmpty: boolean;
}

const listener = "listen host net port tls authorization authentication no_auth_user";

const mqtt = block(
  `${listener} ack_wait ackwait js_api_timeout api_timeout max_ack_pending max_pending max_inflight js_domain
  stream_replicas consumer_replicas consumer_memory_storage consumer_inactive_threshold consumer_auto_cleanup
  reject_qos2_publish downgrade_qos2_subscribe`,
  true,
);

const value: UnimplementedKey = { blockKeys: null, isOffWhenEmpty: false };

export const unimplementedTopKeys: ReadonlyMap<string, UnimplementedKey> = new Map([
  ...rows(value, "max_connect_line allowed_algorithms"),
  ...rows(mqtt, "mqtt"),
]);

function block(keys: string, isOffWhenEmpty: boolean): UnimplementedKey {
  return { blockKeys: new Set(keys.split(/\s+/)), isOffWhenEmpty };
}

function rows(key: UnimplementedKey, names: string): readonly [string, UnimplementedKey][] {
  return names.split(" ").map((name) => [name, key]);
}
