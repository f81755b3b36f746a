// Imports and mappings across links: one scenario for each rule, on simulated servers.

import { expect, test } from "bun:test";
import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";
import type { SimulatedClient } from "../host/simulated-client.ts";

const settleMillis = 500;
const listens = 'leafnodes { listen: "0.0.0.0:7422", no_advertise: true }';

/** Account Y imports the stream `news.*` and the service `ask` from X, if `imports` is true. */
function accounts(imports: boolean): string {
  const taken =
    '{ stream: { account: X, subject: "news.*" } }, { service: { account: X, subject: ask } }';
  return `accounts {
    X { users: [{ user: X, password: X }], exports: [{ stream: "news.*" }, { service: ask }] }
    Y { users: [{ user: Y, password: Y }], imports: [${imports ? taken : ""}] }
  }\n`;
}

function cluster(name: string, first: number, more = ""): string {
  return `cluster { name: ${name}, listen: "0.0.0.0:6222", routes: ["nats://${ip(first)}:6222"], ${more} }\n`;
}

function dials(hub: number, linked: readonly string[], more = ""): string {
  const remotes = linked.map(
    (name) =>
      `{ url: "nats://${name}:${name}@${ip(hub)}:7422", account: ${name}, ${name === "X" ? more : ""} }`,
  );
  return `leafnodes { remotes: [${remotes}] }\n`;
}

function started(...configs: readonly string[]): ConfiguredServers {
  const servers = new ConfiguredServers();
  for (const [index, config] of configs.entries()) {
    servers.start(index, config);
  }
  servers.delay(configs.length, 1, 5);
  return servers;
}

function collect(client: SimulatedClient, subscription: string): string[] {
  const bodies: string[] = [];
  client.subscribe(subscription, ({ body }) => bodies.push(body));
  return bodies;
}

/** Publishes numbered messages once all interest has arrived, and returns their bodies. */
async function publish(
  servers: ConfiguredServers,
  client: SimulatedClient,
  subject: string,
  count = 1,
): Promise<string[]> {
  await servers.run(settleMillis);
  const bodies = Array.from({ length: count }, (_, number) => `${number}`);
  for (const body of bodies) {
    client.publish(subject, body);
  }
  await servers.run(settleMillis);
  return bodies;
}

test("queue members on leaf nodes of two hub servers share an imported stream by weight", async () => {
  const hub = accounts(true) + cluster("h", 0) + listens;
  const leaf = (at: number): string => accounts(false) + dials(at, ["Y"]);
  const servers = started(hub, hub, leaf(0), leaf(0), leaf(1));
  const members = [2, 3, 4].map((index) => collect(servers.client(index, "Y"), "news.a q"));
  await servers.run(settleMillis);
  members.push(...[4, 4, 4].map((index) => collect(servers.client(index, "Y"), "news.a q")));
  const sent = await publish(servers, servers.client(0, "X"), "news.a", 600);
  expect(members.flat().toSorted()).toEqual(sent.toSorted());
  expect(Math.min(...members.map(({ length }) => length))).toBeGreaterThan(70);
});

test("a leaf cluster sends an imported stream to its hub once, and executes requests once and in order", async () => {
  const edge = accounts(true) + cluster("e", 1) + dials(0, ["Y"]);
  const servers = started(accounts(false) + listens, edge, edge, edge);
  const news = collect(servers.client(0, "Y"), "news.*");
  const workers = [1, 2, 3].map((index) => collect(servers.client(index, "X"), "ask q"));
  const watchers = [1, 2, 3].map((index) => collect(servers.client(index, "X"), "ask"));
  expect(news).toEqual(await publish(servers, servers.client(2, "X"), "news.a"));
  const sent = await publish(servers, servers.client(0, "Y"), "ask", 60);
  expect(workers.flat().toSorted()).toEqual(sent.toSorted());
  expect(workers.filter(({ length }) => length === 0)).toEqual([]);
  expect(watchers).toEqual([sent, sent, sent]);
});

test("a request is imported once although another server of the cluster receives it too", async () => {
  const config = accounts(true) + cluster("c", 0);
  const servers = started(config, config);
  const executed = collect(servers.client(0, "X"), "ask");
  const watched = collect(servers.client(1, "Y"), "ask");
  await publish(servers, servers.client(0, "Y"), "ask");
  expect([executed, watched]).toEqual([["0"], ["0"]]);
});

test.each([
  ["both ends", true, true, [1, 1]],
  ["the hub", true, false, [1, 1]],
  ["the leaf node", false, true, [0, 1]],
])(
  "with two linked accounts and imports on %s, nothing arrives twice",
  async (_, atHub, atLeaf, fromHub) => {
    const servers = started(accounts(atHub) + listens, accounts(atLeaf) + dials(0, ["X", "Y"]));
    for (const [subject, from, to] of [
      ["news.a", "X", "Y"],
      ["ask", "Y", "X"],
    ] as const) {
      const received = [0, 1].map((index) => collect(servers.client(index, to), subject));
      await publish(servers, servers.client(0, from), subject);
      expect(received.map((bodies) => bodies.splice(0).length)).toEqual(fromHub);
      await publish(servers, servers.client(1, from), subject);
      expect(received.map(({ length }) => length)).toEqual([1, 1]);
    }
  },
);

test("both ends keep applying an import whose subject the exporter's link denies", async () => {
  const denies = 'deny_imports: ["news.*"], deny_exports: ["news.*"]';
  const servers = started(accounts(true) + listens, accounts(true) + dials(0, ["X", "Y"], denies));
  const received = collect(servers.client(1, "Y"), "news.a");
  expect(received).toEqual(await publish(servers, servers.client(0, "X"), "news.a"));
});

test("a reloaded mapping reaches leaf nodes, and its removal leaves other interest in place", async () => {
  const servers = started(listens, `leafnodes { remotes: [{ url: "nats://${ip(0)}:7422" }] }`);
  const [hub, publisher] = [servers.client(0), servers.client(1)];
  const mapped = collect(hub, "new");
  await servers.run(settleMillis);
  servers.reload(0, `${listens}\nmappings { old: new, unused: new }`);
  await publish(servers, publisher, "old");
  const unmapped = collect(hub, "old");
  await servers.run(settleMillis);
  servers.reload(0, listens);
  await publish(servers, publisher, "old");
  expect([mapped, unmapped]).toEqual([["0"], ["0"]]);
  const { broker } = servers.at(1);
  expect(broker.fabric.hasInterest(broker.globalAccount.index, "unused")).toBe(false);
});

test("a stream import added by a reload reaches leaf nodes and leaves an account's own route alone", async () => {
  const hub = (imports: boolean): string =>
    accounts(imports) + cluster("h", 0, "accounts: [Y]") + listens;
  const servers = started(hub(false), hub(false), accounts(false) + dials(0, ["Y"]));
  const received = [1, 2].map((index) => collect(servers.client(index, "Y"), "news.a"));
  await servers.run(settleMillis);
  servers.reload(0, hub(true));
  servers.reload(1, hub(true));
  await publish(servers, servers.client(0, "X"), "news.a");
  expect(received).toEqual([["0"], ["0"]]);
  expect(servers.complaints(1).filter((text) => text.includes("parser"))).toEqual([]);
});

test.each([0, 1])(
  "a pull through an import on server %d takes nothing after its client has left",
  async (index) => {
    const next = '"$JS.API.CONSUMER.MSG.NEXT.S.w"';
    const trade = (jetStream: string): string => `accounts {
    X { ${jetStream} users: [{ user: X, password: X }], exports: [{ service: ${next}, response_type: stream }] }
    Y { users: [{ user: Y, password: Y }], imports: [{ service: { account: X, subject: ${next} }, to: next }] }
  }\n`;
    const servers = started(
      `${trade("jetstream: enabled,")}${cluster("c", 0)}jetstream { store_dir: "/data" }`,
      `${trade("jetstream: enabled,")}${cluster("c", 0)}jetstream { store_dir: "/data" }`,
    );
    const [owner, gone, later] = [
      servers.client(0, "X"),
      servers.client(index, "Y"),
      servers.client(index, "Y"),
    ];
    await servers.run(5000);
    await servers.finish(owner.request("$JS.API.STREAM.CREATE.S", '{"name":"S","subjects":["s"]}'));
    const consumer = { stream_name: "S", config: { durable_name: "w", ack_policy: "explicit" } };
    await servers.finish(owner.request("$JS.API.CONSUMER.CREATE.S.w", JSON.stringify(consumer)));
    collect(gone, "left");
    gone.publish("next", '{"batch":2}', "left");
    await servers.run(settleMillis);
    gone.close();
    const sent = await publish(servers, owner, "s", 3);
    const pulled = collect(later, "inbox");
    later.publish("next", '{"batch":3}', "inbox");
    await servers.run(settleMillis);
    expect(pulled).toEqual(sent);
  },
);

test("a queue message that members are denied is passed on once, and not to plain subscribers", async () => {
  const config = `${cluster("c", 0)}authorization { users: [
    { user: all, password: all }
    { user: some, password: some, permissions: { subscribe: { deny: ["job.secret"] } } }
  ] }`;
  const servers = started(config, config);
  const publisher = servers.client(0, "all");
  const watchers = [0, 1].map((index) => collect(servers.client(index, "all"), "job.*"));
  const denied = [0, 1].map((index) => collect(servers.client(index, "some"), "job.* q"));
  await publish(servers, publisher, "job.secret");
  expect(watchers.map((bodies) => bodies.splice(0))).toEqual([["0"], ["0"]]);
  const allowed = collect(publisher, "job.* q");
  const sent = await publish(servers, publisher, "job.secret", 30);
  expect([allowed.toSorted(), ...watchers, denied.flat()]).toEqual([
    sent.toSorted(),
    sent,
    sent,
    [],
  ]);
});

test("a leaf cluster learns of a hub's subscriber although its own servers want the same subject", async () => {
  const hub = accounts(false) + cluster("h", 0) + listens;
  const edge = (at: number): string => accounts(false) + cluster("e", 2) + dials(at, ["Y"]);
  const servers = started(hub, hub, edge(0), edge(1));
  collect(servers.client(3, "Y"), "a");
  await servers.run(settleMillis);
  const received = collect(servers.client(1, "Y"), "a");
  expect(received).toEqual(await publish(servers, servers.client(2, "Y"), "a"));
});

/**
 * Server 2 maps requests for the leaf cluster of 2 and 3. Interest from hub server 0 takes 100 ms
 * longer to reach server 3.
 */
async function mappingWithSlowInterest(): Promise<ConfiguredServers> {
  const hub = cluster("h", 0) + listens;
  const remote = (at: number): string => `remotes: [{ url: "nats://${ip(at)}:7422" }]`;
  const edge = (at: number): string =>
    `${cluster("e", 2)}mappings { old: new }\nleafnodes { listen: "0.0.0.0:7422", no_advertise: true, ${remote(at)} }`;
  const servers = started(hub, hub, edge(0), edge(1), `leafnodes { ${remote(3)} }`);
  servers.simulation.network.link(ip(0), ip(1)).delayMillis = 100;
  await servers.run(2000);
  return servers;
}

test.each([
  ["in the cluster", 3],
  ["on a leaf node of the cluster", 4],
])(
  "a response to a mapped request overtakes the interest in its reply, and reaches each subscriber once: responder %s",
  async (_, index) => {
    const servers = await mappingWithSlowInterest();
    const [requester, responder] = [servers.client(0), servers.client(index)];
    responder.subscribe("new", ({ reply }) => responder.publish(reply, "done"));
    await servers.run(settleMillis);
    const first = collect(requester, "fresh");
    requester.publish("old", "", "fresh");
    await servers.run(settleMillis);
    expect(first).toEqual(["done"]);

    const watchers = [2, 3, 4].map((at) => collect(servers.client(at), "inbox.*"));
    await servers.run(settleMillis);
    const second = collect(requester, "inbox.a");
    requester.publish("old", "", "inbox.a");
    await servers.run(settleMillis);
    expect([second, ...watchers]).toEqual([["done"], ["done"], ["done"], ["done"]]);
  },
);

test.each([
  ["in the cluster", 3],
  ["on a leaf node of the cluster", 4],
])(
  "each queue group on the reply subject of a mapped request gets the response once: responder %s",
  async (_, index) => {
    const servers = await mappingWithSlowInterest();
    const [requester, responder] = [servers.client(0), servers.client(index)];
    responder.subscribe("new", ({ reply }) => responder.publish(reply, "done"));
    await servers.run(settleMillis);
    const fresh = collect(requester, "fresh q");
    requester.publish("old", "", "fresh");
    await servers.run(settleMillis);
    expect(fresh).toEqual(["done"]);

    // The hub's interest in this group is known everywhere, but the member in the leaf cluster
    // takes the response.
    const members = [0, 3].map((at) => collect(servers.client(at), "inbox.* shared"));
    const atHub = collect(servers.client(1), "inbox.* hub");
    await servers.run(settleMillis);
    const plain = collect(requester, "inbox.a");
    requester.publish("old", "", "inbox.a");
    await servers.run(settleMillis);
    expect([plain, atHub, members.flat()]).toEqual([["done"], ["done"], ["done"]]);

    const alone = [0, 3].map((at) => collect(servers.client(at), "other.* shared"));
    await servers.run(settleMillis);
    const overtaken = collect(requester, "other.a");
    requester.publish("old", "", "other.a");
    await servers.run(settleMillis);
    expect([overtaken, alone.flat()]).toEqual([["done"], ["done"]]);
  },
);

test("a leaf node's interest in the reply of a mapped request is withdrawn if the hub never confirms it", async () => {
  const servers = await mappingWithSlowInterest();
  const [requester, requests] = [servers.client(0), collect(servers.client(4), "new")];
  await servers.run(settleMillis);
  requester.publish("old", "request", "unused");
  await servers.run(3000);
  await publish(servers, servers.client(4), "unused");
  const { broker } = servers.at(4);
  expect(requests).toEqual(["request"]);
  expect(broker.fabric.hasInterest(broker.globalAccount.index, "unused")).toBe(false);
});
