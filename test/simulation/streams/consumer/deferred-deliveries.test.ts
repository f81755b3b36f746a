// Tests that deliveries which wait for their commit reach workers on every kind of path. A consumer
// with ordering per key defers all of its deliveries.

import { expect, test } from "bun:test";
import { ConfiguredServers, ip } from "../../cluster/configured-servers.ts";
import { isStatus, type SimulatedClient } from "../../host/simulated-client.ts";
import { orderedByKey } from "../support/consumer-story.ts";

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

/** Servers 0 to 2 host the stream. Server 3 is in another cluster, and server 4 is a leaf node. */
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
