// Selects the rows that bench/report.ts measures, and gives them the titles that the documents use.

import { freePorts } from "../../test/support/held-ports.ts";
import { ServerProcess } from "../../test/support/server-process.ts";
import { besideSlowSubscriber } from "../features/slow-subscriber.ts";
import { goClient, natsload } from "../support/generators.ts";
import type { Contestant, Figures, Row } from "../support/harness.ts";
import { measureBurst } from "../workloads/bursts.ts";
import { deviceRows } from "../workloads/device.ts";
import { withOtherDurability } from "../workloads/everyday.ts";
import { failoverRow } from "../workloads/failover.ts";
import { lightlyUsedCluster } from "../workloads/idle.ts";
import type { PlannedRow } from "./results.ts";
import type { Pair } from "./statistics.ts";

export type Titles = Readonly<Record<string, string>>;

/** One line of a table. Its figures are those of `row` whose names begin with `prefix`. */
export interface Line {
  readonly title: string;
  readonly row: string;
  readonly prefix: string;
}

/** A table of rates, which is also a section of the chart. */
export interface Comparison {
  /** The marked region of docs/BENCHMARKS.md. */
  readonly region: string;
  readonly title: string;
  readonly pair: Pair;
  readonly lines: readonly Line[];
}

export const runSeconds = 2;
export const warmUpSeconds = 0.2;
export const restSeconds = 3;
export const defaults: Pair = ["Midge", "nats-server"];
export const bothSynced: Pair = ["Midge", "nats-server synced"];
const neitherSynced: Pair = ["Midge unsynced", "nats-server"];

/** The workloads run in this order. Those that leave much data to write back come last. */
const workloads = {
  "publish-16": "16 publishers of 1 KiB",
  "publish-1": "One publisher of 1 KiB",
  job: "Work queue jobs, 8 workers",
  "kv-update": "Compare-and-set, 8 clients",
  "batches-of-100": "Batches of 100 × 1 KiB, 4 publishers",
  "batches-16KiB": "Batches of 32 × 16 KiB, 2 publishers",
  "request-32": "Core request-reply, 32 clients",
  "kv-watch": "Open a watch and read 100 keys, 4 clients",
  "object-8MiB": "Put and get an object of 8 MiB",
};

/** The numbers of messages make a run last about `runSeconds` on each server. */
const bursts: readonly (readonly [row: string, title: string, mine: number, theirs: number])[] = [
  ["core 1x1, 16 B", "16 B to one subscriber", 24e6, 5e6],
  ["core 1x1, 1 KiB", "1 KiB to one subscriber", 4e6, 3e6],
  ["R1 publish 128 B", "R1: Pipelined publishes of 128 B", 35e4, 2e5],
  ["R1 publish 16 KiB", "R1: Pipelined publishes of 16 KiB", 35e3, 5e4],
  ["R3 publish 1 KiB", "R3: Pipelined publishes of 1 KiB", 6e4, 6e4],
];
const burstLines = bursts.map(([row, title]): Line => ({ title, row, prefix: "" }));

function linesOf(row: string, ...names: (keyof typeof workloads)[]): Line[] {
  const [size] = row.split(" ");
  return names.map((name) => ({ title: `${size}: ${workloads[name]}`, row, prefix: `${name} ` }));
}

const publishes = ["publish-16", "publish-1"] as const;

export const everyday: Comparison = {
  region: "everyday",
  title: "Local disk, default settings: only Midge syncs",
  pair: defaults,
  lines: [
    ...linesOf("R1 reads", "request-32", "kv-watch", "object-8MiB"),
    ...linesOf("R1 writes", ...publishes, "job", "kv-update", "batches-16KiB"),
    ...linesOf("R3 writes", ...publishes, "job", "kv-update", "batches-of-100", "batches-16KiB"),
  ],
};

/** Exactly these rates are measured. */
export const comparisons: readonly Comparison[] = [
  {
    region: "core",
    title: "Bursts of core NATS",
    pair: defaults,
    lines: burstLines.filter(({ row }) => row.startsWith("core")),
  },
  {
    region: "pipelined",
    title: "Bursts of JetStream, default settings: only Midge syncs",
    pair: defaults,
    lines: burstLines.filter(({ row }) => !row.startsWith("core")),
  },
  everyday,
  {
    region: "synced",
    title: "Local disk, both synced",
    pair: bothSynced,
    lines: [...linesOf("R1 writes", ...publishes), ...linesOf("R3 writes", ...publishes)],
  },
  {
    region: "cloud-defaults",
    title: "Simulated cloud volume, default settings: only Midge syncs",
    pair: defaults,
    lines: [
      ...linesOf("R1 cloud", ...publishes, "job", "batches-16KiB"),
      ...linesOf("R3 cloud", ...publishes, "batches-16KiB"),
    ],
  },
  {
    region: "cloud-synced",
    title: "Simulated cloud volume, both synced",
    pair: bothSynced,
    lines: linesOf("R1 cloud", ...publishes),
  },
  {
    region: "cloud-unsynced",
    title: "Simulated cloud volume, neither synced",
    pair: neitherSynced,
    lines: [...linesOf("R1 cloud", "publish-1", "job"), ...linesOf("R3 cloud", "batches-16KiB")],
  },
];

export const applications: Titles = {
  publish: "Go: publish and wait",
  "kv-get": "Go: key-value get",
  consume: "Go: worker",
};

export const idleMemory = "Memory of an idle server, MiB";
export const connectionMemory = "Memory per connection, with 9,000 idle ones, KiB";

async function footprint({ command }: Contestant, scale: number): Promise<Figures> {
  const port = `${freePorts(1)}`;
  const start = natsload(`startup --port ${port}`, [...command, "-a", "127.0.0.1", "-p", port]);
  const measure = async (line: string, figure: string): Promise<number> => {
    await using server = await ServerProcess.start({ command });
    return natsload(`${line} --port ${server.port} --pid ${server.pid}`)(figure);
  };
  return {
    [idleMemory]: start("rss_5s_mb"),
    "Time from start to the first INFO, ms": start("startup_ms"),
    [connectionMemory]: await measure(`conns --conns ${9000 * scale}`, "rss_conn_kb"),
    "Memory per subscription, with 500,000, bytes": await measure(
      `interest --msgs 1000 --subs ${500_000 * scale}`,
      "rss_sub_bytes",
    ),
  };
}

/** Returns the Go client's workloads that the comparisons need from a contestant in a row. */
function workloadsOf(row: string, contestant: string): string[] {
  const lines = comparisons.flatMap((one) => (one.pair.includes(contestant) ? one.lines : []));
  return Object.keys(workloads).filter((name) =>
    lines.some((line) => line.row === row && line.prefix === `${name} `),
  );
}

function everydayRow(name: string, servers: readonly Contestant[], scale: number): PlannedRow {
  const changed = servers.map(withOtherDurability);
  return {
    name,
    contestants: [...changed.slice(1), ...servers, ...changed.slice(0, 1)].filter(
      (server) => workloadsOf(name, server.name).length > 0,
    ),
    measure: (server) =>
      goClient(server, {
        workload: "everyday",
        replicas: name.startsWith("R3") ? 3 : 1,
        rows: workloadsOf(name, server.name),
        size: Math.round(runSeconds * scale),
        warmUp: `${(warmUpSeconds * scale).toFixed(3)}s`,
        maxSeconds: 30 + 15 * scale,
        ...(name.endsWith("cloud") && { volume: "cloud" }),
      }),
  };
}

/** `contestants` are Midge and nats-server, with their default settings. */
export function plannedRows(contestants: readonly Contestant[], scale: number): PlannedRow[] {
  const plan = (name: string, measure: Row["measure"]): PlannedRow => ({
    name,
    measure,
    contestants,
  });
  const restMillis = 1000 * restSeconds * scale;
  return [
    ...["R1 cloud", "R3 cloud", "R1 reads", "R1 writes", "R3 writes"].map((name) =>
      everydayRow(name, contestants, scale),
    ),
    ...bursts.map(([name, , mine, theirs]) =>
      plan(name, (server) =>
        measureBurst(name, server, scale * (server.name === "Midge" ? mine : theirs)),
      ),
    ),
    plan("slow subscriber", (server) => besideSlowSubscriber(server, 50, 50, scale)),
    { ...failoverRow("kill", Object.keys(applications)), contestants, maxRuns: 2 },
    { ...plan("footprint", (server) => footprint(server, scale)), maxRuns: 1 },
    { ...plan("light use", (server) => lightlyUsedCluster(server, scale, restMillis)), maxRuns: 1 },
    ...deviceRows(scale)
      .filter(({ name }) => name.includes("bytes"))
      .map((row) => ({ ...row, contestants: contestants.slice(0, 1), maxRuns: 1 })),
  ];
}
