// Measures what a lightly used server costs: its memory at rest, and the CPU time of a cluster that
// is new, warm or idle. One run takes about a minute for each server.
//
//   bun run bench idle --reference NATS_SERVER --runs 1

import { readFileSync } from "node:fs";
import { Kvm } from "@nats-io/kv";
import { connect } from "@nats-io/transport-node";
import { ServerCluster } from "../../test/support/server-cluster.ts";
import { ServerProcess } from "../../test/support/server-process.ts";
import { readArguments } from "../support/arguments.ts";
import { type Contestant, compare, type Figures } from "../support/harness.ts";
import { residentBytes, until } from "../support/processes.ts";

export const idleCpu = "CPU of all three when idle, % of a core";
const millisPerClockTick = 10;
const warmUpRounds = 4;

/** Includes threads that have exited, such as the runtime's compiler threads. */
function cpuMillisOf(pid: number): number {
  const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
  const [userTicks, systemTicks] = stat.slice(stat.lastIndexOf(")")).split(" ").slice(12);
  return (Number(userTicks) + Number(systemTicks)) * millisPerClockTick;
}

function memoryOf(pid: number): Figures {
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  return {
    "Memory of one server, MiB": residentBytes(pid) / 2 ** 20,
    "Of which shared file pages, MiB": Number(/^RssFile:\s+(\d+) kB/m.exec(status)?.[1]) / 1024,
  };
}

async function plainServer({ command }: Contestant, scale: number): Promise<Figures> {
  await using server = await ServerProcess.start({ command });
  await Bun.sleep(5000 * scale);
  return memoryOf(server.pid);
}

/** The servers rest for `restMillis` after the puts, and count as idle after a third of that. */
export async function lightlyUsedCluster(
  { command }: Contestant,
  scale: number,
  restMillis: number = 45_000 * scale,
): Promise<Figures> {
  const operations = Math.ceil(1000 * scale);
  const settleMillis = restMillis / 3;
  const idleMillis = restMillis - settleMillis;
  await using cluster = new ServerCluster({ command });
  await cluster.startAll();
  await cluster.untilHealthy();
  const usedMillis = (): number => cluster.pids.reduce((sum, pid) => sum + cpuMillisOf(pid), 0);
  const costOf = async (work: () => Promise<void>): Promise<number> => {
    const before = usedMillis();
    await work();
    return usedMillis() - before;
  };
  await using client = await connect({ servers: cluster.urls });
  const bucket = await until(() => new Kvm(client).create("B", { replicas: 3 }));
  const put = async (count: number): Promise<void> => {
    for (let at = 0; at < count; at++) {
      await bucket.put(`key${at % 100}`, "x".repeat(256));
    }
  };
  const cold = await costOf(() => put(operations));
  await put(warmUpRounds * operations);
  const warm = await costOf(() => put(operations));
  await Bun.sleep(settleMillis);
  const idle = await costOf(() => Bun.sleep(idleMillis));
  return {
    ...memoryOf(cluster.pids[0] ?? 0),
    [idleCpu]: (100 * idle) / idleMillis,
    [`CPU of the first ${operations} puts, ms`]: cold,
    [`CPU of ${operations} later puts, ms`]: warm,
  };
}

if (import.meta.main) {
  const { contestants, runs, scale } = readArguments();
  await compare(
    [
      { name: "Without JetStream", measure: (server) => plainServer(server, scale) },
      { name: "JetStream cluster", measure: (server) => lightlyUsedCluster(server, scale) },
    ],
    contestants,
    runs,
  );
}
