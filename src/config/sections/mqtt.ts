// Decodes the mqtt block. Every key of nats-server is accepted; those that configure its consumers
// have no effect.

import { defaultMqttOptions, type MqttOptions } from "../options/mqtt-options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import {
  aliases,
  type BlockKeys,
  duration,
  field,
  readBlock,
  type Writable,
} from "./block-keys.ts";
import { listenerKeys, listening } from "./client-listener.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { type Draft, noteHost } from "./draft.ts";
import { booleanOf, durationOf, integerBetween, integerOf, stringOrNull } from "./expect.ts";
import { isOff } from "./unsupported.ts";

const withoutConsumers = "MQTT sessions use no consumers";
const twoBytes = (node: ConfigNode): number => integerBetween(node, 0, 0xffff);
const queueBytes = (node: ConfigNode): number => integerBetween(node, 1, Number.MAX_SAFE_INTEGER);

const readers: BlockKeys<MqttOptions> = {
  ...listenerKeys,
  ...aliases("ack_wait ackwait", (reading, node, diagnostics) => {
    reading.ackWaitMillis = durationOf(node, "ack_wait", diagnostics);
    diagnostics.noEffect(node, "messages are sent again only when a session is resumed");
  }),
  ...aliases("js_api_timeout api_timeout", duration("apiTimeoutMillis", "js_api_timeout")),
  ...aliases(
    "consumer_inactive_threshold consumer_auto_cleanup",
    duration("inactiveThresholdMillis", "consumer_inactive_threshold"),
  ),
  ...aliases("max_ack_pending max_pending max_inflight", field("maxAckPending", twoBytes)),
  session_expiry: duration("sessionExpiryMillis", "session_expiry"),
  max_session_queue: field("maxSessionQueueBytes", queueBytes),
  max_account_queue: field("maxAccountQueueBytes", queueBytes),
  disconnect_on_full_queue: field("disconnectsOnFullQueue", booleanOf),
  js_domain: field("domain", stringOrNull),
  stream_replicas: field("streamReplicas", (node) => integerOf(node)),
  consumer_replicas: (_reading, node, diagnostics) => {
    diagnostics.noEffect(node, withoutConsumers);
  },
  consumer_memory_storage: (_reading, node, diagnostics) => {
    booleanOf(node);
    diagnostics.noEffect(node, withoutConsumers);
  },
  reject_qos2_publish: field("rejectsQos2Publish", booleanOf),
  downgrade_qos2_subscribe: field("downgradesQos2Subscribe", booleanOf),
  max_keepalive: field("maxKeepaliveSeconds", twoBytes),
};

/** As in nats-server, there is no listener without a port. `false` and null also leave MQTT off. */
export function readMqtt(draft: Draft, node: ConfigNode, diagnostics: Diagnostics): void {
  const options: Writable<MqttOptions> = { ...defaultMqttOptions };
  if (!isOff(node)) {
    readBlock(node, readers, options, diagnostics);
  }
  noteHost(draft, "mqtt", options.host);
  draft.mqtt = listening(options);
}
