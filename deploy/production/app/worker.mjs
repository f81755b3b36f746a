// Processes the jobs of the stream JOBS, and stores each result in the bucket status.

import { jetstream } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { connectFromEnvironment } from "./connect.mjs";

const client = await connectFromEnvironment();
const status = await new Kvm(client).open("status");
const consumer = await jetstream(client).consumers.get("JOBS", "workers");
const jobs = await consumer.consume({ max_messages: 10 });
console.log("The worker is running");
process.once("SIGTERM", () => jobs.stop());

for await (const job of jobs) {
  try {
    // Your work goes here. A job can be delivered twice, so make it safe to repeat.
    await status.put(job.string(), "done");
    job.ack();
  } catch (error) {
    console.error(`${job.subject} failed: ${error.message}`);
    job.nak(1000);
  }
}
await client.drain();
