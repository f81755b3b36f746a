// Tests workers, stream publishers and object uploads under a rate limit, on a whole server.

import { expect, test } from "bun:test";
import { connect, dial, pub } from "../../../unit/config/key-effects/probe.ts";
import { ConfiguredServers, ip } from "../../cluster/configured-servers.ts";
import { SimulatedClient } from "../../host/simulated-client.ts";

const config = `jetstream { store_dir: /data }
http: "0.0.0.0:8222"
authorization { users: [{ user: free, password: free }, { user: slow, password: slow, rate_limit { messages: 10, message_burst: 1 } }] }`;
const pull = pub("$JS.API.CONSUMER.MSG.NEXT.S.C", { batch: 100 }, "jobs");
const chunks = (times: number): string => pub("$O.B.C.id", "x", "r").repeat(times);
const metadata = pub("$O.B.M.name", { nuid: "id" }, "r");

class World {
  readonly servers = new ConfiguredServers();

  static async start(): Promise<World> {
    const world = new World();
    world.servers.start(0, config);
    await world.servers.run(500);
    await world.api("STREAM.CREATE.S", { name: "S", subjects: ["s", "$O.>"] });
    await world.api("CONSUMER.CREATE.S.C", {
      stream_name: "S",
      config: { durable_name: "C", ack_policy: "explicit" },
    });
    return world;
  }

  async client(user: string, ...steps: (string | number)[]): Promise<ReturnType<typeof dial>> {
    const client = dial(this.servers, 4222);
    await client.follow(this.servers, [
      20,
      connect({ user, pass: user }),
      "SUB r 1\r\n",
      ...steps,
      100,
    ]);
    return client;
  }

  async api(subject: string, body: object | string = {}): Promise<unknown> {
    const { received } = await this.client(
      "free",
      pub(`$JS.API.${subject}`, body, "r"),
      100,
      "UNSUB 1\r\n",
    );
    return JSON.parse(received.split("\r\n").findLast((line) => line.startsWith("{")) ?? "");
  }
}

const count = (text: string, part: string): number => text.split(part).length - 1;
const acksOf = (received: string): string =>
  (received.match(/\$JS\.ACK\S+/g) ?? []).map((subject) => pub(subject, "+ACK")).join("");

test("pulls and acknowledgements overtake the backlog, also while a client observes them", async () => {
  const world = await World.start();
  await world.client("free", pub("s", "job").repeat(100), "SUB $JS.ACK.> 2\r\n");
  const worker = await world.client("slow", pub("log", "x").repeat(1000), "SUB jobs 2\r\n", pull);
  await worker.follow(world.servers, [acksOf(worker.received), 100]);
  expect(await world.api("CONSUMER.INFO.S.C")).toMatchObject({ ack_floor: { stream_seq: 100 } });
});

test("the acknowledgements of an earlier connection's messages are free", async () => {
  const world = await World.start();
  await world.client("free", pub("s", "job").repeat(100));
  const { received } = await world.client("slow", "SUB jobs 2\r\n", pull);
  await world.client("slow", acksOf(received));
  expect(await world.api("CONSUMER.INFO.S.C")).toMatchObject({ ack_floor: { stream_seq: 100 } });
});

test("a worker with a long backlog gets no new jobs, and its acknowledgements are still read", async () => {
  const world = await World.start();
  await world.client("free", pub("s", "job").repeat(200));
  const worker = await world.client("slow", "SUB jobs 2\r\n", pull);
  const results = pub("log", "x".repeat(128 * 1024)).repeat(100);
  await worker.follow(world.servers, [results, pull, acksOf(worker.received), 1000]);
  expect(await world.api("CONSUMER.INFO.S.C")).toMatchObject({
    ack_floor: { stream_seq: 100 },
    delivered: { stream_seq: 100 },
  });
  // Later messages do not delay the pull.
  await worker.follow(world.servers, [results, 3000]);
  expect(count(worker.received, "$JS.ACK")).toBe(200);
});

test("a flood of empty pulls ends with the reserve", async () => {
  const world = await World.start();
  const empty = pub("$JS.API.CONSUMER.MSG.NEXT.S.C", { batch: 1, no_wait: true }, "r");
  const { received } = await world.client("slow", empty.repeat(2000), 900);
  expect(count(received, "MSG r")).toBeWithin(1000, 1100);
});

test("a stream publish is stored or rejected within five seconds, and a core request waits", async () => {
  const world = await World.start();
  const service = await world.client("free", "SUB service 2\r\n");
  const { received } = await world.client(
    "slow",
    (pub("s", "x", "r") + pub("service", "x", "r")).repeat(50),
    4500,
  );
  const rejected = count(received, "10167");
  expect(count(received, "MSG r")).toBe(50);
  expect(rejected).toBeWithin(28, 32);
  await world.servers.run(5000);
  expect([count(service.received, "MSG service"), count(service.received, "10167")]).toEqual([
    50, 0,
  ]);
  expect(await world.api("STREAM.INFO.S")).toMatchObject({ state: { messages: 50 - rejected } });
  const metrics = await world.servers.get(0, "/metrics");
  expect(/^midge_throttled_rejected_messages_total\S* (\d+)$/m.exec(metrics)?.[1]).toBe(
    `${rejected}`,
  );
});

test.each([
  ["is in time", [chunks(30), metadata], true],
  ["has a late chunk", [chunks(60), 3900, metadata], false],
  [
    "its client has purged",
    [chunks(30), metadata, 1000, pub("$JS.API.STREAM.PURGE.OBJ_B", { filter: "$O.B.C.id" }, "r")],
    false,
  ],
])("only a complete upload replaces the object: one that %s", async (_what, steps, isStored) => {
  const world = await World.start();
  await world.client("slow", ...steps, 8000);
  expect(await world.api("STREAM.MSG.GET.S", { last_by_subj: "$O.B.M.name" })).toHaveProperty(
    isStored ? "message" : "error",
  );
});

test("a server without JetStream also rejects late stream publishes", async () => {
  const servers = new ConfiguredServers();
  const cluster = `cluster { name: C, port: 6222, routes: ["nats://${ip(1)}:6222", "nats://${ip(2)}:6222"] }`;
  for (const at of [0, 1, 2]) {
    servers.start(
      at,
      `${cluster}\n${at === 0 ? "rate_limit { messages: 10 }" : "jetstream { store_dir: /data }"}`,
    );
  }
  await servers.run(3000);
  const create = pub("$JS.API.STREAM.CREATE.S", { name: "S" }, "r");
  const client = dial(servers, 4222);
  await client.follow(servers, [
    20,
    connect(),
    "SUB r 1\r\n",
    create,
    1000,
    pub("S", "x", "r").repeat(100),
    4500,
  ]);
  expect(count(client.received, '"seq":')).toBe(100);
  expect(count(client.received, '"err_code":10167')).toBeWithin(55, 62);
});

test("late publishes are also rejected through imports, and for the bucket of another domain", async () => {
  const servers = new ConfiguredServers();
  servers.start(
    0,
    `jetstream { store_dir: /data }
    accounts {
      DATA { jetstream: enabled, users: [{ user: data, password: p }], exports: [{ service: "in.*" }], mappings: { "in.s": S } }
      RELAY { exports: [{ service: "via.*" }], imports: [{ service: { account: DATA, subject: "in.*" }, to: "via.*" }] }
      APP { users: [{ user: app, password: p }], rate_limit { messages: 10 }
        imports: [{ service: { account: RELAY, subject: "via.*" }, to: "out.*" }] }
    }`,
  );
  await servers.run(500);
  const [data, app] = [dial(servers, 4222), dial(servers, 4222)];
  const create = pub("$JS.API.STREAM.CREATE.S", { name: "S" }, "r");
  await data.follow(servers, [
    20,
    connect({ user: "data", pass: "p" }),
    "SUB r 1\r\nSUB in.core 2\r\n",
    create,
    100,
  ]);
  const last = pub("$JS.hub.API.$KV.b.k", "x", "r") + pub("out.core", "x", "r");
  await app.follow(servers, [
    connect({ user: "app", pass: "p" }),
    "SUB r 1\r\n",
    pub("out.s", "x", "r").repeat(100) + last,
    4500,
  ]);
  expect(count(app.received, '"seq":')).toBe(101);
  await data.follow(servers, [10_000, pub("$JS.API.STREAM.INFO.S", {}, "r"), 100]);
  expect(data.received).toContain(`"messages":${count(app.received, '"stream":"S"')},`);
  expect(data.received).toContain("MSG in.core");
});

test("a shutdown publishes the backlog", async () => {
  const world = await World.start();
  await world.client("slow", pub("s", "x").repeat(1000));
  await world.servers.finish(world.servers.at(0).stop());
  world.servers.start(0, config);
  await world.servers.run(500);
  expect(await world.api("STREAM.INFO.S")).toMatchObject({ state: { messages: 1000 } });
});

test.each([
  ["pull", {}, pull],
  ["push", { deliver_subject: "jobs" }, ""],
])(
  "a %s consumer does not repeat jobs whose acknowledgements are beyond the read-ahead",
  async (_, more, request) => {
    const world = await World.start();
    await world.api("CONSUMER.DELETE.S.C", "");
    await world.api("CONSUMER.CREATE.S.C", {
      stream_name: "S",
      config: { durable_name: "C", ack_policy: "explicit", ack_wait: 1e9, ...more },
    });
    await world.client("free", pub("s", "job").repeat(20));
    const worker = await world.client("slow", "SUB jobs 2\r\n", request);
    const allButLast = acksOf(worker.received.slice(0, worker.received.lastIndexOf("$JS.ACK")));
    await worker.follow(world.servers, [
      pub("log", "x".repeat(128 * 1024)).repeat(190),
      allButLast,
      3000,
    ]);
    expect(await world.api("CONSUMER.INFO.S.C")).toMatchObject({
      num_ack_pending: 20,
      num_redelivered: 0,
    });
    await world.servers.run(13_000);
    expect(await world.api("CONSUMER.INFO.S.C")).toMatchObject({
      num_ack_pending: 1,
      num_redelivered: 1,
    });
  },
);

test("a stream publish that has waited beyond the read-ahead is not stored after its timeout", async () => {
  const world = await World.start();
  const large = pub("s", "x".repeat(64 * 1024), "r");
  const { received } = await world.client("slow", large.repeat(260), 4800);
  expect(count(received, "MSG r")).toBe(260);
});

const gateway = (name: string): string =>
  `gateway { name: ${name}, port: 7222, gateways: [{ name: A, url: "nats://${ip(0)}:7222" }, { name: B, url: "nats://${ip(1)}:7222" }] }`;

test.each([
  ["a leaf node link", "data", false, 60],
  ["a gateway and a leaf node link", "data", true, 60],
  ["a leaf node link and an import", "app", false, 0],
])(
  "late publishes to a stream beyond %s are rejected, and core requests wait",
  async (_, user, hasGateway, earlier) => {
    const servers = new ConfiguredServers();
    const limit = "rate_limit { messages: 10 }, accounts { SYS {} }, system_account: SYS";
    servers.start(0, `${limit}\n${hasGateway ? gateway("A") : "leafnodes { port: 7422 }"}`);
    if (hasGateway) {
      servers.start(1, `${limit}\n${gateway("B")}\nleafnodes { port: 7422 }`);
    }
    servers.start(
      2,
      `jetstream { store_dir: /data, domain: far }
    leafnodes { remotes: [{ url: "nats://${ip(Number(hasGateway))}:7422", account: ${user} }] }
    accounts {
      data { jetstream: enabled, users: [{ user: data, password: data }], exports: [{ service: ">" }] }
      app { imports: [{ service: { account: data, subject: "s.*" } }, { service: { account: data, subject: core } }] }
    }`,
    );
    await servers.run(3000);
    const { network, timers } = servers.simulation.machine("10.0.3.1").begin();
    const data = new SimulatedClient("data", {
      network,
      timers,
      server: { host: ip(2), port: 4222 },
      user: "data",
    });
    let served = 0;
    data.subscribe("core", () => served++);
    await servers.run(100);
    await servers.finish(
      data.request("$JS.API.STREAM.CREATE.S", '{"name":"S","subjects":["s.*"]}'),
    );
    const publishes = Array.from({ length: 100 }, (_item, at) =>
      pub(`s.${at}`, "x", `r.${at}`),
    ).join("");
    const client = dial(servers, 4222);
    await client.follow(servers, [
      200,
      connect(),
      "SUB r.* 1\r\n",
      100,
      pub("log", "x").repeat(earlier) + publishes + pub("core", "x", "r.core"),
      4500,
    ]);
    expect(count(client.received, '"seq":')).toBe(100);
    await servers.run(15_000);
    const info = await servers.finish(data.request("$JS.API.STREAM.INFO.S"));
    expect(info?.body).toContain(`"messages":${count(client.received, '"stream":"S"')},`);
    expect(served).toBe(1);
  },
);

test("a subscriber to all subjects sees no trace of throttled requests", async () => {
  const servers = new ConfiguredServers();
  servers.start(0, "rate_limit { messages: 10 }, leafnodes { port: 7422 }");
  servers.start(1, `leafnodes { remotes: [{ url: "nats://${ip(0)}:7422" }] }`);
  await servers.run(2000);
  const { network, timers } = servers.simulation.machine("10.0.3.1").begin();
  const watcher = new SimulatedClient("all", {
    network,
    timers,
    server: { host: ip(1), port: 4222 },
  });
  const subjects: string[] = [];
  watcher.subscribe(">", ({ subject }) => subjects.push(subject));
  await dial(servers, 4222).follow(servers, [
    200,
    connect(),
    pub("core", "x", "r").repeat(50),
    6000,
  ]);
  expect(subjects.filter((subject) => !subject.startsWith("$SYS."))).toEqual(
    Array(50).fill("core"),
  );
});
