// Produces the MQTT metrics of each account that uses MQTT.

import type { MqttAccountStatus } from "../../mqtt/mqtt-broker.ts";
import type { Column } from "./exposition.ts";
import type { Scrape } from "./scrape.ts";

const columns: readonly Column<MqttAccountStatus>[] = [
  {
    name: "midge_mqtt_connections",
    help: "MQTT clients connected to this server",
    value: (row) => row.connections,
  },
  {
    name: "midge_mqtt_sessions",
    help: "Persistent MQTT sessions in the cluster, connected or not",
    value: (row) => row.sessions,
  },
  {
    name: "midge_mqtt_queued_messages",
    help: "Unacknowledged QoS 1 and 2 messages of persistent MQTT sessions",
    value: (row) => row.queuedMessages,
  },
  {
    name: "midge_mqtt_queued_bytes",
    help: "Memory that the messages of persistent MQTT sessions use",
    value: (row) => row.queuedBytes,
  },
  {
    name: "midge_mqtt_dropped_messages",
    type: "counter",
    help: "Messages dropped because the queue of a persistent MQTT session was full",
    value: (row) => row.droppedMessages,
  },
];

export function mqttMetrics(scrape: Scrape): Generator<string> {
  const { accounts } = scrape.view.mqtt();
  const rows = accounts.length === 0 ? [] : scrape.limited("mqtt", accounts);
  return scrape.exposition.table(
    columns,
    rows,
    ({ account }) => `${scrape.serverLabel},${scrape.accountLabels(account)}`,
  );
}
