// Starts the three-server cluster for the browser checks, and fills it with streams, consumers and
// buckets.

import {
  type ConsumerConfig,
  type JetStreamClient,
  type JetStreamManager,
  jetstream,
  jetstreamManager,
} from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { ServerMesh } from "../support/server-mesh.ts";
import { waitUntil } from "../support/wait-until.ts";

export const waitMillis = 30_000;

const config = `
  jetstream { store_dir: streams }
  mqtt { listen: "127.0.0.1:-1" }
  accounts {
    APP {
      jetstream: enabled
      users: [
        { user: app, password: secret }
        { user: reader, password: secret, permissions: {
          publish: ["$JS.API.STREAM.MSG.GET.*", "$JS.API.STREAM.INFO.*", "$JS.API.STREAM.NAMES",
            "$JS.API.CONSUMER.INFO.>", "$MQTT.API.SESSION.LIST"]
          subscribe: "_INBOX.>" } }
      ]
    }
    SYS { users: [ { user: admin, password: secret } ] }
  }
  system_account: SYS
`;

export interface TestCluster extends AsyncDisposable {
  readonly mesh: ServerMesh;
  /** The monitoring URL of the first server, which stays up. */
  readonly url: string;
  readonly connection: NatsConnection;
  readonly manager: JetStreamManager;
  readonly client: JetStreamClient;
}

/** Retries a request, because one that is sent during a leader change gets no reply. */
export async function retried<T>(what: string, request: () => Promise<T>): Promise<T> {
  let cause: unknown;
  const attempt = (): Promise<T | null> =>
    request().catch((failure: unknown) => {
      cause = failure;
      return null;
    });
  return await waitUntil(what, attempt, waitMillis).catch(() => {
    throw new Error(`${what}: ${String(cause)}`);
  });
}

export async function startCluster(): Promise<TestCluster> {
  const mesh = await ServerMesh.start(
    [0, 1, 2].map((at) => ({ config: `${config}\nserver_tags: [t${at}]` })),
  );
  const connection = await connect({ port: mesh.at(0).port, user: "app", pass: "secret" });
  return {
    mesh,
    url: `http://127.0.0.1:${mesh.at(0).monitoringPort}`,
    connection,
    manager: await jetstreamManager(connection, { timeout: 2000, checkAPI: false }),
    client: jetstream(connection),
    [Symbol.asyncDispose]: async () => {
      await connection.close();
      await mesh[Symbol.asyncDispose]();
    },
  };
}

export function addConsumer(
  { manager }: TestCluster,
  stream: string,
  consumer: Partial<ConsumerConfig>,
): Promise<unknown> {
  return retried("a consumer", () =>
    manager.consumers.add(stream, { ack_policy: "explicit", ...consumer }),
  );
}

export async function fillCluster(cluster: TestCluster): Promise<void> {
  const { manager, client, connection } = cluster;
  for (const stream of [
    { name: "ORDERS", subjects: ["orders.>"], num_replicas: 3 },
    { name: "JOBS", subjects: ["jobs.>"], num_replicas: 3 },
    { name: "DEAD", subjects: ["dead.>"], num_replicas: 3 },
    { name: "EVENTS", placement: { cluster: "mesh", tags: ["t1"] } },
    { name: "AUDIT", placement: { cluster: "mesh", tags: ["t2"] } },
  ]) {
    await retried(stream.name, () => manager.streams.add(stream));
  }
  await addConsumer(cluster, "ORDERS", { durable_name: "billing" });
  await addConsumer(cluster, "EVENTS", { durable_name: "mailer", max_ack_pending: 2 });
  for (const subject of [
    "orders.old",
    "orders.wrong",
    "orders.new",
    "EVENTS",
    "EVENTS",
    "EVENTS",
  ]) {
    await client.publish(subject, subject);
  }
  const bucket = await retried("a bucket", () =>
    new Kvm(connection).create("settings", { history: 3, replicas: 3 }),
  );
  await bucket.put("color", "red");
}
