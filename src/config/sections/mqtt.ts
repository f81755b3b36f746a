// Decodes the mqtt block. Every key of nats-server is accepted; those that configure its consumers have no effect.

import { defaultMqttOptions, type MqttOptions } from "../options/mqtt-options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import {
  aliases,
  type BlockKey,
  type BlockKeys,
  field,
  readBlock,
  type Writable,
} from "./block-keys.ts";
import { listenerKeys, listening } from "./client-listener.ts";
import type { Diagnostics } from "./diagnostics.ts";
import type { Draft } from "./draft.ts";
import { booleanOf, durationOf, integerBetween, integerOf, stringOrNull } from "./expect.ts";
import { isOff } from "./unsupported.ts";

type MqttKey = BlockKey<MqttOptions>;

function duration(
  names: string,
  name: "apiTimeoutMillis" | "inactiveThresholdMillis",
): BlockKeys<MqttOptions> {
  return aliases<MqttKey>(names, (reading, node, diagnostics) => {
    reading[name] = durationOf(node, names.split(" ")[0] ?? "", diagnostics);
  });
}

const withoutConsumers = "MQTT sessions use no consumers";
const twoBytes = (node: ConfigNode): number => integerBetween(node, 0, 0xffff);

const readers: BlockKeys<MqttOptions> = {
  ...listenerKeys,
  ...aliases<MqttKey>("ack_wait ackwait", (reading, node, diagnostics) => {
    reading.ackWaitMillis = durationOf(node, "ack_wait", diagnostics);
    diagnostics.noEffect(node, "messages are sent again only when a session is resumed");
  }),
  ...duration("js_api_timeout api_timeout", "apiTimeoutMillis"),
  ...duration("consumer_inactive_threshold consumer_auto_cleanup", "inactiveThresholdMillis"),
  ...aliases<MqttKey>("max_ack_pending max_pending max_inflight", field("maxAckPending", twoBytes)),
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
export function readMqtt(node: ConfigNode, draft: Draft, diagnostics: Diagnostics): void {
  const options: Writable<MqttOptions> = { ...defaultMqttOptions };
  if (!isOff(node)) {
    readBlock(node, readers, options, diagnostics);
  }
  draft.mqtt = listening(options);
}
