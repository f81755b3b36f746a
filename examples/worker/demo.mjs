// Creates a work queue, publishes five jobs, and runs a worker until the queue is empty.
// Usage: node demo.mjs [node|python|go]

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { setTimeout } from "node:timers/promises";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect, nanos } from "@nats-io/transport-node";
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

const server = await startServer({ jetStream: true });
const client = await connect({ servers: server.url });
const manager = await jetstreamManager(client);
await manager.streams.add({ name: "JOBS", subjects: ["jobs.*"], retention: "workqueue" });
await manager.streams.add({ name: "DEAD", subjects: ["dead.*"] });
const { config } = await manager.consumers.add("JOBS", {
  durable_name: "workers",
  ack_policy: "explicit",
  ack_wait: nanos(30_000),
  max_deliver: 3,
  metadata: {
    // Jobs with the same subject run one at a time and in order, even with many workers.
    "midge.order.key": "subject",
    // A job is stored on this subject after its last attempt fails.
    "midge.dead_letter.subject": "dead.jobs",
  },
});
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
