// Runs inside an emulated machine, and checks that the executable in the first argument keeps
// subscriptions and stored messages there, and that it stays within the memory limit of a real
// cgroup. The server releases idle memory on a timer and reports nothing when it does, so this
// program has to sleep.

import { strictEqual } from "node:assert";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { createConnection } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { waitUntil } from "../support/wait-until.ts";

const [executable = ""] = process.argv.slice(2);
const directory: string = mkdtempSync(join(tmpdir(), "midge-guest-"));
const port = 4222;
const timeout = 300_000;
/** Longer than the server keeps idle memory. */
const idleMillis = 12_000;
const messageCount = 400;
const cgroup = "/sys/fs/cgroup/server";
const limitBytes: number = 512 * 2 ** 20;

function report(text: string): void {
  process.stdout.write(`guest: ${text}\n`);
}

function describeMachine(): string {
  const pageKiB = /^KernelPageSize: +(\d+)/m.exec(readFileSync("/proc/self/smaps", "utf8"))?.[1];
  // The smallest module that mentions the type v128.
  const hasSimd = WebAssembly.validate(
    Uint8Array.of(0, 97, 115, 109, 1, 0, 0, 0, 1, 5, 1, 96, 0, 1, 123),
  );
  return `${process.arch}, pages of ${pageKiB} KiB, ${hasSimd ? "with" : "without"} WASM SIMD`;
}

async function start(): Promise<{ server: Bun.Subprocess; client: NatsConnection }> {
  const [config, log] = [join(directory, "server.conf"), join(directory, "log")];
  const store = `store_dir: "${directory}", cipher: chachapoly, key: "a key for this test only"`;
  writeFileSync(
    config,
    `listen: "127.0.0.1:${port}"\nhttp: "127.0.0.1:8222"\njetstream { ${store} }\n`,
  );
  writeFileSync(log, "");
  const server = Bun.spawn(
    [
      "sh",
      "-c",
      `echo $$ >${cgroup}/cgroup.procs; exec "$@"`,
      "sh",
      executable,
      "-c",
      config,
      "-l",
      log,
    ],
    { env: { PATH: "/usr/bin" }, stdout: "inherit" },
  );
  const isReady = (): boolean => readFileSync(log, "utf8").includes("Server is ready");
  await waitUntil("the server", () => server.exitCode !== null || isReady(), timeout);
  return { server, client: await connect({ port, timeout, reconnect: false }) };
}

/**
 * A message that arrives in parts takes a temporary buffer, and new subscriptions are then
 * allocated right after it.
 */
async function subscribeBetweenLargeMessages(
  client: NatsConnection,
  received: Set<string>,
): Promise<string[]> {
  const sender = createConnection(port, "127.0.0.1").resume();
  sender.write('CONNECT {"verbose":false}\r\n');
  const arrivals = client.subscribe("picture")[Symbol.asyncIterator]();
  await client.flush();
  const subjects: string[] = [];
  for (let size = 40_000; size < 1_000_000; size = Math.floor(size * 1.2)) {
    sender.write(`PUB picture ${size}\r\n${"x".repeat(1000)}`);
    await Bun.sleep(300);
    sender.write(`${"x".repeat(size - 1000)}\r\n`);
    strictEqual((await arrivals.next()).value?.data.length, size);
    for (let count = 0; count < 50; count++) {
      const subject = `room.${subjects.length}`;
      subjects.push(subject);
      client.subscribe(subject, { callback: () => void received.add(subject) });
    }
    await client.flush();
  }
  sender.end();
  return subjects;
}

function payloadOf(sequence: number): string {
  return `${sequence} `.repeat(1 + ((sequence * 37) % 3000));
}

async function checkStored(client: NatsConnection): Promise<void> {
  const consumer = await jetstream(client, { timeout }).consumers.get("KEPT");
  let count = 0;
  for await (const message of await consumer.fetch({
    max_messages: messageCount,
    expires: timeout,
  })) {
    strictEqual(message.string(), payloadOf(++count));
  }
  strictEqual(count, messageCount);
}

/** The kernel charges their socket buffers to the server's cgroup, too. */
async function publishToStuckSubscribers(client: NatsConnection): Promise<void> {
  for (let count = 0; count < 300; count++) {
    const socket = createConnection(port, "127.0.0.1").on("error", () => undefined);
    socket.write('CONNECT {"verbose":false}\r\nSUB prices 1\r\n');
    await once(socket, "data");
    socket.pause();
  }
  const healthy = client.subscribe("prices", { callback: () => undefined });
  for (let count = 0; count < 1024; count++) {
    client.publish("prices", new Uint8Array(8192));
    await (count % 64 === 63 ? client.flush() : null);
  }
  strictEqual(healthy.getReceived(), 1024);
}

report(describeMachine());
writeFileSync("/sys/fs/cgroup/cgroup.subtree_control", "+memory");
mkdirSync(cgroup);
writeFileSync(`${cgroup}/memory.max`, String(limitBytes));
const first = await start();
const receivers = new Set<string>();
const subjects = await subscribeBetweenLargeMessages(first.client, receivers);
const manager = await jetstreamManager(first.client, { timeout });
await manager.streams.add({ name: "KEPT", subjects: ["kept"], compression: "s2" });
const publisher = jetstream(first.client, { timeout });
await Promise.all(
  Array.from({ length: messageCount }, (_, at) => publisher.publish("kept", payloadOf(at + 1))),
);
await Bun.sleep(idleMillis);
for (const subject of subjects) {
  first.client.publish(subject);
}
await first.client.flush();
strictEqual(receivers.size, subjects.length);
report(`ok: all ${subjects.length} subscriptions receive after idle memory was released`);
await checkStored(first.client);
report(`ok: ${messageCount} encrypted messages are read back`);

const { mem } = (await (await fetch("http://127.0.0.1:8222/varz")).json()) as { mem: number };
const status = readFileSync(`/proc/${first.server.pid}/status`, "utf8");
const ratio = mem / 1024 / Number(/^VmRSS:\s+(\d+)/m.exec(status)?.[1]);
strictEqual(Math.round(ratio), 1);
report(`ok: the server reports its resident memory, ${Math.round(mem / 2 ** 20)} MiB`);

first.server.kill("SIGKILL");
await first.server.exited;
const second = await start();
await checkStored(second.client);
report("ok: they are intact after a kill");
await publishToStuckSubscribers(second.client);
const metrics = await (await fetch("http://127.0.0.1:8222/metrics")).text();
strictEqual(Number(/^midge_memory_limit_bytes\S+ (\d+)/m.exec(metrics)?.[1]), limitBytes);
const peakBytes = Number(readFileSync(`${cgroup}/memory.peak`, "utf8"));
report(
  `with 300 stuck subscribers, the cgroup peaks at ${Math.round(peakBytes / 2 ** 20)} of 512 MiB`,
);
strictEqual(peakBytes < limitBytes, true);
second.server.kill("SIGKILL");
process.exit(0);
