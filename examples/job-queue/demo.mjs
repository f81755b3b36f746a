// Queues a flood of one tenant, and then a job of another tenant and an urgent job. Both overtake
// the flood.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { jetstream } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { startServer } from "midge/node";

const floodSize = 5000;
const pathOf = (name) => fileURLToPath(new URL(name, import.meta.url));
const server = await startServer({ definitions: pathOf("definitions.conf") });
const client = await connect({ servers: server.url });
const js = jetstream(client);
await Promise.all(Array.from({ length: floodSize }, () => js.publish("jobs.normal.acme", "{}")));
await js.publish("jobs.normal.bob", "{}");
await js.publish("jobs.urgent.acme", "{}");

/** Runs a worker until it has finished a job on this subject. */
async function workUntil(consumer, subject) {
  const worker = spawn(process.execPath, [pathOf("worker.mjs"), consumer], {
    env: { ...process.env, NATS_URL: server.url },
    stdio: ["ignore", "pipe", "inherit"],
  });
  const exited = once(worker, "exit");
  let earlier = 0;
  for await (const line of createInterface(worker.stdout)) {
    if (line.startsWith(`${subject}:`)) {
      console.log(`${line}, after ${earlier} of ${floodSize} earlier jobs`);
      worker.kill();
    }
    earlier++;
  }
  await exited;
}

await workUntil("urgent", "jobs.urgent.acme");
await workUntil("normal", "jobs.normal.bob");
await client.close();
await server.stop();
