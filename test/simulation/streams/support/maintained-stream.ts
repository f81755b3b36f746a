// Sets up the stream S with its consumer w, and runs applications against them during an event.

import type { SimulatedClient } from "../../host/simulated-client.ts";
import { Application } from "./application.ts";
import { untilHealthy } from "./server-health.ts";
import { succeeded } from "./stored-files.ts";
import type { StreamCluster } from "./stream-cluster.ts";

export const stream: object = {
  name: "S",
  subjects: ["s.*"],
  allow_direct: true,
  num_replicas: 3,
  placement: { cluster: "C" },
};
export const consumer = {
  durable_name: "w",
  ack_policy: "explicit",
  ack_wait: 3e9,
  deliver_policy: "new",
};

export async function prepare(
  cluster: StreamCluster,
  config: object = {},
  consumerConfig: object = {},
  client: SimulatedClient = cluster.client(0),
): Promise<void> {
  await cluster.ask(client, "$JS.API.STREAM.CREATE.S", { ...stream, ...config }, succeeded);
  await cluster.ask(client, "s.fixed", "fixed", succeeded);
  await cluster.ask(
    client,
    "$JS.API.CONSUMER.CREATE.S.w",
    { stream_name: "S", config: { ...consumer, ...consumerConfig } },
    succeeded,
  );
  await untilHealthy(cluster);
  await cluster.pause(1500);
}

export async function leaderOf(
  cluster: StreamCluster,
  client: SimulatedClient = cluster.client(cluster.alive[0] ?? 0),
): Promise<number> {
  return cluster.at(
    JSON.parse(await cluster.ask(client, "$JS.API.STREAM.INFO.S", "", succeeded)).cluster.leader,
  );
}

export async function runDuring(
  cluster: StreamCluster,
  clients: readonly SimulatedClient[],
  event: () => Promise<void>,
): Promise<readonly Application[]> {
  await cluster.pause(200);
  const applications = clients.map((client) => new Application(cluster, client));
  await cluster.pause(300);
  await event();
  await cluster.pause(300);
  await Promise.all(applications.map((one) => one.stop()));
  // A lost acknowledgement shows when its job comes again.
  await cluster.pause(4000);
  return applications;
}

export async function storedBodies(
  cluster: StreamCluster,
  client: SimulatedClient,
): Promise<readonly string[]> {
  const bodies: string[] = [];
  using _subscription = client.subscribe("stored", ({ body }) => bodies.push(body));
  const config = { deliver_subject: "stored", ack_policy: "none" };
  await cluster.ask(client, "$JS.API.CONSUMER.CREATE.S", { stream_name: "S", config }, succeeded);
  await cluster.pause(2000);
  return bodies;
}

export const clientsAt = (cluster: StreamCluster, servers: readonly number[]): SimulatedClient[] =>
  servers.map((at) => cluster.client(at));
