// Tests what must be true across every kind of link, on simulated servers: back-pressure, the order
// of interest and messages, and the subjects of a consumer's messages.

import { describe, expect, test } from "bun:test";
import { maxBacklogWaitMillis } from "../../../src/broker/connection/backlog-waits.ts";
import { stuckMillis } from "../../../src/broker/connection/slow-consumer.ts";
import { maxIndirectBytes } from "../../../src/broker/connection/stall-rule.ts";
import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";

const settleMillis = 2000;
const mebibyte = 1024 * 1024;

const accounts = `accounts {
  SHOP { jetstream: enabled, users: [{ user: SHOP, password: SHOP }], exports: [{ stream: "out.>" }] }
  BANK { users: [{ user: BANK, password: BANK }], imports: [
    { stream: { account: SHOP, subject: "out.a" }, to: mine }
    { stream: { account: SHOP, subject: "out.b" }, prefix: shop }
    { stream: { account: SHOP, subject: "out.c.*" }, to: "in.$1" }
    { stream: { account: SHOP, subject: "out.d" } }
  ] }
  SYS {}
}
system_account: SYS`;

const hub = 'leafnodes { listen: "0.0.0.0:7422", compression: off }';

function leafOf(index: number, account = "SHOP"): string {
  const url = `nats://${account}:${account}@${ip(index)}:7422`;
  return `leafnodes { remotes: [{ url: "${url}", account: ${account}, compression: off }] }`;
}

function routed(first: number): string {
  return `cluster { name: c, listen: "0.0.0.0:6222", routes: ["nats://${ip(first)}:6222"] }`;
}

function gateway(index: number, first = 0): string {
  const known = `{ name: g${first}, url: "nats://${ip(first)}:7222" }`;
  return `gateway { name: g${index}, listen: "${ip(index)}:7222", gateways: [${known}] }`;
}

/** The configurations of servers 0 and 1. */
const links: readonly (readonly [string, readonly string[]])[] = [
  ["a route", [routed(0), routed(0)]],
  ["a gateway", [gateway(0), gateway(1)]],
  ["a link to a leaf node", [hub, leafOf(0)]],
  ["a link to a hub", [leafOf(1), hub]],
];

async function started(configs: readonly string[], common = ""): Promise<ConfiguredServers> {
  const servers = new ConfiguredServers();
  for (const [index, config] of configs.entries()) {
    servers.start(index, `${accounts}\n${common}\n${config}`);
  }
  servers.delay(configs.length, 1);
  await servers.run(settleMillis);
  return servers;
}

describe("back-pressure", () => {
  const body = "x".repeat(mebibyte / 4);
  const limit = "max_pending: 2MB";

  interface Upload {
    sent: number;
    received: number;
    start(): void;
  }

  /**
   * Once started, publishes as fast as its server reads, and counts what a subscriber on the other
   * server receives.
   */
  function upload(servers: ConfiguredServers, from: number, to: number, count: number): Upload {
    const publisher = servers.client(from, "SHOP");
    const one = { sent: 0, received: 0, start: next };
    function next(): void {
      if (one.sent < count) {
        one.sent++;
        publisher.write(`PUB to${to} ${body.length}\r\n${body}\r\nPUB read${to} 0\r\n\r\n`);
      }
    }
    publisher.subscribe(`read${to}`, next);
    servers.client(to, "SHOP").subscribe(`to${to}`, () => one.received++);
    return one;
  }

  function slowConsumers(servers: ConfiguredServers, index: number): number {
    return servers.at(index).broker.status().slowConsumers;
  }

  test.each(links)(
    "suspends the publisher while the server behind %s is starved",
    async (name, configs) => {
      const servers = await started(configs, limit);
      const one = upload(servers, 0, 1, 24);
      await servers.run(100);
      servers.simulation.machine(ip(1)).freeze();
      one.start();
      // A leaf node link that is stuck only slows its publishers down.
      const suspendedMillis = name.startsWith("a link") ? stuckMillis : 3000;
      await servers.run(suspendedMillis);
      expect(one.sent).toBeLessThan(12);
      await servers.run(3000 - suspendedMillis);
      servers.simulation.machine(ip(1)).thaw();
      await servers.millisUntil(() => one.received === 24);
      expect([one.received, slowConsumers(servers, 0)]).toEqual([24, 0]);
    },
  );

  test("keeps the routes and the leader during an upload to a busy stream leader", async () => {
    const member = `${routed(0)}\njetstream { store_dir: "/store" }`;
    const servers = await started([member, member, member], limit);
    const admin = servers.client(0, "SHOP");
    await servers.run(3000);
    const leaderAfter = async (verb: string, request: string): Promise<number> => {
      const response = await servers.finish(admin.request(`$JS.API.STREAM.${verb}.S`, request));
      return Number(JSON.parse(response?.body ?? "").cluster.leader.slice(1));
    };
    const config = { name: "S", subjects: ["chunk"], num_replicas: 3 };
    const leader = await leaderAfter("CREATE", JSON.stringify(config));
    const publisher = servers.client((leader + 1) % 3, "SHOP");
    let acknowledged = 0;
    publisher.subscribe("answers", (ack) => {
      acknowledged = JSON.parse(ack.body).seq;
    });
    await servers.run(100);
    servers.simulation.machine(ip(leader)).freeze();
    publisher.publishAll(new Array<string>(24).fill("chunk"), body);
    await servers.run(100);
    servers.simulation.machine(ip(leader)).thaw();
    await servers.millisUntil(() => acknowledged === 24);
    expect([acknowledged, await leaderAfter("INFO", "")]).toEqual([24, leader]);
    expect([0, 1, 2].map((index) => slowConsumers(servers, index))).toEqual([0, 0, 0]);
  });

  describe("from a stream", () => {
    const jetStream = 'jetstream { store_dir: "/store", max_buffered_size: 4MB }';
    const standalone = (link: string): string => `${link}\n${jetStream}`;

    /** Sends all chunks at once, and collects the error code of each acknowledgement, or 0. */
    async function send(
      servers: ConfiguredServers,
      from: number,
      chunks: number,
    ): Promise<readonly number[]> {
      const publisher = servers.client(from, "SHOP");
      await servers.run(100);
      const codes: number[] = [];
      publisher.subscribe("answers", (ack) => codes.push(JSON.parse(ack.body).error?.code ?? 0));
      for (let chunk = 0; chunk < chunks; chunk++) {
        publisher.write(`PUB chunk answers ${body.length}\r\n${body}\r\n`);
      }
      return codes;
    }

    async function create(servers: ConfiguredServers, replicas: number): Promise<string> {
      const config = JSON.stringify({ name: "S", subjects: ["chunk"], num_replicas: replicas });
      const admin = servers.client(0, "SHOP");
      await servers.run(100);
      const response = await servers.finish(admin.request("$JS.API.STREAM.CREATE.S", config));
      await servers.run(500);
      return JSON.parse(response?.body ?? "").cluster?.leader ?? "";
    }

    test.each([
      ["a client", 0],
      ["a leaf node", 1],
    ])("slows %s down to the speed of the disk", async (_name, from) => {
      const servers = await started([standalone(hub), leafOf(0)]);
      await create(servers, 1);
      servers.simulation.machine(ip(0)).disk.maxSyncMillis = 500;
      const codes = await send(servers, from, 40);
      await servers.millisUntil(() => codes.length === 40);
      expect(codes).toEqual(new Array(40).fill(0));
    });

    test("ends when the disk makes no progress, so that the publisher gets an error", async () => {
      const servers = await started([standalone("")]);
      await create(servers, 1);
      servers.simulation.machine(ip(0)).disk.maxSyncMillis = 1e9;
      const codes = await send(servers, 0, 24);
      await servers.run(maxBacklogWaitMillis + 1000);
      expect(new Set(codes)).toEqual(new Set([429]));
    });

    test("slows an upload through a follower down to the speed of the replicas", async () => {
      const member = `${routed(0)}\njetstream { store_dir: "/store" }`;
      const servers = await started([member, member, member]);
      await servers.run(3000);
      const leader = Number((await create(servers, 3)).slice(1));
      for (const index of [0, 1, 2]) {
        servers.simulation.machine(ip(index)).disk.maxSyncMillis = 400;
      }
      const codes = await send(servers, (leader + 1) % 3, 300);
      await servers.millisUntil(() => codes.length === 300);
      expect(new Set(codes)).toEqual(new Set([0]));
      expect([0, 1, 2].map((index) => slowConsumers(servers, index))).toEqual([0, 0, 0]);
    });
  });

  test("reaches the publisher through a server in between", async () => {
    const servers = await started([leafOf(1), `${hub}\n${routed(1)}`, routed(1)], limit);
    // The route and the stuck leaf node link each buffer `maxIndirectBytes`.
    const count = (2 * maxIndirectBytes) / body.length + 40;
    const one = upload(servers, 0, 2, count);
    await servers.run(100);
    servers.simulation.machine(ip(2)).freeze();
    one.start();
    await servers.run(3000);
    expect(one.sent).toBeLessThan(count);
    servers.simulation.machine(ip(2)).thaw();
    await servers.millisUntil(() => one.received === count);
    expect([one.received, slowConsumers(servers, 0), slowConsumers(servers, 1)]).toEqual([
      count,
      0,
      0,
    ]);
  });

  test("from a leaf node that has stopped reading suspends a route for only half the write deadline, even with write_timeout: retry", async () => {
    const servers = await started(
      [routed(0), `${hub}\n${routed(0)}`, leafOf(1)],
      `${limit}\nwrite_timeout: retry`,
    );
    const count = maxIndirectBytes / body.length + 40;
    const one = upload(servers, 0, 2, count);
    await servers.run(100);
    servers.simulation.machine(ip(2)).freeze();
    one.start();
    await servers.run(4000);
    expect(one.sent).toBeLessThan(count);
    await servers.run(3000);
    expect([one.sent, slowConsumers(servers, 0), slowConsumers(servers, 1)]).toEqual([count, 0, 0]);
  });

  test("does not stop two servers that fill the route in both directions", async () => {
    const servers = await started([routed(0), routed(0)], limit);
    const uploads = [upload(servers, 0, 1, 24), upload(servers, 1, 0, 24)];
    await servers.run(100);
    const paths = [
      servers.simulation.network.link(ip(0), ip(1)),
      servers.simulation.network.link(ip(1), ip(0)),
    ];
    for (const [index, path] of paths.entries()) {
      path.cut();
      uploads[index]?.start();
    }
    await servers.run(2000);
    for (const path of paths) {
      path.heal();
    }
    await servers.millisUntil(() => uploads.every(({ received }) => received === 24), 1000);
    expect(uploads.map(({ received }) => received)).toEqual([24, 24]);
  });

  test("ends at the write deadline if the other server never reads again", async () => {
    const servers = await started([routed(0), routed(0)], `${limit}\nwrite_deadline: 1s`);
    const one = upload(servers, 0, 1, 24);
    await servers.run(100);
    servers.simulation.machine(ip(1)).freeze();
    one.start();
    await servers.run(1500);
    expect([one.sent, slowConsumers(servers, 0)]).toEqual([24, 1]);
  });
});

describe("a subscription that is sent in one write with a publish", () => {
  test.each(links)("receives the trace event of the server behind %s", async (_name, configs) => {
    const servers = await started(configs);
    servers.client(1, "SHOP").subscribe("probe", () => undefined);
    const client = servers.client(0, "SHOP");
    await servers.run(100);
    const names: string[] = [];
    client.inOneWrite(() => {
      client.subscribe("back", ({ body }) => names.push(JSON.parse(body).server.name));
      client.publish("probe", "", "", "Nats-Trace-Dest: back\r\n");
    });
    await servers.run(100);
    expect(names.sort()).toEqual(["s0", "s1"]);
  });
});

describe("a push consumer's message keeps its stored subject through a renaming import", () => {
  const store = 'jetstream { store_dir: "/store", domain: shop }';
  const names = [
    ["out.a", "mine"],
    ["out.b", "shop.out.b"],
    ["out.c.1", "in.1"],
    ["out.d", "out.d"],
  ];
  /** The stream is on server 0, and the subscriber on the last server. */
  const layouts: readonly (readonly [string, readonly string[]])[] = [
    ["one server", [store]],
    ["a leaf node of the importing account", [`${store}\n${hub}`, leafOf(0, "BANK")]],
    ["a leaf node of the exporting account", [`${store}\n${hub}`, leafOf(0)]],
    ["a hub and a route", [`${store}\n${leafOf(1)}`, `${hub}\n${routed(1)}`, routed(1)]],
    ["a hub and a gateway", [`${store}\n${leafOf(1)}`, `${hub}\n${gateway(1, 1)}`, gateway(2, 1)]],
  ];

  test.each(layouts)("across %s", async (_name, configs) => {
    const servers = await started(configs);
    const [shop, bank] = [servers.client(0, "SHOP"), servers.client(configs.length - 1, "BANK")];
    const seen: string[] = [];
    for (const [, imported] of names) {
      bank.subscribe(`${imported}`, ({ subject }) => seen.push(`${imported} ${subject}`));
    }
    await servers.run(100);
    const call = (subject: string, request: object): Promise<unknown> =>
      servers.finish(shop.request(subject, JSON.stringify(request)));
    await call("$JS.API.STREAM.CREATE.S", { name: "S", subjects: ["sales.>"] });
    await call("sales.tea", {});
    for (const [deliverSubject] of names) {
      await call("$JS.API.CONSUMER.CREATE.S", {
        stream_name: "S",
        config: { deliver_subject: deliverSubject },
      });
    }
    await servers.run(100);
    expect(seen).toEqual(names.map(([, imported]) => `${imported} sales.tea`));
  });
});

test("an import renames a subject with 3,000 wildcards", async () => {
  const positions = Array.from({ length: 3000 }, (_, index) => index + 1);
  const from = positions.map(() => "*").join(".");
  const to = positions.map((position) => `$${3001 - position}`).join(".");
  const servers = new ConfiguredServers();
  servers.start(
    0,
    `max_control_line: 64KB
    accounts {
      X { users: [{ user: X, password: X }], exports: [{ stream: "a.>" }] }
      Y { users: [{ user: Y, password: Y }], imports: [{ stream: { account: X, subject: "a.${from}" }, to: "b.${to}" }] }
    }`,
  );
  const seen: string[] = [];
  servers.client(0, "Y").subscribe("b.>", ({ subject }) => seen.push(subject));
  const publisher = servers.client(0, "X");
  await servers.run(100);
  publisher.publish(`a.${positions.join(".")}`, "");
  await servers.run(100);
  expect(seen).toEqual([`b.${positions.toReversed().join(".")}`]);
});
