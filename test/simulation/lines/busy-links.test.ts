// Tests that links stay open while data moves on a thin or long line, and that Raft frames do not
// wait behind that data.

import { expect, test } from "bun:test";
import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";
import type { LineConditions } from "../host/simulated-line.ts";
import { api, noise } from "./hub-and-edge.ts";

const kinds: Readonly<Record<string, (index: number) => string>> = {
  "leaf node link": (index) =>
    `leafnodes { ${index === 0 ? "port: 7422" : `remotes: [{ url: "nats://${ip(0)}:7422" }]`} }`,
  route: () => `cluster { name: c, port: 6222, routes: ["nats://${ip(0)}:6222"] }`,
  gateway: (index) =>
    `gateway { name: g${index}, port: 7222, gateways: [{ name: g0, url: "nats://${ip(0)}:7222" }] }`,
};

/**
 * Publishes at server `from`, and returns the servers and how many messages arrived at the other
 * one within 90 seconds.
 */
async function transfer(
  config: (index: number) => string,
  line: LineConditions,
  from: number,
  count: number,
): Promise<[ConfiguredServers, number]> {
  const servers = new ConfiguredServers();
  servers.simulation.network.connectSites([ip(0)], [ip(1)], line);
  servers.start(0, config(0));
  servers.start(1, config(1));
  let received = 0;
  servers.client(1 - from).subscribe("s", () => received++);
  const publisher = servers.client(from);
  await servers.run(40_000);
  for (let index = 0; index < count; index++) {
    publisher.publish("s", noise(`${index}`, 200_000));
  }
  await servers.run(90_000);
  return [servers, received];
}

for (const [kind, config] of Object.entries(kinds)) {
  test.each([0, 1])(
    `a ${kind} outlasts its ping interval and write deadline while server %d sends`,
    async (from) => {
      const strict = (index: number): string =>
        `${config(index)}, ping_interval: "2s", write_deadline: "3s"`;
      const line = { roundTripMillis: 300, bitsPerSecond: 160_000 };
      const [servers, received] = await transfer(strict, line, from, 3);
      expect(received).toBe(3);
      expect([...servers.complaints(0), ...servers.complaints(1)]).toEqual([]);
    },
  );

  test(`a ${kind} is established over a round trip of 1.5 seconds`, async () => {
    const [, received] = await transfer(config, { roundTripMillis: 1500 }, 0, 1);
    expect(received).toBe(1);
  });
}

const sites = { w: [0, 1, 2], e: [3, 4] };
const all = [...sites.w, ...sites.e];

/** A supercluster whose meta leader is s3, with the stream W in the other cluster. */
async function supercluster(
  line: LineConditions,
  replicas = 3,
  jetStream = "",
): Promise<ConfiguredServers> {
  const servers = new ConfiguredServers();
  servers.simulation.network.connectSites(sites.w.map(ip), sites.e.map(ip), line);
  const urls = (indexes: number[], port: number): string =>
    JSON.stringify(indexes.map((index) => `nats://${ip(index)}:${port}`));
  const gateways = Object.entries(sites).map(
    ([name, indexes]) => `{ name: ${name}, urls: ${urls(indexes, 7222)} }`,
  );
  for (const [name, indexes] of Object.entries(sites)) {
    for (const index of indexes) {
      servers.start(
        index,
        `http: 8222, jetstream { store_dir: "/data", ${jetStream} }
        accounts { $SYS { users: [{ user: sys, password: sys }] } }
        cluster { name: ${name}, port: 6222, routes: ${urls(indexes, 6222)} }
        gateway { name: ${name}, port: 7222, gateways: [${gateways}] }`,
      );
    }
  }
  const admin = servers.client(3, "sys");
  await servers.run(10_000);
  if ((await metaLeaders(servers))[3] !== "s3") {
    await api(servers, admin, "META.LEADER.STEPDOWN", { placement: { preferred: "s3" } });
  }
  const client = servers.client(0);
  await servers.run(3000);
  await api(servers, client, "STREAM.CREATE.W", { name: "W", num_replicas: replicas });
  await servers.run(2000);
  return servers;
}

async function metaLeaders(servers: ConfiguredServers): Promise<unknown[]> {
  const pages = await servers.finish(
    Promise.all(all.map((index) => servers.fetchJson(index, "/jsz"))),
  );
  return pages.map(({ meta_cluster }) => Object(meta_cluster).leader);
}

/** Publishes chunks at s3 without waiting. The result collects the acknowledgements. */
async function upload(servers: ConfiguredServers, chunks: number): Promise<string[]> {
  const client = servers.client(3);
  const acks: string[] = [];
  client.subscribe("answers", ({ body }) => acks.push(body));
  await servers.run(500);
  client.publishAll(Array(chunks).fill("W"), noise("chunk", 128 * 1024));
  return acks;
}

test("an upload across a gateway leaves the meta leader in place", async () => {
  const servers = await supercluster({ roundTripMillis: 100, bitsPerSecond: 4_000_000 });
  const acks = await upload(servers, 20);
  for (let step = 0; step < 16; step++) {
    await servers.run(500);
    expect(await metaLeaders(servers)).toEqual(all.map(() => "s3"));
  }
  expect(acks.map((ack) => JSON.parse(ack).error)).toStrictEqual(Array(20).fill(undefined));
}, 60_000);

test("an upload across a gateway waits for slow disks instead of being rejected", async () => {
  const servers = await supercluster({ roundTripMillis: 20 }, 1, "max_buffered_size: 1MB");
  for (const index of sites.w) {
    servers.simulation.machine(ip(index)).disk.maxSyncMillis = 1000;
  }
  const acks = await upload(servers, 30);
  await servers.millisUntil(() => acks.length === 30, 30_000);
  expect(acks.map((ack) => JSON.parse(ack).error)).toStrictEqual(Array(30).fill(undefined));
}, 60_000);

test("the two connections of a gateway are shown in one entry, and are replaced together", async () => {
  const servers = await supercluster({ roundTripMillis: 100 });
  const { broker, gateways } = servers.at(3);
  const dialled = (): number[] =>
    [...broker.connections.links]
      .filter(({ connection }) => connection.port === 7222)
      .map(({ connection }) => connection.cid);
  for (const closed of [0, 1]) {
    const before = dialled();
    broker.connections.find(before[closed] ?? 0)?.connection.socket.terminate();
    await servers.run(3000);
    expect(dialled().map((cid) => before.includes(cid))).toEqual([false, false]);
    expect(gateways.mesh.outbound).toHaveLength(1);
    const [first, second] = dialled().map((cid) => ({ cid }));
    expect(await servers.finish(servers.fetchJson(3, "/gatewayz"))).toMatchObject({
      outbound_gateways: { w: { connection: first, system_connection: second } },
    });
    expect(all.flatMap((index) => servers.at(index).gateways.mesh.inbound)).toHaveLength(5);
  }
}, 60_000);
