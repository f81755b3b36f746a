// Overloads real servers whose memory budget is 512 MiB, and checks their peak private memory.
// Servers with a slow disk always run from source, which takes more memory than the executable.
// Each test prints its figures.

import { describe, expect, test } from "bun:test";
import { once } from "node:events";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { connect as dial } from "node:net";
import { join } from "node:path";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { freePorts } from "../support/held-ports.ts";
import { clusterBlock, untilHealthy } from "../support/server-cluster.ts";
import { runProgram, ServerProcess, serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";
import { flood } from "./flood.ts";

const mebibyte = 2 ** 20;
const budgetMiB = 512;
const limitMillis = 360_000;
const healthMillis = 90_000;
const floodMillis = 15_000;
const floodBytes = 1024 * mebibyte;
const subjects = Array.from({ length: 40 }, (_, number) => `flood${number}`);
/** The faults also take the leaders of some streams away. */
const expectedErrors = [
  "too many requests",
  "no responders",
  "JetStream system temporarily unavailable",
];
const slowDiskCommand = [
  process.execPath,
  `--preload=${join(import.meta.dir, "../support/slow-disk.ts")}`,
  join(import.meta.dir, "../../src/cli/main.ts"),
];

function start(command: readonly string[], more = ""): Promise<ServerProcess> {
  const config = `memory_budget: ${budgetMiB}MB\njetstream { store_dir: store }\n${more}`;
  return ServerProcess.start({ command, config, monitoring: true, limitMillis: 60_000 });
}

async function startCluster(
  command: readonly string[],
  resources: AsyncDisposableStack,
): Promise<ServerProcess[]> {
  const ports = freePorts(3);
  const servers: ServerProcess[] = [];
  for (const port of ports) {
    servers.push(
      resources.use(await start(command, `server_name: s${port}\n${clusterBlock(port, ports)}`)),
    );
  }
  await untilHealthy(servers, healthMillis);
  return servers;
}

async function addStreams(client: NatsConnection, replicas: number): Promise<void> {
  const manager = await jetstreamManager(client, { timeout: 30_000 });
  for (const name of subjects) {
    const add = () => manager.streams.add({ name, num_replicas: replicas }).catch(() => null);
    await waitUntil(name, add, 60_000, 200);
  }
}

/** Resolves when every stream has stored a new message, and returns how many they store. */
async function untilWritable(client: NatsConnection): Promise<number> {
  const publish = (subject: string) =>
    jetstream(client)
      .publish(subject, "probe")
      .catch(() => null);
  const replies = await Promise.all(
    subjects.map((subject) => waitUntil(subject, () => publish(subject), 90_000, 200)),
  );
  return replies.reduce((sum, { seq }) => sum + seq, 0);
}

function expectWithinBudget(name: string, servers: readonly ServerProcess[], more: string): void {
  const peaks = servers.map(({ pid }) => {
    const status = readFileSync(`/proc/${pid}/status`, "utf8");
    const peakKiB = Number(/^VmHWM:\s+(\d+)/m.exec(status)?.[1]);
    // The budget does not cover the program's code, which the kernel can evict.
    const codeKiB = Number(/^RssFile:\s+(\d+)/m.exec(status)?.[1]);
    return Math.round((peakKiB - codeKiB) / 1024);
  });
  process.stdout.write(`${name}: peak ${peaks.join(", ")} MiB; ${more}\n`);
  expect(Math.max(...peaks)).toBeLessThan(budgetMiB);
}

/** Each fault returns the action that ends it. */
function slowDisks(servers: readonly ServerProcess[]): () => void {
  const marks = servers.map(({ directory }) => join(directory, "slow"));
  for (const mark of marks) {
    writeFileSync(mark, "");
  }
  return () => marks.map((mark) => rmSync(mark));
}

function freezeLast(servers: readonly ServerProcess[]): () => void {
  servers.at(-1)?.signal("SIGSTOP");
  return () => servers.at(-1)?.signal("SIGCONT");
}

describe.skipIf(process.platform !== "linux")("within its memory budget, a server survives", () => {
  test.each([
    ["a slow disk", 1, slowDisks],
    ["a frozen follower", 3, freezeLast],
    [
      "a follower with a slow disk",
      3,
      (servers: readonly ServerProcess[]) => slowDisks(servers.slice(-1)),
    ],
    ["slow disks on all replicas", 3, slowDisks],
  ])(
    "%s while 40 streams are flooded",
    async (name, replicas, fault) => {
      await using resources = new AsyncDisposableStack();
      const command = fault === freezeLast ? serverCommand() : slowDiskCommand;
      const servers =
        replicas === 1
          ? [resources.use(await start(command))]
          : await startCluster(command, resources);
      const port = servers[0]?.port ?? 0;
      const client = resources.adopt(await connect({ port }), (opened) => opened.close());
      await addStreams(client, replicas);
      await untilWritable(client);
      const endFault = fault(servers);
      const { sent, acknowledged, errors } = await flood(
        port,
        subjects,
        floodBytes,
        floodMillis,
      ).finally(endFault);
      const stored = await untilWritable(client);
      await untilHealthy(servers, healthMillis);
      expectWithinBudget(
        name,
        servers,
        `${sent} sent, ${acknowledged} acknowledged during the fault, ${stored} stored; errors: ${[...errors].join(", ")}`,
      );
      expect(acknowledged).toBeGreaterThan(0);
      expect(stored).toBeGreaterThanOrEqual(acknowledged + subjects.length);
      expect([...errors.keys()].filter((error) => !expectedErrors.includes(error))).toEqual([]);
    },
    limitMillis,
  );

  test.each([
    [1024, 16_384],
    [512 * 1024, 2048],
  ])(
    "300 stuck subscribers of %d-byte messages, and serves the others",
    async (bytes, count) => {
      await using resources = new AsyncDisposableStack();
      const server = resources.use(await start(serverCommand()));
      for (let number = 0; number < 300; number++) {
        const socket = resources.adopt(
          dial(server.port, "127.0.0.1"),
          (opened) => void opened.destroy(),
        );
        socket.on("error", () => undefined).write('CONNECT {"verbose":false}\r\nSUB prices 1\r\n');
        await once(socket, "data");
        socket.pause();
      }
      const open = async () =>
        resources.adopt(await connect({ port: server.port, reconnect: false }), (opened) =>
          opened.close(),
        );
      const [publisher, healthy] = [await open(), await open()];
      const subscription = healthy.subscribe("prices", { callback: () => undefined });
      await healthy.flush();
      await waitUntil(
        "the subscribers",
        async () => Number((await server.page("/subsz?test=prices&subs=1"))["total"]) === 301,
      );
      const body = new Uint8Array(bytes);
      for (let sent = 1; sent <= count; sent++) {
        publisher.publish("prices", body);
        if ((sent * bytes) % (4 * mebibyte) === 0) {
          await publisher.flush();
        }
      }
      await healthy.flush();
      const { slow_consumers: disconnected } = await server.page("/varz");
      expectWithinBudget("300 stuck subscribers", [server], `${disconnected} disconnected`);
      expect(subscription.getReceived()).toBe(count);
    },
    limitMillis,
  );

  test(
    "a memory stream that outgrows it, reports that, and accepts messages again after a purge",
    async () => {
      const config = `memory_budget: ${budgetMiB}MB\njetstream { store_dir: store, max_mem: 4GB }`;
      await using server = await ServerProcess.start({ config, monitoring: true });
      const client = await connect({ port: server.port });
      const manager = await jetstreamManager(client);
      await manager.streams.add({ name: "large", storage: "memory" });
      const { acknowledged, errors } = await flood(server.port, ["large"], floodBytes, 60_000);
      expect([...errors.keys()]).toEqual(["insufficient memory resources available"]);
      const doctor = await runProgram(
        ["doctor", `http://127.0.0.1:${server.monitoringPort}`],
        server.directory,
      );
      expect(doctor.stdout).toMatch(/error: stream '\$G > large': .* rejected .* memory budget/);
      expect(doctor.stdout).toMatch(/warning: memory: .* of 512.00 MB are used \(memory_streams /);
      await manager.streams.add({ name: "small" });
      expect(await jetstream(client).publish("small")).toMatchObject({ seq: 1 });
      const anonymous = /^RssAnon:\s+(\d+)/m.exec(
        readFileSync(`/proc/${server.pid}/status`, "utf8"),
      );
      process.stdout.write(
        `a full memory stream: ${acknowledged / 64} MiB stored, ${Math.round(Number(anonymous?.[1]) / 1024)} MiB used\n`,
      );
      // The rest of the resident memory is the program's code, which the kernel can evict.
      expect(Number(anonymous?.[1]) / 1024).toBeLessThan(budgetMiB);
      await manager.streams.purge("large");
      await waitUntil(
        "a stored message",
        () =>
          jetstream(client)
            .publish("large")
            .catch(() => null),
        30_000,
        100,
      );
      await client.close();
    },
    limitMillis,
  );
});
