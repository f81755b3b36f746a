// Runs everyday operations on an executable that was built with --aot-record-order, and prints the
// paths of the recorded profiles as --aot-order takes them. The arguments are the executable and a
// directory for the profiles. The simplest server comes first, so that its code is the most
// compact.

import { join } from "node:path";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { ServerCluster } from "../test/support/server-cluster.ts";
import { ServerProcess } from "../test/support/server-process.ts";

const [executable = "", directory = ""] = process.argv.slice(2);
const command = ["env", `BUN_AOT_ORDER_OUT=${join(directory, "%p.order")}`, executable];
/** A server that records is several times slower. */
const limitMillis = 60_000;
/** Lets the periodic work of an idle server run. */
const idleMillis = 3000;

async function useJetStream(client: NatsConnection, replicas: number): Promise<void> {
  const js = jetstream(client, { timeout: limitMillis });
  const { streams, consumers } = await jetstreamManager(client, { timeout: limitMillis });
  await streams.add({ name: "S", subjects: ["s.>"], num_replicas: replicas });
  await consumers.add("S", { durable_name: "C", ack_policy: "explicit" });
  const consumer = await js.consumers.get("S", "C");
  const bucket = await new Kvm(js).create("B", { replicas });
  const watch = await bucket.watch();
  for (let round = 0; round < 50; round++) {
    await js.publish("s.a", "job", { msgID: String(round) });
    (await consumer.next())?.ack();
    await bucket.put(`key.${round % 5}`, "value");
    await bucket.get("key.0");
  }
  watch.stop();
}

/** Stops the servers afterwards, which makes them write their profiles. Returns their paths. */
async function record(servers: readonly ServerProcess[], hasJetStream: boolean): Promise<string[]> {
  const client = await connect({ servers: servers.map(({ url }) => url) });
  client.subscribe("echo", { callback: (_error, message) => void message.respond() });
  await client.request("echo", "", { timeout: limitMillis });
  if (hasJetStream) {
    await useJetStream(client, servers.length);
  }
  await Bun.sleep(idleMillis);
  await client.close();
  for (const server of servers) {
    server.signal("SIGTERM");
    await server.exited(limitMillis);
  }
  return servers.map(({ pid }) => join(directory, `${pid}.order`));
}

async function recordStandalone(hasJetStream: boolean): Promise<string[]> {
  const flags = hasJetStream ? ["-js", "-sd", "store"] : [];
  await using server = await ServerProcess.start({ command, flags, limitMillis });
  return await record([server], hasJetStream);
}

async function recordCluster(): Promise<string[]> {
  await using cluster = new ServerCluster({ command, limitMillis });
  await cluster.startAll();
  await cluster.untilHealthy();
  return await record(cluster.servers, true);
}

const paths = [await recordStandalone(false), await recordStandalone(true), await recordCluster()];
process.stdout.write(paths.flat().join(","));
