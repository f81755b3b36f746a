// Declares the keys of the mqtt block, apart from those that it shares with the websocket block.

import type { Diagnostics } from "../sections/diagnostics.ts";
import {
  booleanOf,
  durationOf,
  integerBetween,
  integerOf,
  stringOrNull,
} from "../sections/expect.ts";
import { formatDuration } from "../syntax/quantity.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { defaultsOf, formatPlain, type Key, type KeyTable, type ValuesOf } from "./key-table.ts";
import { type ClientListenerOptions, defaultClientListener } from "./listen-options.ts";

/**
 * Unless stated otherwise, 0 or null means "not set". Reloaded values apply to new connections,
 * except for those about queues.
 */
class MqttKeys {
  /** Only reported. Messages are redelivered when a session is resumed, never by a timer. */
  readonly ackWaitMillis: Key<number> = {
    names: "ack_wait ackwait",
    read: ackWaitOf,
    default: 0,
    reload: "apply",
    format: formatDuration,
  };
  /** The number of unacknowledged QoS 1 and 2 messages that one client is sent. */
  readonly maxAckPending: Key<number> = {
    names: "max_ack_pending max_pending max_inflight",
    read: twoBytesOf,
    default: 0,
    reload: "apply",
    format: formatPlain,
  };
  readonly streamReplicas: Key<number> = {
    names: "stream_replicas",
    read: (node) => integerOf(node),
    default: 0,
    reload: "apply",
    format: formatPlain,
  };
  /** The longest time for which the session of a disconnected client is kept. */
  readonly inactiveThresholdMillis: Key<number> = {
    names: "consumer_inactive_threshold consumer_auto_cleanup",
    read: (node, diagnostics) => durationOf(node, "consumer_inactive_threshold", diagnostics),
    default: 0,
    reload: "apply",
    format: formatDuration,
  };
  /** The longest keep-alive interval that a version 5 client may use. */
  readonly maxKeepaliveSeconds: Key<number> = {
    names: "max_keepalive",
    read: twoBytesOf,
    default: 0,
    reload: "apply",
    format: formatPlain,
  };
  /** The time for which the persistent session of a disconnected version 3 client is kept. */
  readonly sessionExpiryMillis: Key<number> = {
    names: "session_expiry",
    read: (node, diagnostics) => durationOf(node, "session_expiry", diagnostics),
    default: 0,
    reload: "apply",
    format: formatDuration,
  };
  readonly maxSessionQueueBytes: Key<number> = {
    names: "max_session_queue",
    read: queueBytesOf,
    default: 0,
    reload: "apply",
    format: formatPlain,
  };
  readonly maxAccountQueueBytes: Key<number> = {
    names: "max_account_queue",
    read: queueBytesOf,
    default: 0,
    reload: "apply",
    format: formatPlain,
  };
  /**
   * Whether a version 3 publisher is disconnected instead of acknowledged when a full queue drops
   * its message.
   */
  readonly disconnectsOnFullQueue: Key<boolean> = {
    names: "disconnect_on_full_queue",
    read: booleanOf,
    default: false,
    reload: "apply",
    format: formatPlain,
  };
  /** How long a client waits for JetStream before it is disconnected. */
  readonly apiTimeoutMillis: Key<number> = {
    names: "js_api_timeout api_timeout",
    read: (node, diagnostics) => durationOf(node, "js_api_timeout", diagnostics),
    default: 0,
    reload: "restart",
  };
  /** The JetStream domain that stores sessions and retained messages. */
  readonly domain: Key<string | null> = {
    names: "js_domain",
    read: stringOrNull,
    default: null,
    reload: "restart",
  };
  readonly rejectsQos2Publish: Key<boolean> = {
    names: "reject_qos2_publish",
    read: booleanOf,
    default: false,
    reload: "restart",
  };
  readonly downgradesQos2Subscribe: Key<boolean> = {
    names: "downgrade_qos2_subscribe",
    read: booleanOf,
    default: false,
    reload: "restart",
  };
}

export interface MqttOptions extends ClientListenerOptions, ValuesOf<MqttKeys> {}

export const mqttKeys: KeyTable<ValuesOf<MqttKeys>> = new MqttKeys();

export const defaultMqttOptions: MqttOptions = {
  ...defaultClientListener,
  ...defaultsOf(mqttKeys),
};

function ackWaitOf(node: ConfigNode, diagnostics: Diagnostics): number {
  const millis = durationOf(node, "ack_wait", diagnostics);
  diagnostics.noEffect(node, "messages are sent again only when a session is resumed");
  return millis;
}

function twoBytesOf(node: ConfigNode): number {
  return integerBetween(node, 0, 0xffff);
}

function queueBytesOf(node: ConfigNode): number {
  return integerBetween(node, 1, Number.MAX_SAFE_INTEGER);
}
