// Measures the total CPU time and memory that three servers need for a thousand R3 streams. Run
// `bun run bench many-replicated PATH` with a server's command.

import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { ServerCluster, serverNames } from "../../test/support/server-cluster.ts";
import { commandInArguments } from "../support/arguments.ts";
import { processMicros, residentBytes, until } from "../support/processes.ts";

const streams = 1000;
const settleMillis = 15_000;
const idleMillis = 10_000;

await using servers = new ServerCluster({ command: commandInArguments(), limitMillis: 300_000 });

function sumOf(of: (pid: number) => number): number {
  return servers.pids.reduce((sum, pid) => sum + of(pid), 0);
}

/**
 * Set `isFromStart` if `work` starts the processes, so that their CPU time is counted from zero.
 */
async function measure(
  what: string,
  work: () => Promise<void>,
  isFromStart = false,
): Promise<void> {
  const [began, before] = [performance.now(), isFromStart ? 0 : sumOf(processMicros)];
  await work();
  const figures = [
    `${(performance.now() - began).toFixed(0)} ms`,
    `${((sumOf(processMicros) - before) / 1000).toFixed(0)} ms of processor`,
    `${(sumOf(residentBytes) / 2 ** 20).toFixed(0)} MiB`,
  ];
  process.stdout.write(`${what}: ${figures.join(", ")}\n`);
}

/** Calls `act` for each stream, with `atOnce` calls running concurrently. */
async function forEach(atOnce: number, act: (name: string) => Promise<unknown>): Promise<void> {
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < streams) {
      const name = `S${next++}`;
      await until(() => act(name));
    }
  };
  await Promise.all(Array.from({ length: atOnce }, work));
}

function publishToAll(connection: NatsConnection): Promise<void> {
  const client = jetstream(connection, { timeout: 2000 });
  return forEach(100, (name) => client.publish(name, new Uint8Array(128)));
}

async function idle(what: string): Promise<void> {
  await Bun.sleep(settleMillis);
  await measure(what, () => Bun.sleep(idleMillis));
}

await servers.startAll();
await servers.untilHealthy();
await idle("idle without streams");
const first = await connect({ servers: servers.urls });
const manager = await until(() => jetstreamManager(first));
await measure("making all", () =>
  forEach(10, (name) => manager.streams.add({ name, num_replicas: serverNames.length })),
);
await measure("one message to each", () => publishToAll(first));
await measure("twenty more to each", async () => {
  for (let round = 0; round < 20; round++) {
    await publishToAll(first);
  }
});
await idle("idle");
await first.close();
await servers.stopAll("SIGTERM");
await measure(
  "start, until each took a message",
  async () => {
    await servers.startAll();
    const second = await until(() => connect({ servers: servers.urls }));
    await publishToAll(second);
    await second.close();
  },
  true,
);
