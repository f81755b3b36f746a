// Tests that deliveries which wait for their commit reach workers on every kind of path. A consumer with ordering per key defers all
// of its deliveries.

import { expect, test } from "bun:test";
import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";
import { isStatus, type SimulatedClient } from "../host/simulated-client.ts";
import { orderedByKey } from "./consumer-story.ts";
import { clientsAt, leaderOf, prepare } from "./maintained-stream.ts";
import { succeeded } from "./stored-files.ts";
import { StreamCluster } from "./stream-cluster.ts";

const next = "$JS.API.CONSUMER.MSG.NEXT.S.pull";
const accounts = `
  system_account: SYS
  accounts {
    SYS {}
    A {
      jetstream: enabled, users: [{ user: a, password: a }]
      exports: [{ service: "${next}", response_type: stream }]
    }
    B { users: [{ user: b, password: b }], imports: [{ service: { account: A, subject: "${next}" } }] }
  }`;

/** Servers 0 to 2 hold the stream. Server 3 is in another cluster, and server 4 is a leaf node. */
function startServers(): ConfiguredServers {
  const servers = new ConfiguredServers();
  const routes = [0, 1, 2].map((at) => `"nats://${ip(at)}:6222"`);
  const gateways = `gateways: [
    { name: east, url: "nats://${ip(0)}:7222" }, { name: west, url: "nats://${ip(3)}:7222" }]`;
  for (const at of [0, 1, 2]) {
    servers.start(
      at,
      `${accounts}
      jetstream { store_dir: "/data" }
      cluster { name: east, port: 6222, routes: [${routes}] }
      gateway { name: east, listen: "${ip(at)}:7222", ${gateways} }
      default_js_domain: { A: "" }
      leafnodes { port: 7422 }`,
    );
  }
  servers.start(3, `${accounts}\ngateway { name: west, listen: "${ip(3)}:7222", ${gateways} }`);
  servers.start(
    4,
    `default_js_domain: { "$G": "" }
    leafnodes { remotes: [{ url: "nats://a:a@${ip(0)}:7422" }] }`,
  );
  return servers;
}

async function ask(client: SimulatedClient, subject: string, request: object): Promise<void> {
  for (let tries = 0; tries < 200; tries++) {
    const reply = await client.request(subject, JSON.stringify(request));
    if (reply !== null && !isStatus(reply) && !reply.body.includes("error")) {
      return;
    }
  }
  throw new Error(`${subject} failed`);
}

test("deferred deliveries cross routes, gateways, leaf nodes and imports", async () => {
  const servers = startServers();
  const owner = servers.client(0, "a");
  const workers = [
    ...[0, 1, 2, 3].flatMap((at) => [servers.client(at, "a"), servers.client(at, "b")]),
    servers.client(4),
  ];
  await servers.run(3000);
  const story = async (): Promise<void> => {
    const stream = { name: "S", subjects: ["s.*"], num_replicas: 3 };
    await ask(owner, "$JS.API.STREAM.CREATE.S", stream);
    const config = { durable_name: "pull", ack_policy: "explicit", ...orderedByKey };
    await ask(owner, "$JS.API.CONSUMER.DURABLE.CREATE.S.pull", { stream_name: "S", config });
    for (const [at, worker] of workers.entries()) {
      const received: string[] = [];
      await ask(owner, `s.${at}a`, { at });
      await ask(owner, `s.${at}b`, { at });
      await worker.pull(next, '{"batch":3,"no_wait":true}', (message) => {
        received.push(isStatus(message) ? message.headers.slice(9, 12) : message.body);
        return isStatus(message);
      });
      expect(received).toEqual([`{"at":${at}}`, `{"at":${at}}`, "408"]);
    }
  };
  await servers.finish(story());
});

const abandonments = [{}, orderedByKey].flatMap((config) =>
  [0, 1].map((distance) => [config, distance] as const),
);

// Without ordering per key, deliveries are deferred because a commit takes longer than the lease.
test.each(abandonments)(
  "a message whose worker unsubscribes before the commit goes to the next request as a first delivery: %j, %d routes away",
  async (config, distance) => {
    const cluster = new StreamCluster(1, [0, 1, 2]);
    await cluster.play(async () => {
      clientsAt(cluster, cluster.alive);
      await prepare(cluster, {}, { ack_wait: 30e9, max_deliver: 1, ...config });
      const worker = cluster.client(((await leaderOf(cluster)) + distance) % 3);
      const subject = "$JS.API.CONSUMER.MSG.NEXT.S.w";
      const received: string[] = [];
      const pull = (inbox: string): Disposable => {
        const subscription = worker.subscribe(inbox, ({ body, reply }) => {
          const [deliveries, , consumerSequence] = reply.split(".").slice(-5);
          received.push(`${inbox} ${body} ${deliveries} ${consumerSequence}`);
          worker.publish(reply, "+ACK");
        });
        worker.publish(subject, "10", inbox);
        return subscription;
      };
      for (const job of ["a", "b"]) {
        await cluster.ask(0, `s.${job}`, job, succeeded);
      }
      cluster.delayAll(30);
      await cluster.pause(1000);
      const abandoned = pull("abandoned");
      await cluster.pause(10);
      abandoned[Symbol.dispose]();
      await cluster.pause(1000);
      pull("next");
      await cluster.pause(1000);
      expect(received).toEqual(["next a 1 1", "next b 1 2"]);
      const info = await cluster.ask(0, "$JS.API.CONSUMER.INFO.S.w", "", ({ body }) => body);
      expect(JSON.parse(info)).toMatchObject({
        num_ack_pending: 0,
        num_redelivered: 0,
        ack_floor: { consumer_seq: 2 },
      });
    });
  },
);
