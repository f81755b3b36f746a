// Decodes the mqtt block. Every key of nats-server is accepted; those that configure its consumers
// have no effect.

import { defaultMqttOptions, type MqttOptions, mqttKeys } from "../options/mqtt-options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { type BlockKeys, decodersOf, readBlock, type Writable } from "./block-keys.ts";
import { listenerKeys, listening } from "./client-listener.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { type Draft, noteHost } from "./draft.ts";
import { booleanOf } from "./expect.ts";
import { isOff } from "./unsupported.ts";

const withoutConsumers = "MQTT sessions use no consumers";

const readers: BlockKeys<MqttOptions> = {
  ...listenerKeys,
  ...decodersOf(mqttKeys),
  consumer_replicas: (_reading, node, diagnostics) => {
    diagnostics.noEffect(node, withoutConsumers);
  },
  consumer_memory_storage: (_reading, node, diagnostics) => {
    booleanOf(node);
    diagnostics.noEffect(node, withoutConsumers);
  },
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
