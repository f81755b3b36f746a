// Measures the dashboard of a large cluster: `bun test/browser/scale.ts [streams] [connections]
// [file|memory]`. It prints how long each page takes to load, and the longest round trip of a
// client of each server meanwhile. It exits with 1 if a page takes more than a second or a client
// waits more than 50 ms. Run it on an idle machine: on Linux, it also prints how long the event
// loop of the viewed server ran, and how long it waited for a CPU.

import { existsSync, readFileSync } from "node:fs";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import type { Page } from "playwright-core";
import { nanosPerMilli } from "../../src/base/time-units.ts";
import { waitUntil } from "../support/wait-until.ts";
import { launchBrowser } from "./launch-browser.ts";
import { retried, startCluster, type TestCluster, waitMillis } from "./test-cluster.ts";

const streams: number = Number(process.argv[2] ?? 10_000);
const connections: number = Number(process.argv[3] ?? 10_000);
const storage: "file" | "memory" = process.argv[4] === "memory" ? "memory" : "file";
const maxLoadMillis = 1000;
const maxWaitMillis = 50;
/** Each page stays open for this long, so that its polling is measured too. */
const dwellMillis = 3000;
const concurrency = 50;
const login = { user: "app", pass: "secret" };

async function inParallel(count: number, work: (index: number) => Promise<unknown>): Promise<void> {
  let next = 0;
  const worker = async (): Promise<void> => {
    while (next < count) {
      await work(next++);
    }
  };
  await Promise.all(Array.from({ length: concurrency }, worker));
}

async function fill(cluster: TestCluster): Promise<void> {
  const { connection, mesh } = cluster;
  // With a short timeout, the retries of queued requests would overload a slow machine.
  const manager = await jetstreamManager(connection, { timeout: 20_000, checkAPI: false });
  await retried("a meta leader", () => cluster.manager.getAccountInfo());
  await inParallel(streams, async (index) => {
    const name = `S${index}`;
    const isReplicated = index % 10 === 0;
    const placement = { cluster: "mesh", tags: [`t${index % 3}`] };
    const config = { name, storage, ...(isReplicated ? { num_replicas: 3 } : { placement }) };
    await retried(name, () => manager.streams.add(config));
    if (isReplicated) {
      await retried(name, () =>
        manager.consumers.add(name, { durable_name: "c", ack_policy: "explicit" }),
      );
    }
  });
  await inParallel(connections, (index) => {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    Bun.connect({
      hostname: "127.0.0.1",
      port: mesh.at(0).port,
      socket: {
        open: (socket) =>
          void socket.write(
            `CONNECT ${JSON.stringify({ ...login, verbose: false })}\r\nSUB c.${index} 1\r\nPING\r\n`,
          ),
        data: (socket, data) => {
          if (data.includes("PING")) {
            socket.write("PONG\r\n");
          }
          if (data.includes("PONG")) {
            resolve();
          }
        },
      },
    }).catch(reject);
    return promise;
  });
}

/** Returns the work's result, and the longest round trip of any of the clients while it ran. */
async function withProbes<T>(
  clients: readonly NatsConnection[],
  work: () => Promise<T>,
): Promise<readonly [T, number]> {
  let longest = 0;
  let isRunning = true;
  const probes = clients.map(async (client) => {
    while (isRunning) {
      const start = performance.now();
      await client.flush();
      longest = Math.max(longest, performance.now() - start);
      await Bun.sleep(2);
    }
  });
  const result = await work().finally(() => {
    isRunning = false;
  });
  await Promise.all(probes);
  return [result, longest];
}

/**
 * Returns the milliseconds that the main thread of a process has run, and has waited for a CPU;
 * null if the kernel does not say.
 */
function schedulerTimes(pid: number): readonly [running: number, waiting: number] | null {
  const path = `/proc/${pid}/schedstat`;
  if (!existsSync(path)) {
    return null;
  }
  const [running = 0, waiting = 0] = readFileSync(path, "utf8").split(" ").map(Number);
  return [running / nanosPerMilli, waiting / nanosPerMilli];
}

/** Returns a function that describes the server's use of the CPU since this call. */
function watchCpu(pid: number): () => string {
  const start = performance.now();
  const before = schedulerTimes(pid);
  return (): string => {
    const after = schedulerTimes(pid);
    if (before === null || after === null) {
      return "";
    }
    const [running, waiting, elapsed] = [
      after[0] - before[0],
      after[1] - before[1],
      performance.now() - start,
    ].map(Math.round);
    return `; in ${elapsed} ms, the server ran for ${running} ms and waited ${waiting} ms for a CPU`;
  };
}

/**
 * Returns the time from the start of the navigation until the text appears, measured inside the
 * browser.
 */
async function load(page: Page, url: string, text: string): Promise<number> {
  await page.goto("about:blank");
  await page.goto(url, { waitUntil: "commit" });
  const shown = `document.querySelector("main")?.textContent.includes(${JSON.stringify(text)}) && performance.now()`;
  const millis = await waitUntil(url, () => page.evaluate<number | false>(shown), waitMillis);
  await Bun.sleep(dwellMillis);
  return millis;
}

async function measure({ mesh, url }: TestCluster, page: Page): Promise<boolean> {
  const clients = await Promise.all(mesh.servers.map(({ port }) => connect({ port, ...login })));
  const idleCpu = watchCpu(mesh.at(0).pid);
  const [, baseline] = await withProbes(clients, () => Bun.sleep(dwellMillis));
  process.stdout.write(
    `without a dashboard: longest client wait ${baseline.toFixed(0)} ms${idleCpu()}\n`,
  );
  let isWithinLimits = true;
  for (const [path, text] of [
    ["", "servers checked"],
    ["streams", "S10"],
    ["streams?sort=consumers", "S10"],
    [`streams?sort=bytes&offset=${streams - 50}`, `of ${streams}`],
    ["stream/APP/S0?tab=graphs", "Rate and lag"],
    ["stream/APP/S0/c", "Rate and lag"],
    ["connections", "127.0.0.1"],
    ["accounts", "APP"],
  ] as const) {
    const cpu = watchCpu(mesh.at(0).pid);
    const [millis, wait] = await withProbes(clients, () => load(page, `${url}/#/${path}`, text));
    process.stdout.write(
      `#/${path}: loaded in ${millis.toFixed(0)} ms, longest client wait ${wait.toFixed(0)} ms${cpu()}\n`,
    );
    isWithinLimits &&= millis <= maxLoadMillis && wait <= maxWaitMillis;
  }
  return isWithinLimits;
}

async function main(): Promise<boolean> {
  await using browser = await launchBrowser();
  if (browser === null) {
    return true;
  }
  await using cluster = await startCluster();
  await fill(cluster);
  process.stdout.write(
    `3 servers, ${streams} ${storage} streams, ${connections} connections to the viewed server\n`,
  );
  return await measure(cluster, await browser.newPage());
}

process.exit((await main()) ? 0 : 1);
