// A client may use the subjects that an API reply names as soon as it has the reply, wherever it is
// connected. Every connection has its own random delays here, so replies in the system account can
// overtake interest in the client's account.

import { describe, expect, test } from "bun:test";
import { ConfiguredServers, ip } from "../../cluster/configured-servers.ts";
import type { SimulatedClient } from "../../host/simulated-client.ts";

const rounds = 4;
const hub = [0, 1, 2];
const [withoutJetStream, otherCluster, leaf] = [3, 4, 5];
const accounts = `accounts { A { jetstream: enabled, users: [{ user: a, password: a }] }, SYS {} }
  system_account: SYS\n`;

async function topology(): Promise<ConfiguredServers> {
  const servers = new ConfiguredServers(5);
  const routes = hub.map((index) => `"nats://${ip(index)}:6222"`).join(", ");
  const jetStream = "jetstream { store_dir: /data, domain: hub }\n";
  const ofHub = `${accounts}cluster { name: c, port: 6222, routes: [${routes}] }
    gateway { name: c, port: 7222 }\nleafnodes { port: 7422 }\n`;
  for (const index of hub) {
    servers.start(index, jetStream + ofHub);
  }
  servers.start(withoutJetStream, ofHub);
  const gateways = `gateways: [{ name: c, url: "nats://${ip(0)}:7222" }]`;
  servers.start(
    otherCluster,
    `${accounts}${jetStream}gateway { name: d, port: 7222, ${gateways} }`,
  );
  const remotes = `remotes: [{ url: "nats://a:a@${ip(1)}:7422", account: A }]`;
  servers.start(
    leaf,
    `accounts { A { users: [{ user: a, password: a }] } }\nleafnodes { ${remotes} }`,
  );
  await servers.run(4000);
  return servers;
}

async function ask(
  client: SimulatedClient,
  subject: string,
  body: object | string,
): Promise<string> {
  const text = typeof body === "string" ? body : JSON.stringify(body);
  const reply = await client.request(subject, text, "", 5000);
  return reply === null ? "timeout" : `${reply.headers.split("\r")[0]}${reply.body}`;
}

/**
 * Uses each named subject right after the reply. Returns the replies that show a missing
 * subscription.
 */
async function createAndUse(client: SimulatedClient, api: string, name: string): Promise<string[]> {
  const config = { name, subjects: [`${name}.*`], allow_direct: true, placement: { cluster: "c" } };
  const consumer = { stream_name: name, config: { durable_name: "c", ack_policy: "explicit" } };
  const replies = [
    await ask(client, `${api}.STREAM.CREATE.${name}`, config),
    await ask(client, `${name}.a`, "x"),
    await ask(client, `${api}.STREAM.UPDATE.${name}`, { ...config, subjects: [`${name}.>`] }),
    await ask(client, `${name}.a.b`, "x"),
    await ask(client, `${api}.STREAM.CREATE.D${name}`, {
      ...config,
      name: `D${name}`,
      subjects: [],
    }),
    await ask(client, `${api}.DIRECT.GET.D${name}`, { seq: 1 }),
    await ask(client, `${api}.CONSUMER.CREATE.${name}.c`, {
      ...consumer,
      config: { ...consumer.config, deliver_policy: "new" },
    }),
    await ask(client, `${api}.CONSUMER.MSG.NEXT.${name}.c`, { batch: 1, no_wait: true }),
  ];
  const restore = await ask(client, `${api}.STREAM.RESTORE.R${name}`, {
    config: { ...config, name: `R${name}`, subjects: [], storage: "file" },
    state: {},
  });
  const { deliver_subject: subject } = JSON.parse(restore) as { deliver_subject: string };
  // The reply to an invalid chunk is an error, but it shows that the restore is listening.
  const chunk = (await ask(client, subject, "chunk")).replace('"error"', "");
  return [...replies, restore, chunk].filter((reply) =>
    /^timeout|^NATS\/1.0 503|"error"/.test(reply),
  );
}

describe("subjects that a reply names can be used at once", () => {
  test.each([
    ["a server with JetStream", 2, "$JS.API"],
    ["a server without JetStream", withoutJetStream, "$JS.API"],
    ["a gateway", otherCluster, "$JS.API"],
    ["a leaf node", leaf, "$JS.hub.API"],
  ])("through %s", async (_name, at, api) => {
    const servers = await topology();
    servers.delay(6, 10, 25);
    const client = servers.client(at, "a");
    await servers.run(100);
    const failures: string[] = [];
    const { time } = servers.simulation;
    const began = time.monotonicMillis();
    for (let round = 0; round < rounds; round++) {
      failures.push(...(await servers.finish(createAndUse(client, api, `S${round}`))));
    }
    expect(failures).toEqual([]);
    // Five replies of each round are delayed. Waiting for the 500 ms limit would alone take this
    // long.
    expect((time.monotonicMillis() - began) / rounds).toBeLessThan(2500);
  });
});

test.each([
  ["a server with JetStream", 2, "$JS.API"],
  ["a server without JetStream", withoutJetStream, "$JS.API"],
  ["a gateway", otherCluster, "$JS.API"],
  ["a leaf node", leaf, "$JS.hub.API"],
])("a reply that names a non-ASCII subject is not delayed through %s", async (_name, at, api) => {
  const servers = await topology();
  const client = servers.client(at, "a");
  await servers.run(100);
  const { time } = servers.simulation;
  const began = time.monotonicMillis();
  const config = '{"name":"S","subjects":["caf\\u00e9"],"placement":{"cluster":"c"}}';
  const reply = await servers.finish(ask(client, `${api}.STREAM.CREATE.S`, config));
  expect(reply).toContain('"did_create":true');
  expect(time.monotonicMillis() - began).toBeLessThan(500);
});

describe("a server without JetStream delays a reply until the interest has reached it", () => {
  const relay = 3;
  const login = (name: string): string => `users: [{ user: ${name}, password: ${name} }]`;
  const users = `accounts { A { jetstream: enabled, ${login("a")} }, SYS { ${login("sys")} } }
    system_account: SYS\n`;
  const cluster = `cluster { name: c, port: 6222, routes: [${hub.map((at) => `"nats://${ip(at)}:6222"`)}] }
    gateway { name: c, port: 7222 }\n`;
  const remote = (user: string, at: number): string =>
    `{ url: "nats://${user}:${user}@${ip(at)}:7422", account: ${user.toUpperCase()} }`;

  test.each([
    ["a route", cluster],
    [
      "a gateway",
      `gateway { name: d, port: 7222, gateways: [{ name: c, url: "nats://${ip(0)}:7222" }] }`,
    ],
    [
      "leaf node links",
      `jetstream { enabled: false, domain: hub }\nleafnodes { remotes: [${remote("sys", 0)}, ${remote("a", 1)}] }`,
    ],
  ])("over %s", async (_name, links) => {
    const servers = new ConfiguredServers(5);
    const own =
      "jetstream { store_dir: /data, domain: hub }\nleafnodes { port: 7422, no_advertise: true }";
    for (const index of hub) {
      servers.start(index, users + cluster + own);
    }
    servers.start(relay, users + links);
    const client = servers.client(relay, "a");
    await servers.run(4000);
    const failures: string[] = [];
    // Each server in turn is far from the client's server, so its interest arrives after another
    // server's reply.
    for (const slow of [...hub, ...hub]) {
      servers.delay(4, 1);
      servers.simulation.network.link(ip(slow), ip(relay)).delayMillis = 150;
      const name = `S${servers.simulation.time.monotonicMillis().toFixed()}`;
      failures.push(...(await servers.finish(createAndUse(client, "$JS.API", name))));
    }
    expect(failures).toEqual([]);
  });
});

test.each([
  ["a leaf node", leaf, true],
  ["each server with JetStream", 0, true],
  ["a server without JetStream", withoutJetStream, false],
])(
  "KV puts with the domain prefix from %s reach a bucket on any server",
  async (_name, at, isOrdered) => {
    const servers = await topology();
    servers.delay(6, 1, 5);
    const client = servers.client(at, "a");
    await servers.run(100);
    // Placement spreads the buckets, so that one is on the server where the puts enter the cluster.
    for (const name of ["X", "Y", "Z"]) {
      const config = {
        name: `KV_${name}`,
        subjects: [`$KV.${name}.>`],
        placement: { cluster: "c" },
      };
      await servers.finish(ask(client, `$JS.hub.API.STREAM.CREATE.KV_${name}`, config));
      const puts = Array.from({ length: 12 }, () => ask(client, `$JS.hub.API.$KV.${name}.k`, "v"));
      const sequences = (await servers.finish(Promise.all(puts))).map((ack) =>
        Number(/"seq":(\d+)/.exec(ack)?.[1]),
      );
      expect(isOrdered ? sequences : sequences.toSorted((one, other) => one - other)).toEqual(
        puts.map((_, index) => index + 1),
      );
    }
  },
);
