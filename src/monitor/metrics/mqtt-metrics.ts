// Produces the MQTT metrics of each account that uses MQTT.

import type { MqttAccountStatus } from "../../mqtt/mqtt-broker.ts";
import type { Columns } from "./exposition.ts";
import type { Scrape } from "./scrape.ts";

const columns: Columns<MqttAccountStatus> = {
  connections: ["MQTT clients connected to this server", (row) => row.connections],
  sessions: ["Persistent MQTT sessions in the cluster, connected or not", (row) => row.sessions],
  queued_messages: [
    "Unacknowledged QoS 1 and 2 messages of persistent MQTT sessions",
    (row) => row.queuedMessages,
  ],
  queued_bytes: [
    "Memory that the messages of persistent MQTT sessions use",
    (row) => row.queuedBytes,
  ],
  dropped_messages: [
    "Messages dropped because the queue of a persistent MQTT session was full",
    (row) => row.droppedMessages,
    "counter",
  ],
};

export function mqttMetrics(scrape: Scrape): Generator<string> {
  const { accounts } = scrape.view.mqtt();
  const rows = accounts.length === 0 ? [] : scrape.limited("mqtt", accounts);
  return scrape.exposition.table(
    "midge_mqtt_",
    columns,
    rows,
    ({ account }) => `${scrape.serverLabel},${scrape.accountLabels(account)}`,
  );
}
