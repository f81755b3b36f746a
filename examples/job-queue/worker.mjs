// Processes the jobs of one consumer until it receives SIGINT or SIGTERM.
// Usage: node worker.mjs CONSUMER [SLOTS]

import { setTimeout } from "node:timers/promises";
import { jetstream } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";

// Replace this with your work. A job can be delivered twice, so make it safe to repeat.
async function handle(job) {
  if (job.fails) {
    throw new Error("service unavailable");
  }
  await setTimeout(10);
}

async function runSlot() {
  // A larger buffer would make other tenants wait for the prefetched jobs of a flood.
  const messages = await consumer.consume({ max_messages: 2 });
  void stopping.then(() => messages.stop());
  for await (const message of messages) {
    console.log(`${message.subject}: ${await attempt(message)}`);
  }
}

async function attempt(message) {
  let job;
  try {
    job = message.json();
  } catch {
    message.term("not JSON");
    return "rejected";
  }
  try {
    await handle(job);
    message.ack();
    return "done";
  } catch (error) {
    message.nak();
    return `failed: ${error.message}`;
  }
}

const [name = "normal", slots = "4"] = process.argv.slice(2);
const stopping = new Promise((resolve) => process.once("SIGINT", resolve).once("SIGTERM", resolve));
const servers = process.env.NATS_URL ?? "nats://127.0.0.1:4222";
const client = await connect({ servers, maxReconnectAttempts: -1 });
const consumer = await jetstream(client).consumers.get("JOBS", name);
await Promise.all(Array.from({ length: Number(slots) }, runSlot));
await client.drain();
