// Produces the server-wide metrics. Most are the numbers of /varz and /subsz, named as the Prometheus NATS exporter names them.

import { bigNanosPerMilli, nanosPerSecond } from "../../base/time-units.ts";
import { goJson } from "../../formats/go-json.ts";
import { checkNames } from "../diagnosis/diagnostic.ts";
import type { LocalDiagnosis } from "../diagnosis/local-diagnosis.ts";
import { type HealthzOptions, healthz, plainHealthz } from "../pages/healthz.ts";
import { statsBody } from "../pages/subsz.ts";
import { type RequestCounts, varz } from "../pages/varz.ts";
import { windowOf } from "../pages/window.ts";
import { type Column, labelled } from "./exposition.ts";
import type { Scrape } from "./scrape.ts";

const unnameable = /\W/;
/** String fields that are exported as labels. */
const labelKeys: ReadonlySet<string> = new Set([
  ...["server_id", "server_name", "version", "domain", "leader", "name"],
]);

export function* serverMetrics(scrape: Scrape, requests: RequestCounts): Generator<string> {
  const { view, core, exposition, serverLabel } = scrape;
  const page: unknown = JSON.parse(goJson(varz(view, requests)));
  yield* pageMetrics(scrape, `${core}_varz`, page);
  const times: readonly Column<void>[] = [
    {
      name: `${core}_varz_start`,
      help: "Server start time, in milliseconds since the Unix epoch",
      value: () => millis(view.startNanos),
    },
    {
      name: `${core}_varz_config_load_time`,
      help: "Time of the last configuration load, in milliseconds since the Unix epoch",
      value: () => millis(view.configLoadNanos()),
    },
  ];
  yield* exposition.numbers(times, serverLabel);
  const { id, name } = view.identity();
  // `total` counts the listed subscriptions, and the exporter requests no list.
  const subsz = { server_id: id, ...statsBody(view.interest()), total: 0 };
  yield* pageMetrics(scrape, `${core}_subsz`, subsz);
  yield* exposition.numbers(windowColumns(`${core}_subsz`), serverLabel);
  yield* pageMetrics(scrape, `${core}_routez`, { server_id: id, server_name: name });
  yield* healthMetrics(scrape, "healthz", {});
  yield* healthMetrics(scrape, "healthz_js_enabled_only", { isEnabledOnly: true });
  yield* healthMetrics(scrape, "healthz_js_server_only", { isServerOnly: true });
  yield* processMetrics(scrape);
}

/** The default pagination of an endpoint, which the exporter reports like any other number in the response. */
export function windowColumns(prefix: string): readonly Column<void>[] {
  return Object.entries(windowOf(0, 0)).map(([key, value]) => ({
    name: `${prefix}_${key}`,
    help: `Default ${key} of the endpoint's list`,
    value: () => value,
  }));
}

function* healthMetrics(
  { view, core, exposition, serverLabel }: Scrape,
  check: string,
  options: Partial<HealthzOptions>,
): Generator<string> {
  const { status } = healthz(view, { ...plainHealthz, ...options }).body;
  const isWell = status === "ok";
  const state: Column<void> = {
    name: `${core}_${check}_status`,
    help: "0 if healthy, 1 if unhealthy",
    value: () => Number(!isWell),
  };
  const named: Column<void> = {
    name: `${core}_${check}_status_value`,
    help: "1 if healthy, 0 if unhealthy",
    value: () => Number(isWell),
  };
  yield* exposition.numbers([state], serverLabel);
  yield* exposition.numbers([named], `${serverLabel},${labelled({ value: status })}`);
}

/** Uses the standard Prometheus process metric names. */
function* processMetrics({ view, exposition, serverLabel }: Scrape): Generator<string> {
  const { cpuSeconds, residentBytes } = view.process();
  const columns: readonly Column<void>[] = [
    {
      name: "process_cpu_seconds",
      type: "counter",
      help: "CPU time used, in seconds",
      value: () => cpuSeconds,
    },
    {
      name: "process_resident_memory_bytes",
      help: "Resident memory, in bytes",
      value: () => residentBytes,
    },
    {
      name: "process_start_time_seconds",
      help: "Server start time, in seconds since the Unix epoch",
      value: () => Number(view.startNanos) / nanosPerSecond,
    },
  ];
  yield* exposition.numbers(columns, serverLabel);
}

/** Exports an endpoint's numbers, and the strings in `labelKeys` as labels, each named after its JSON path. */
function* pageMetrics(
  { exposition, serverLabel }: Scrape,
  prefix: string,
  page: unknown,
): Generator<string> {
  const numbers: Column<void>[] = [];
  for (const [name, value] of flattened(prefix, page)) {
    if (typeof value === "number") {
      numbers.push({ name, help: name, value: () => value });
    } else {
      const column: Column<void> = { name, help: name, value: () => 1 };
      yield* exposition.numbers([column], `${serverLabel},${labelled({ value })}`);
    }
  }
  yield* exposition.numbers(numbers, serverLabel);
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

/** Produces the metrics that the alert rules use: the number of findings of each check, and which servers of the cluster are up. */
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
    [
      {
        name: "midge_diagnostics",
        help: "Current findings of this check on this server, as listed by the doctor command",
        value: ({ check, severity }) => counts.get(`${check} ${severity}`) ?? 0,
      },
    ],
    checkNames.flatMap((check) => ["error", "warning"].map((severity) => ({ check, severity }))),
    (row) => `${serverLabel},${labelled(row)}`,
  );
  yield* exposition.table(
    [
      {
        name: "midge_peer_up",
        help: "0 if this server considers another server of the cluster to be down",
        value: ({ state }) => Number(state !== "down"),
      },
    ],
    diagnosis.roster.others(),
    ({ name }) => `${serverLabel},${labelled({ peer: name })}`,
  );
}
