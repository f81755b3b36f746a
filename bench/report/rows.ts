// Selects the rows that bench/report.ts measures, and gives them the titles that the documents use.

import { freePorts } from "../../test/support/held-ports.ts";
import { ServerProcess } from "../../test/support/server-process.ts";
import { type GoWorkload, goClient, natsload } from "../support/generators.ts";
import type { Contestant, Figures, Row } from "../support/harness.ts";
import { burstRows } from "../workloads/bursts.ts";
import { deviceRows } from "../workloads/device.ts";
import { withOtherDurability } from "../workloads/everyday.ts";
import { failoverRow } from "../workloads/failover.ts";
import { lightlyUsedCluster } from "../workloads/idle.ts";

export interface PlannedRow extends Row {
  readonly contestants: readonly Contestant[];
  /** Whether the row runs again if there is time. */
  readonly isRepeated: boolean;
}

export type Titles = Readonly<Record<string, string>>;

export const cloudWrites: Titles = {
  "publish-16": "16 publishers of 1 KiB",
  "publish-1": "One publisher of 1 KiB",
  job: "Work queue jobs, 8 workers",
  "batches-16KiB": "Batches of 32 × 16 KiB, 2 publishers",
};
export const writes: Titles = {
  ...cloudWrites,
  "batches-of-100": "Batches of 100 × 1 KiB, 4 publishers",
  "kv-update": "Compare-and-set, 8 clients",
};
export const reads: Titles = {
  "request-32": "Core request-reply, 32 clients",
  "kv-get": "Key-value get, one client",
  "kv-watch": "Open a watch and read 100 keys, 4 clients",
  "object-8MiB": "Put and get an object of 8 MiB",
};
export const coreBursts: Titles = {
  "core 1x1, 16 B": "16 B to one subscriber",
  "core 1x4, 128 B": "128 B to four subscribers",
  "core 1x1, 1 KiB": "1 KiB to one subscriber",
  "core 1x4, 256 KiB": "256 KiB to four subscribers",
  "route 1x1, 128 B": "128 B over a route",
};
export const streamBursts: Titles = {
  "R1 publish 128 B": "Pipelined publishes of 128 B",
  "R1 publish 1 KiB": "Pipelined publishes of 1 KiB",
  "R1 publish 16 KiB": "Pipelined publishes of 16 KiB",
  "R1 pull, batch 100": "Pull a backlog of 128 B messages",
  "R3 publish 1 KiB": "Pipelined publishes of 1 KiB",
};
export const applications: Titles = {
  publish: "Go: publish and wait",
  async: "Go: asynchronous publish",
  "kv-get": "Go: key-value get",
  consume: "Go: worker",
  watch: "Go: watch",
  "object-put": "Go: upload",
  request: "Go: core request",
  "js-watch": "JavaScript: watch",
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

/** Earlier rows are repeated first. */
export function plannedRows(defaults: readonly Contestant[], scale: number): PlannedRow[] {
  const changed = defaults.map(withOtherDurability);
  const plan = (rows: readonly Row[], isRepeated: boolean, contestants = defaults): PlannedRow[] =>
    rows.map((row) => ({ ...row, isRepeated, contestants }));
  // A build of Midge with a JIT compiler needs the longer warm-up.
  const warmUpOf = ({ name }: Contestant): string =>
    `${(name.startsWith("Midge") ? 3 : 1) * scale}s`;
  const everyday = (
    name: string,
    names: readonly string[],
    more: Partial<GoWorkload> = {},
  ): Row[] =>
    [1, 3].map((replicas) => {
      // With three replicas, nats-server times out in the workload of objects.
      const rows = names.filter((one) => replicas === 1 || one !== "object-8MiB");
      const load = { replicas, rows, size: Math.round(scale), maxSeconds: 60, ...more };
      return {
        name: `R${replicas} ${name}`,
        measure: (server) =>
          goClient(server, { workload: "everyday", warmUp: warmUpOf(server), ...load }),
      };
    });
  const bursts = (titles: Titles): Row[] => burstRows(scale).filter(({ name }) => name in titles);
  return [
    ...plan([failoverRow("kill", Object.keys(applications))], true),
    ...plan(bursts(streamBursts), true),
    ...plan(bursts(coreBursts), true),
    ...plan(everyday("writes", Object.keys(writes)), true, [...defaults, ...changed.slice(1)]),
    ...plan(everyday("reads", Object.keys(reads)), false),
    ...plan([{ name: "footprint", measure: (server) => footprint(server, scale) }], false),
    ...plan([{ name: "light use", measure: (server) => lightlyUsedCluster(server, scale) }], false),
    ...plan(everyday("cloud", Object.keys(cloudWrites), { volume: "cloud" }), false, [
      ...defaults,
      ...changed,
    ]),
    ...plan(
      deviceRows(scale).filter(({ name }) => name.includes("bytes")),
      false,
      defaults.slice(0, 1),
    ),
  ];
}
