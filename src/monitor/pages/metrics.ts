// Renders /metrics for Prometheus-compatible collectors. The response is generated while it is being sent.

import type { HistogramView } from "../../base/histogram.ts";
import type { HttpResponse } from "../../ports/http.ts";
import type { LocalDiagnosis } from "../diagnosis/local-diagnosis.ts";
import { connectionMetrics } from "../metrics/connection-metrics.ts";
import { Exposition, inSeconds, labelled } from "../metrics/exposition.ts";
import { jetStreamMetrics } from "../metrics/jetstream-metrics.ts";
import { mqttMetrics } from "../metrics/mqtt-metrics.ts";
import { type MetricsOptions, Scrape } from "../metrics/scrape.ts";
import { diagnosisMetrics, serverMetrics } from "../metrics/server-metrics.ts";
import type { ServerView } from "../server-view.ts";
import type { RequestCounts } from "./varz.ts";

/** The inputs that come from the monitoring port rather than from the ServerView. */
export interface MetricsRequest {
  readonly requests: RequestCounts;
  readonly loopDelays: HistogramView | null;
  readonly diagnosis: LocalDiagnosis | null;
  readonly accept: string;
}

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
  { requests, loopDelays, diagnosis }: MetricsRequest,
): Generator<string> {
  const { exposition, leftOut, serverLabel } = scrape;
  yield* serverMetrics(scrape, requests);
  if (loopDelays !== null) {
    const name = "midge_event_loop_delay_seconds";
    const help = "Event loop lag: how long a message could have waited to be processed";
    yield* exposition.histogram(name, help, [{ labels: serverLabel, view: inSeconds(loopDelays) }]);
  }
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
