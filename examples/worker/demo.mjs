// Creates a work queue, publishes five jobs, and runs a worker until the queue is empty.
// Usage: node demo.mjs [node|python|go]

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { startServer } from "midge/node";

const language = process.argv[2] ?? "node";
const command = {
  node: [process.execPath, "worker.mjs"],
  python: ["python3", "worker.py"],
  go: ["./build/worker"],
}[language];
if (!command) {
  throw new Error("The language must be node, python or go.");
}
const cwd = new URL(".", import.meta.url);
if (language === "go") {
  execFileSync("go", ["build", "-o", "build/", "."], { cwd, stdio: "inherit" });
}

const definitions = fileURLToPath(new URL("definitions.conf", import.meta.url));
const server = await startServer({ definitions });
const client = await connect({ servers: server.url });
const manager = await jetstreamManager(client);
const { config } = await manager.consumers.info("JOBS", "workers");
if (config.metadata["midge.order.status"] !== "active") {
  throw new Error("This server does not keep order per key.");
}

const js = manager.jetstream();
await js.publish("jobs.ada", JSON.stringify({ task: "deposit", failures: 1 }));
await js.publish("jobs.ada", JSON.stringify({ task: "withdraw" }));
await js.publish("jobs.bob", JSON.stringify({ task: "refund", failures: 3 }));
await js.publish("jobs.bob", JSON.stringify({ task: "notify" }));
await js.publish("jobs.eve", "not JSON");

const env = { ...process.env, NATS_URL: server.url };
const worker = spawn(command[0], command.slice(1), { cwd, env, stdio: "inherit" });
const exited = once(worker, "exit");
process.on("exit", () => worker.kill());
while ((await manager.streams.info("JOBS")).state.messages > 0) {
  if (worker.exitCode !== null || worker.signalCode !== null) {
    throw new Error("The worker exited before the queue was empty.");
  }
  await setTimeout(100);
}
worker.kill();
await exited;

const { state } = await manager.streams.info("DEAD");
for (let seq = 1; seq <= state.last_seq; seq++) {
  const { header } = await manager.streams.getMessage("DEAD", { seq });
  const subject = header.get("Nats-Dead-Letter-Subject");
  console.log(`${subject}: dead letter (${header.get("Nats-Dead-Letter-Reason")})`);
}
await client.close();
await server.stop();
