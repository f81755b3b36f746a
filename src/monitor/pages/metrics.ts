// Renders /metrics for Prometheus-compatible collectors. The response is generated while it is
// being sent.

import type { HistogramView } from "../../base/histogram.ts";
import type { MqttAccountStatus } from "../../mqtt/mqtt-broker.ts";
import type { HttpResponse } from "../../ports/http.ts";
import type { LocalDiagnosis } from "../diagnosis/local-diagnosis.ts";
import { connectionMetrics } from "../metrics/connection-metrics.ts";
import { type Columns, Exposition, inSeconds, labelled } from "../metrics/exposition.ts";
import { jetStreamMetrics } from "../metrics/jetstream-metrics.ts";
import type { LoadTotals } from "../metrics/load-metrics.ts";
import { type MetricsOptions, Scrape } from "../metrics/scrape.ts";
import { diagnosisMetrics, serverMetrics } from "../metrics/server-metrics.ts";
import type { ServerView } from "../server-view.ts";
import type { RequestCounts } from "./varz.ts";

/** The inputs that come from the monitoring port rather than from the ServerView. */
export interface MetricsRequest {
  readonly requests: RequestCounts;
  readonly loopDelays: HistogramView | null;
  readonly loadTotals: LoadTotals | null;
  readonly diagnosis: LocalDiagnosis | null;
  readonly accept: string;
}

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

export function metricsPage(
  view: ServerView,
  options: MetricsOptions,
  request: MetricsRequest,
): HttpResponse {
  const exposition = new Exposition(request.accept);
  const scrape = new Scrape(view, options, exposition);
  return {
    status: 200,
    contentType: exposition.contentType,
    body: everything(scrape, request),
  };
}

function* everything(
  scrape: Scrape,
  { requests, loopDelays, loadTotals, diagnosis }: MetricsRequest,
): Generator<string> {
  const { exposition, leftOut, serverLabel } = scrape;
  yield* serverMetrics(scrape, requests);
  if (loopDelays !== null) {
    const name = "midge_event_loop_delay_seconds";
    const help = "Event loop lag: how long a message could have waited to be processed";
    yield* exposition.histogram(name, help, [{ labels: serverLabel, view: inSeconds(loopDelays) }]);
  }
  yield* loadTotals?.metrics(scrape) ?? [];
  yield* connectionMetrics(scrape);
  yield* jetStreamMetrics(scrape);
  yield* mqttMetrics(scrape);
  yield* diagnosis === null ? [] : diagnosisMetrics(scrape, diagnosis);
  const help = "Rows omitted because they exceed the limit that the collector requested";
  yield* exposition.table(
    "midge_metrics_",
    { left_out: [help, ([, count]) => count] },
    leftOut,
    ([kind]) => `${serverLabel},${labelled({ kind })}`,
  );
  yield exposition.end();
}

/** Produces the MQTT metrics of each account that uses MQTT. */
function mqttMetrics(scrape: Scrape): Generator<string> {
  const { accounts } = scrape.view.mqtt();
  const rows = accounts.length === 0 ? [] : scrape.limited("mqtt", accounts);
  return scrape.exposition.table(
    "midge_mqtt_",
    columns,
    rows,
    ({ account }) => `${scrape.serverLabel},${scrape.accountLabels(account)}`,
  );
}
