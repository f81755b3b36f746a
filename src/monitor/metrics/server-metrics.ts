// Produces the server-wide metrics. Most are the numbers of /varz and /subsz, named as the
// Prometheus NATS exporter names them.

import { bigNanosPerMilli, millisPerSecond, nanosPerSecond } from "../../base/time-units.ts";
import { goJson } from "../../formats/go-json.ts";
import { checkNames } from "../diagnosis/checks.ts";
import type { LocalDiagnosis } from "../diagnosis/local-diagnosis.ts";
import { type HealthzOptions, healthz, plainHealthz } from "../pages/healthz.ts";
import { statsBody } from "../pages/subsz.ts";
import { type RequestCounts, varz } from "../pages/varz.ts";
import { windowOf } from "../pages/window.ts";
import { labelled } from "./exposition.ts";
import type { Scrape } from "./scrape.ts";

const unnameable = /\W/;
/** String fields that are exported as labels. */
const labelKeys: ReadonlySet<string> = new Set([
  ...["server_id", "server_name", "version", "domain", "leader", "name"],
]);

export function* serverMetrics(scrape: Scrape, requests: RequestCounts): Generator<string> {
  const { view, core } = scrape;
  const page: unknown = JSON.parse(goJson(varz(view, requests)));
  yield* pageMetrics(scrape, `${core}_varz`, page);
  yield scrape.single(
    `${core}_varz_start`,
    "Server start time, in milliseconds since the Unix epoch",
    millis(view.startNanos),
  );
  yield scrape.single(
    `${core}_varz_config_load_time`,
    "Time of the last configuration load, in milliseconds since the Unix epoch",
    millis(view.configLoadNanos()),
  );
  const { id, name } = view.identity();
  // `total` counts the listed subscriptions, and the exporter requests no list.
  const subsz = { server_id: id, ...statsBody(view.interest()), total: 0 };
  yield* pageMetrics(scrape, `${core}_subsz`, subsz);
  yield* windowMetrics(scrape, `${core}_subsz`);
  yield* pageMetrics(scrape, `${core}_routez`, { server_id: id, server_name: name });
  yield* healthMetrics(scrape, "healthz", {});
  yield* healthMetrics(scrape, "healthz_js_enabled_only", { isEnabledOnly: true });
  yield* healthMetrics(scrape, "healthz_js_server_only", { isServerOnly: true });
  yield* processMetrics(scrape);
  yield* memoryMetrics(scrape);
  yield* schedulerMetrics(scrape);
  yield* throttlingMetrics(scrape);
  yield* oidcMetrics(scrape);
  yield* httpGatewayMetrics(scrape);
}

function oidcMetrics({ exposition, view, serverLabel }: Scrape): Generator<string> {
  return exposition.table(
    "midge_oidc_",
    {
      provider_up: [
        "1 if the last attempt to load the keys of the OIDC issuer succeeded, and 0 if it failed",
        ({ error, isLoading }) => (isLoading ? null : Number(error === null)),
      ],
      keys: ["Cached signing keys of the OIDC issuer", ({ keys }) => keys],
    },
    view.oidcIssuers(),
    ({ issuer }) => `${serverLabel},${labelled({ issuer })}`,
  );
}

function* httpGatewayMetrics(scrape: Scrape): Generator<string> {
  const gateway = scrape.view.httpGateway();
  if (gateway === null) {
    return;
  }
  yield scrape.single(
    "midge_http_gateway_sessions",
    "Client connections of the HTTP gateway",
    gateway.sessions,
  );
  yield scrape.single(
    "midge_http_gateway_event_streams",
    "Open event streams",
    gateway.eventStreams,
  );
  yield* scrape.exposition.table(
    "midge_http_gateway_",
    { responses: ["Responses of the HTTP gateway", ([, count]) => count, "counter"] },
    [...gateway.responses],
    ([status]) => `${scrape.serverLabel},${labelled({ status: `${status}` })}`,
  );
}

function* schedulerMetrics(scrape: Scrape): Generator<string> {
  const { jobs, oldest } = scrape.view.jobs();
  yield scrape.single("midge_scheduler_jobs", "Unfinished jobs that run in steps", jobs);
  // Prometheus reserves the label `job`.
  yield scrape.exposition.single(
    `${scrape.serverLabel},${labelled({ kind: oldest?.name ?? "none" })}`,
    "midge_scheduler_oldest_job_seconds",
    "Age of the oldest unfinished job",
    Math.round(oldest?.ageMillis ?? 0) / millisPerSecond,
  );
}

function* memoryMetrics(scrape: Scrape): Generator<string> {
  const { limitBytes, uses } = scrape.view.memory();
  yield scrape.single("midge_memory_limit_bytes", "The memory budget, in bytes", limitBytes);
  yield* scrape.exposition.table(
    "midge_memory_",
    { used_bytes: ["Memory that counts towards the budget, by its use", ({ bytes }) => bytes] },
    uses,
    ({ use }) => `${scrape.serverLabel},${labelled({ use })}`,
  );
  const { heapBytes, wasmBytes, wasmPeakBytes } = scrape.view.runtimeMemory();
  yield scrape.single("midge_heap_bytes", "JavaScript heap without buffers, in bytes", heapBytes);
  yield scrape.single("midge_wasm_used_bytes", "Allocated WASM memory, in bytes", wasmBytes);
  yield scrape.single("midge_wasm_peak_bytes", "WASM memory ever used, in bytes", wasmPeakBytes);
}

function* throttlingMetrics(scrape: Scrape): Generator<string> {
  const { throttledConnections, throttledMillis, rejectedMessages, droppedMessages } =
    scrape.view.throttling();
  yield scrape.single(
    "midge_throttled_connections",
    "Clients that are waiting for a rate limit",
    throttledConnections,
  );
  yield scrape.single(
    "midge_throttled_seconds",
    "Time that clients have waited for rate limits, in seconds",
    throttledMillis / millisPerSecond,
    "counter",
  );
  yield scrape.single(
    "midge_throttled_rejected_messages",
    "Stream publishes that were rejected because they waited too long for a rate limit",
    rejectedMessages,
    "counter",
  );
  yield scrape.single(
    "midge_throttled_dropped_messages",
    "Messages that were dropped while they waited for a rate limit",
    droppedMessages,
    "counter",
  );
}

/**
 * The default pagination of an endpoint, which the exporter reports like any other number in the
 * response.
 */
export function* windowMetrics(scrape: Scrape, prefix: string): Generator<string> {
  for (const [key, value] of Object.entries(windowOf(0, 0))) {
    yield scrape.single(`${prefix}_${key}`, `Default ${key} of the endpoint's list`, value);
  }
}

function* healthMetrics(
  { view, core, exposition, serverLabel }: Scrape,
  check: string,
  options: Partial<HealthzOptions>,
): Generator<string> {
  const { status } = healthz(view, { ...plainHealthz, ...options }).body;
  const isWell = status === "ok";
  const name = `${core}_${check}_status`;
  const labels = `${serverLabel},${labelled({ value: status })}`;
  yield exposition.single(serverLabel, name, "0 if healthy, 1 if unhealthy", Number(!isWell));
  yield exposition.single(labels, `${name}_value`, "1 if healthy, 0 if unhealthy", Number(isWell));
}

/** Uses the standard Prometheus process metric names. */
function* processMetrics(scrape: Scrape): Generator<string> {
  const { cpuSeconds, residentBytes } = scrape.view.process();
  yield scrape.single("process_cpu_seconds", "CPU time used, in seconds", cpuSeconds, "counter");
  yield scrape.single("process_resident_memory_bytes", "Resident memory, in bytes", residentBytes);
  yield scrape.single(
    "process_start_time_seconds",
    "Server start time, in seconds since the Unix epoch",
    Number(scrape.view.startNanos) / nanosPerSecond,
  );
}

/**
 * Exports an endpoint's numbers, and the strings in `labelKeys` as labels, each named after its
 * JSON path.
 */
function* pageMetrics(scrape: Scrape, prefix: string, page: unknown): Generator<string> {
  const numbers: string[] = [];
  for (const [name, value] of flattened(prefix, page)) {
    if (typeof value === "number") {
      numbers.push(scrape.single(name, name, value));
    } else {
      yield scrape.exposition.single(`${scrape.serverLabel},${labelled({ value })}`, name, name, 1);
    }
  }
  yield* numbers;
}

function* flattened(
  prefix: string,
  value: unknown,
): Generator<readonly [name: string, value: number | string]> {
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    return;
  }
  for (const [key, member] of Object.entries(value)) {
    const name = `${prefix}_${key}`.replaceAll("/", "_").replace(/_{2,}/g, "_").replace(/_$/, "");
    // Keys chosen by users must not become metric names.
    if (key === "metadata" || unnameable.test(name)) {
      continue;
    }
    if (typeof member === "number" || (typeof member === "string" && labelKeys.has(key))) {
      yield [name, member];
    } else {
      yield* flattened(name, member);
    }
  }
}

function millis(nanos: bigint): number {
  return Number(nanos / bigNanosPerMilli);
}

/**
 * Produces the metrics that the alert rules use: the number of findings of each check, and which
 * servers of the cluster are up.
 */
export function* diagnosisMetrics(
  { exposition, serverLabel }: Scrape,
  diagnosis: LocalDiagnosis,
): Generator<string> {
  const counts = new Map<string, number>();
  const run = diagnosis.run(({ check, severity }) => {
    const key = `${check} ${severity}`;
    counts.set(key, (counts.get(key) ?? 0) + 1);
  });
  while (run.next().done !== true) {
    yield "";
  }
  yield* exposition.table(
    "midge_",
    {
      diagnostics: [
        "Current findings of this check on this server, as listed by the doctor command",
        ({ check, severity }) => counts.get(`${check} ${severity}`) ?? 0,
      ],
    },
    checkNames.flatMap((check) => ["error", "warning"].map((severity) => ({ check, severity }))),
    (row) => `${serverLabel},${labelled(row)}`,
  );
  const help = "0 if this server considers another server of the cluster to be down";
  yield* exposition.table(
    "midge_peer_",
    {
      up: [
        help,
        ({ state, isJetStreamStopped }) => Number(state !== "down" && !isJetStreamStopped),
      ],
    },
    diagnosis.roster.others(),
    ({ name }) => `${serverLabel},${labelled({ peer: name })}`,
  );
}
