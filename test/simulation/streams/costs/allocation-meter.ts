// A program that prints the bytes of JavaScript heap that a simulated cluster allocates per
// message, at a steady rate into a full stream with a worker. It must run with the garbage
// collector turned off, so that the heap's growth is what was allocated.

import { heapStats } from "bun:jsc";
import { assert } from "../../../../src/base/assert.ts";
import type { Received } from "../../host/simulated-client.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const messages = 1000;
const gapMillis = 2;
const body: string = "x".repeat(100);

function success(reply: Received): true | null {
  return reply.body.includes('"config"') || null;
}

function leaderOf(reply: Received): string | null {
  return reply.body === "" ? null : (JSON.parse(reply.body).cluster?.leader ?? null);
}

const cluster: StreamCluster = new StreamCluster(1);
await cluster.play(async () => {
  const stream = { name: "S", subjects: ["s.>"], num_replicas: 3, max_msgs: messages / 2 };
  const config = { durable_name: "w", deliver_subject: "work", ack_policy: "explicit" };
  const leader = await cluster.ask(0, "$JS.API.STREAM.CREATE.S", stream, leaderOf);
  // On another server, the worker's traffic would also cross a route, which allocates more.
  const worker = cluster.client(cluster.at(leader));
  let received = 0;
  worker.subscribe("work", ({ reply }) => {
    received++;
    worker.publish(reply, "");
  });
  await cluster.ask(0, "$JS.API.CONSUMER.CREATE.S.w", { stream_name: "S", config }, success);
  cluster.delayAll(0.1);
  cluster.limitSyncs(1);
  const publish = async (): Promise<number> => {
    for (let count = 0; count < messages; count++) {
      cluster.client(count % 3).publish(`s.${count % 100}`, body, "acknowledgement");
      await cluster.pause(gapMillis);
    }
    await cluster.pause(100);
    return heapStats().heapCapacity;
  };
  const warm = await publish();
  const bytes = (await publish()) - warm;
  assert(received === 2 * messages, "the worker has not received every message once");
  process.stdout.write(`${Math.round(bytes / messages)}\n`);
});
