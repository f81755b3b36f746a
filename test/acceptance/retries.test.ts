// Tests `midge.retry.isolate` with the `consume` of nats.js, whose buffer holds the good jobs that
// are lost when a malformed one crashes the worker.

import { expect, test } from "bun:test";
import { AckPolicy, jetstream, jetstreamManager, RetentionPolicy } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { ServerProcess } from "../support/server-process.ts";

const jobs = 50;
const malformed = [3, 30];

/** Works until a malformed job closes its connection, or all good jobs are finished. */
async function runWorker(url: string, finished: Set<number>): Promise<void> {
  const client = await connect({ servers: url });
  const consumer = await jetstream(client).consumers.get("JOBS", "workers");
  for await (const message of await consumer.consume()) {
    const job = message.json<number>();
    if (malformed.includes(job)) {
      break;
    }
    await message.ackAck();
    if (finished.add(job).size === jobs - malformed.length) {
      break;
    }
  }
  await client.close();
}

test("a worker that malformed jobs crash finishes all other jobs", async () => {
  await using server = await ServerProcess.start({ config: 'jetstream { store_dir: "js" }\n' });
  await using client = await connect({ servers: server.url });
  const manager = await jetstreamManager(client);
  const retention = RetentionPolicy.Workqueue;
  await manager.streams.add({ name: "JOBS", subjects: ["jobs"], retention });
  await manager.consumers.add("JOBS", {
    durable_name: "workers",
    ack_policy: AckPolicy.Explicit,
    max_deliver: 3,
    backoff: [0.2e9, 0.2e9, 1.5e9],
    metadata: { "midge.retry.isolate": "true" },
  });
  const js = manager.jetstream();
  await Promise.all(Array.from({ length: jobs }, (_, job) => js.publish("jobs", `${job}`)));
  const finished = new Set<number>();
  for (let starts = 0; starts < 10 && finished.size < jobs - malformed.length; starts++) {
    await runWorker(server.url, finished);
  }
  expect(finished.size).toBe(jobs - malformed.length);
  expect((await manager.streams.info("JOBS")).state.messages).toBe(malformed.length);
}, 30_000);
