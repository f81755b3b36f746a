// Selects the rows that bench/report.ts measures, and gives them the titles that the documents use.

import { freePorts } from "../../test/support/held-ports.ts";
import { ServerProcess } from "../../test/support/server-process.ts";
import { besideSlowSubscriber } from "../features/slow-subscriber.ts";
import { costsRow, type GoWorkload, goClient, natsload } from "../support/generators.ts";
import type { Contestant, Figures, Row } from "../support/harness.ts";
import { measureBurst } from "../workloads/bursts.ts";
import { deviceRows } from "../workloads/device.ts";
import { measureFloor } from "../workloads/durable-floor.ts";
import { withOtherDurability } from "../workloads/everyday.ts";
import { failoverRow } from "../workloads/failover.ts";
import { lightlyUsedCluster } from "../workloads/idle.ts";
import type { PlannedRow } from "./results.ts";
import type { Pair } from "./statistics.ts";

export type Titles = Readonly<Record<string, string>>;

/** The kinds of work in the README's table, with their titles. */
export const kinds = {
  routing: "Routing core messages and requests",
  reading: "Reading streams",
  gets: "Key-value gets",
  objects: "Putting and getting large objects",
  pipelined: "Pipelined or batched writes",
  waiting: "Writes that wait for each acknowledgement",
  "cloud pipelined": "Batched writes on a cloud volume",
  "cloud waiting": "Waiting writes on a cloud volume",
  payloads: "Compressed or encrypted JSON",
  websocket: "Requests, fan-out and batches over WebSocket",
} as const;

export type Kind = keyof typeof kinds;

/** One line of a table. Its figures are those of `row` whose names begin with `prefix`. */
export interface Line {
  readonly title: string;
  readonly row: string;
  readonly prefix: string;
  /** A line without a kind is not in the README's table. */
  readonly kind?: Kind | undefined;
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
  "publish-16": ["16 publishers of 1 KiB", "waiting"],
  "publish-1": ["One publisher of 1 KiB", "waiting"],
  job: ["Work queue jobs, 8 workers", "waiting"],
  "kv-update": ["Compare-and-set, 8 clients", "waiting"],
  "batches-of-100": ["Batches of 100 × 1 KiB, 4 publishers", "pipelined"],
  "batches-16KiB": ["Batches of 32 × 16 KiB, 2 publishers", "pipelined"],
  "request-32": ["Core request-reply, 32 clients", "routing"],
  "fan-out": ["Bursts of 50 × 1 KiB to 20 subscribers", "routing"],
  "kv-get": ["Key-value get, 1 client", "gets"],
  "kv-watch": ["Open a watch and read 100 keys, 4 clients", "reading"],
  "object-8MiB": ["Put and get an object of 8 MiB", "objects"],
} as const;

/**
 * The numbers of messages are for Midge, for nats-server and, in a write, for nats-server with
 * syncs. They make a run last about `runSeconds`.
 */
type Burst = readonly [row: string, title: string, kind: Kind, messages: readonly number[]];

const bursts: readonly Burst[] = [
  ["core 1x1, 16 B", "16 B to one subscriber", "routing", [24e6, 5e6]],
  ["core 1x1, 1 KiB", "1 KiB to one subscriber", "routing", [4e6, 3e6]],
  ["R1 pull, batch 100", "R1: Fetches of 100, with acknowledgements", "reading", [4e5, 2e5]],
  ["R3 pull, batch 100", "R3: Fetches of 100, with acknowledgements", "reading", [1e5, 1e5]],
  ["R1 push, no acks", "R1: Push consumer, without acknowledgements", "reading", [6e5, 3e5]],
  ["R1 key-value get", "R1: Pipelined key-value gets", "gets", [6e5, 2e5]],
  ["R1 publish 128 B", "R1: Pipelined publishes of 128 B", "pipelined", [35e4, 2e5, 5e3]],
  ["R1 publish 16 KiB", "R1: Pipelined publishes of 16 KiB", "pipelined", [35e3, 5e4, 4e3]],
  ["R3 publish 1 KiB", "R3: Pipelined publishes of 1 KiB", "pipelined", [6e4, 6e4, 3e4]],
];

function burstLines(...wanted: Kind[]): Line[] {
  return bursts.flatMap(([row, title, kind]) =>
    wanted.includes(kind) ? [{ title, row, prefix: "", kind }] : [],
  );
}

/** The rows of bench/costs, with the number of rounds to measure. */
const payloads: readonly (readonly [row: string, title: string, rounds: number])[] = [
  ["compressed-publish-1k-r1", "S2: Publishes of 1 KiB", 4],
  ["compressed-publish-16k-r1", "S2: Publishes of 16 KiB", 6],
  ["compressed-replay-16k-r1", "S2: Replay of 16 KiB", 6],
  ["encrypted-aes-publish-16k-r1", "AES: Publishes of 16 KiB", 6],
  ["encrypted-aes-replay-16k-r1", "AES: Replay of 16 KiB", 6],
  ["encrypted-chacha-publish-16k-r1", "ChaCha: Publishes of 16 KiB", 6],
  ["encrypted-chacha-replay-16k-r1", "ChaCha: Replay of 16 KiB", 6],
  ["pubsub-route-s2-4k", "Route with s2_fast: 4 KiB to one subscriber", 8],
];

function linesOf(row: string, ...names: (keyof typeof workloads)[]): Line[] {
  const [size, place] = row.split(" ");
  return names.map((name) => {
    const [title, work] = workloads[name];
    const isOnVolume = place === "cloud" && (work === "waiting" || work === "pipelined");
    const kind = isOnVolume ? (`cloud ${work}` as const) : work;
    return { title: `${size}: ${title}`, row, prefix: `${name} `, kind };
  });
}

const publishes = ["publish-16", "publish-1"] as const;
/** The writes are measured with the default settings and with both synced. */
const localWrites = [
  ...linesOf("R1 writes", ...publishes, "job", "kv-update", "batches-16KiB"),
  ...linesOf("R3 writes", ...publishes, "job", "kv-update", "batches-of-100", "batches-16KiB"),
];
const cloudWrites = [
  ...linesOf("R1 cloud", ...publishes, "job", "batches-16KiB"),
  ...linesOf("R3 cloud", ...publishes, "batches-16KiB"),
];

/** The rows whose clients do not use plain TCP, with the Go client's name of each transport. */
const transports: Readonly<Record<string, string>> = {
  TLS: "tls",
  WebSocket: "ws",
  Browser: "browser",
};

const transportLines = Object.keys(transports).flatMap((row) =>
  linesOf(row, "request-32", "fan-out", "batches-of-100", "batches-16KiB").map(
    (line): Line => ({ ...line, kind: row === "TLS" ? undefined : "websocket" }),
  ),
);

/** Each floor is shown beside the lone publisher of `row`, which uses the same kind of disk. */
export const floors: readonly { title: string; floor: string; row: string; volume?: string }[] = [
  { title: "Local disk", floor: "local floor", row: "R1 writes" },
  { title: "Simulated cloud volume", floor: "cloud floor", row: "R1 cloud", volume: "cloud" },
];
export const floorServer = "C floor";

export const everyday: Comparison = {
  region: "everyday",
  title: "Local disk, default settings: only Midge syncs",
  pair: defaults,
  lines: [
    ...linesOf("R1 reads", "request-32", "kv-get", "kv-watch", "object-8MiB"),
    ...localWrites,
  ],
};

/** Exactly these rates are measured. */
export const comparisons: readonly Comparison[] = [
  {
    region: "core",
    title: "Bursts of core NATS",
    pair: defaults,
    lines: burstLines("routing"),
  },
  {
    region: "reading",
    title: "Bursts of reads from JetStream",
    pair: defaults,
    lines: burstLines("reading", "gets"),
  },
  {
    region: "pipelined",
    title: "Bursts of JetStream, default settings: only Midge syncs",
    pair: defaults,
    lines: burstLines("pipelined"),
  },
  {
    region: "pipelined-synced",
    title: "Bursts of JetStream, both synced",
    pair: bothSynced,
    lines: burstLines("pipelined"),
  },
  {
    region: "payloads",
    title: "Compressed or encrypted JSON, default settings: only Midge syncs",
    pair: defaults,
    lines: payloads.map(([row, title]) => ({ title, row, prefix: "", kind: "payloads" })),
  },
  {
    region: "transports",
    title: "TLS and WebSocket, default settings: only Midge syncs",
    pair: defaults,
    lines: transportLines,
  },
  everyday,
  {
    region: "synced",
    title: "Local disk, both synced",
    pair: bothSynced,
    lines: localWrites,
  },
  {
    region: "cloud-defaults",
    title: "Simulated cloud volume, default settings: only Midge syncs",
    pair: defaults,
    lines: cloudWrites,
  },
  {
    region: "cloud-synced",
    title: "Simulated cloud volume, both synced",
    pair: bothSynced,
    lines: cloudWrites,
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

function timing(scale: number): Pick<GoWorkload, "size" | "warmUp"> {
  return { size: Math.round(runSeconds * scale), warmUp: `${(warmUpSeconds * scale).toFixed(3)}s` };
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
        ...timing(scale),
        transport: transports[name] ?? "tcp",
        maxSeconds: 30 + 15 * scale,
        ...(name.endsWith("cloud") && { volume: "cloud" }),
      }),
  };
}

function burstRow(
  [name, , , messages]: Burst,
  servers: readonly Contestant[],
  scale: number,
): PlannedRow {
  const synced = messages.length > servers.length ? servers.slice(1).map(withOtherDurability) : [];
  const names = [...defaults, bothSynced[1]];
  return {
    name,
    contestants: [...synced, ...servers],
    measure: (server) =>
      measureBurst(name, server, scale * (messages[names.indexOf(server.name)] ?? 0)),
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
    ...[
      "R1 cloud",
      "R3 cloud",
      "R1 reads",
      "R1 writes",
      "R3 writes",
      ...Object.keys(transports),
    ].map((name) => everydayRow(name, contestants, scale)),
    ...floors.map(({ floor, volume }) => ({
      ...plan(floor, () => measureFloor({ ...timing(scale), ...(volume && { volume }) })),
      contestants: [{ name: floorServer, command: [] }],
    })),
    ...bursts.map((burst) => burstRow(burst, contestants, scale)),
    ...payloads.map(([name, , rounds]) =>
      plan(name, (server) => costsRow(server, name, Math.ceil(rounds * scale))),
    ),
    plan("slow subscriber", (server) => besideSlowSubscriber(server, 20, 25, scale)),
    { ...failoverRow("kill", Object.keys(applications)), contestants, maxRuns: 2 },
    { ...plan("footprint", (server) => footprint(server, scale)), maxRuns: 1 },
    { ...plan("light use", (server) => lightlyUsedCluster(server, scale, restMillis)), maxRuns: 1 },
    ...deviceRows(scale)
      .filter(({ name }) => name.includes("bytes"))
      .map((row) => ({ ...row, contestants: contestants.slice(0, 1), maxRuns: 1 })),
  ];
}
