// Compares two server executables by the CPU time that two linked servers need per message, over a route, a leaf node
// link and a gateway:
//
//   bun bench/link-cpu.ts CANDIDATE BASELINE [RUNS]
//
// The executables take turns, with fresh servers for every run. The table shows the medians.

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { HeldPorts } from "../test/support/held-ports.ts";
import { links } from "./linked-pairs.ts";
import { processMicros } from "./load-generator.ts";
import { until } from "./three-servers.ts";

const payload = "x".repeat(128);
const batchMessages = 10_000;
const batchesInFlight = 4;
const warmUpBatches = 100;
const measuredBatches = 300;
const batch: Buffer = Buffer.from(
  `PUB load ${payload.length}\r\n${payload}\r\n`.repeat(batchMessages),
);
const receivedBatchBytes: number =
  `MSG load 1 ${payload.length}\r\n${payload}\r\n`.length * batchMessages;

/** Resolves once the server has sent its INFO. */
function openClient(port: number): Promise<Socket> {
  return until(
    () =>
      new Promise<Socket>((resolve, reject) => {
        const socket = connect(port, "127.0.0.1");
        socket.on("error", reject);
        socket.once("data", () => resolve(socket));
      }),
  );
}

/** Resolves when the subscriber has received all batches. */
function transfer(publisher: Socket, subscriber: Socket, batches: number): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  let sent = 0;
  let bytes = 0;
  const onData = ({ length }: Buffer): void => {
    bytes += length;
    const received = Math.floor(bytes / receivedBatchBytes);
    for (; sent < Math.min(batches, received + batchesInFlight); sent++) {
      publisher.write(batch);
    }
    if (received >= batches) {
      subscriber.off("data", onData);
      resolve();
    }
  };
  subscriber.on("data", onData);
  subscriber.once("close", () => reject(new Error("the subscriber was disconnected")));
  onData(Buffer.alloc(0));
  return promise;
}

async function awaitInterest(publisher: Socket, subscriber: Socket): Promise<void> {
  let hasArrived = false;
  const onData = (chunk: Buffer): void => {
    hasArrived ||= chunk.includes("MSG ready");
  };
  subscriber.on("data", onData);
  publisher.resume().write('CONNECT {"verbose":false,"pedantic":false}\r\n');
  subscriber.write(
    'CONNECT {"verbose":false,"pedantic":false}\r\nSUB load 1\r\nSUB ready 2\r\nUNSUB 2 1\r\n',
  );
  await until(() => {
    publisher.write("PUB ready 0\r\n\r\n");
    return Promise.resolve(hasArrived || null);
  });
  subscriber.off("data", onData);
}

async function nanosPerMessage(executable: string, link: string): Promise<number> {
  await using cleanUp = new AsyncDisposableStack();
  const directory = mkdtempSync(join(tmpdir(), "midge-link-cpu-"));
  cleanUp.defer(() => rmSync(directory, { recursive: true }));
  const held = new HeldPorts();
  const ports = [held.take(), held.take()] as const;
  const configs = links[link]?.(held.take(), held.take()) ?? [];
  held[Symbol.dispose]();
  const pids = configs.map((config, index) => {
    const path = join(directory, `${index}.conf`);
    writeFileSync(path, `server_name: s${index}\nlisten: "127.0.0.1:${ports[index]}"\n${config}\n`);
    const server = Bun.spawn([executable, "-c", path], { stdout: "ignore", stderr: "ignore" });
    cleanUp.defer(async () => {
      server.kill();
      await server.exited;
    });
    return server.pid;
  });
  const [subscriber, publisher] = [await openClient(ports[0]), await openClient(ports[1])];
  cleanUp.defer(() => void [subscriber, publisher].map((socket) => socket.destroy()));
  await awaitInterest(publisher, subscriber);
  await transfer(publisher, subscriber, warmUpBatches);
  const micros = (): number => pids.reduce((sum, pid) => sum + processMicros(pid), 0);
  const before = micros();
  await transfer(publisher, subscriber, measuredBatches);
  return ((micros() - before) * 1000) / (measuredBatches * batchMessages);
}

function median(values: readonly number[]): number {
  return values.toSorted((one, other) => one - other)[values.length >> 1] ?? Number.NaN;
}

const [candidate, baseline, runs = "9"] = process.argv.slice(2);
if (candidate === undefined || baseline === undefined) {
  process.stderr.write("usage: bun bench/link-cpu.ts CANDIDATE BASELINE [RUNS]\n");
  process.exit(2);
}
process.stdout.write("CPU of both servers per 128-byte message: candidate, baseline, ratio\n");
for (const link of Object.keys(links)) {
  const [ours, theirs]: [number[], number[]] = [[], []];
  for (let run = 0; run < Number(runs); run++) {
    ours.push(await nanosPerMessage(candidate, link));
    theirs.push(await nanosPerMessage(baseline, link));
  }
  const columns = [ours, theirs].map((values) => `${median(values).toFixed(1)} ns`.padStart(10));
  const ratio = (median(ours) / median(theirs)).toFixed(3);
  process.stdout.write(`${link.padEnd(8)}${columns.join("")}  ${ratio}\n`);
}
