// Processes jobs until it receives SIGINT or SIGTERM. demo.mjs creates the stream and consumer.

import { jetstream } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";

// Replace this with your work. A job can be delivered twice, so make it safe to repeat.
async function handle(subject, job, attempt) {
  if (attempt <= (job.failures ?? 0)) {
    throw new Error("service unavailable");
  }
  console.log(`${subject}: ${job.task} done`);
}

const servers = process.env.NATS_URL ?? "nats://127.0.0.1:4222";
const client = await connect({ servers, maxReconnectAttempts: -1 });
const consumer = await jetstream(client).consumers.get("JOBS", "workers");
// Prefetched jobs keep their keys busy, so fetch only as many as can finish within ack_wait.
const messages = await consumer.consume({ max_messages: 1 });
process.once("SIGINT", () => messages.stop());
process.once("SIGTERM", () => messages.stop());

for await (const message of messages) {
  let job;
  try {
    job = message.json();
  } catch {
    // A retry cannot succeed, so the job becomes a dead letter immediately.
    message.term();
    continue;
  }
  const attempt = message.info.deliveryCount;
  try {
    await handle(message.subject, job, attempt);
    message.ack();
  } catch (error) {
    console.log(`${message.subject}: attempt ${attempt} failed: ${error.message}`);
    const delayMillis = 100 * attempt;
    message.nak(delayMillis);
  }
}
await client.drain();
