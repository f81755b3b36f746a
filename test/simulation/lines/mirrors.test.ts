// Tests mirrors and sources across thin lines: they use the line well, leave room for requests,
// survive breaks and report their lag.

import { expect, test } from "bun:test";
import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";
import { api, HubAndEdge, noise } from "./hub-and-edge.ts";

const thin = { roundTripMillis: 300, bitsPerSecond: 1_000_000 };

async function connected(
  ...settings: ConstructorParameters<typeof HubAndEdge>
): Promise<HubAndEdge> {
  const pair = new HubAndEdge(...settings);
  await pair.servers.run(5000);
  return pair;
}

test.each([
  ["mirror", "limits", false],
  ["source", "workqueue", false],
  ["mirror", "limits", true],
  ["source", "workqueue", true],
] as const)(
  "a %s of a %s stream gets messages that each need six seconds on the line (relayed: %p)",
  async (kind, retention, isRelayed) => {
    const pair = await connected(thin, { isRelayed });
    await pair.origin("S", 3, 750_000, { retention });
    await pair.copy("S", kind);
    await pair.servers.run(21_000);
    expect(await pair.copied("S")).toBe(3);
    expect(pair.down.carriedBytes).toBeLessThan(3 * 750_000 * 1.05);
    expect(pair.servers.complaints(1)).toEqual([]);
  },
  60_000,
);

test.each([
  [1, 160_000, 1000, 70],
  [10, 160_000, 1000, 70],
  [2, 160_000, 1000, 70],
  [1, 500_000, 1000, 10],
  [4, 1_000_000, 1000, 10],
  [1, 20_000_000, 8000, 3],
  [10, 20_000_000, 8000, 3],
])(
  "%d mirrors fill a line of %d bit/s with messages of %d bytes, and delay a request by less than a second",
  async (mirrors, bitsPerSecond, bytes, seconds) => {
    const pair = await connected({ ...thin, bitsPerSecond });
    const { servers, atHub, atEdge } = pair;
    const now = (): number => servers.host(1).clock.monotonicMillis();
    const names = Array.from({ length: mirrors }, (_, index) => `S${index}`);
    const copied = async (): Promise<number[]> => {
      const counts: number[] = [];
      for (const name of names) {
        counts.push(await pair.copied(name));
      }
      return counts;
    };
    atHub.subscribe("echo", ({ reply }) => atHub.publish(reply, ""));
    const perSecond = bitsPerSecond / 8 / bytes;
    for (const name of names) {
      await pair.origin(name, ((seconds + 5) * perSecond) / mirrors, bytes);
    }
    for (const name of names) {
      await pair.copy(name);
    }
    const request = async (millis: number): Promise<void> => {
      for (const end = now() + millis; now() < end;) {
        expect(await servers.finish(atEdge.request("echo", "", "", 1300))).not.toBeNull();
      }
    };
    await request(3000);
    const [before, start] = [await copied(), now()];
    await request(seconds * 1000);
    const gains = (await copied()).map((count, index) => count - (before[index] ?? 0));
    const total = gains.reduce((sum, count) => sum + count);
    expect(total / perSecond / ((now() - start) / 1000)).toBeGreaterThan(0.85);
    expect(Math.min(...gains)).toBeGreaterThan(total / mirrors / 3);
  },
  60_000,
);

test.each([
  [3, 160_000, 70],
  [10, 1_000_000, 10],
])(
  "mirrors of %d accounts fill a line of %d bit/s, and delay a request by less than a second",
  async (count, bitsPerSecond, seconds) => {
    const servers = new ConfiguredServers();
    const now = (): number => servers.host(1).clock.monotonicMillis();
    const names = Array.from({ length: count }, (_, index) => `A${index}`);
    const accounts = names.map(
      (name) => `${name} { jetstream: true, users: [{ user: ${name}, password: ${name} }] }`,
    );
    const remotes = names.map(
      (name) => `{ url: "nats://${name}:${name}@${ip(0)}:7422", account: ${name} }`,
    );
    const common = (domain: string): string =>
      `jetstream { store_dir: "/data", domain: ${domain} }, accounts { ${accounts} }`;
    const line = { ...thin, bitsPerSecond, queueMillis: 10_000 };
    servers.simulation.network.connectSites([ip(0)], [ip(1)], line);
    servers.start(0, `${common("hub")}, leafnodes { port: 7422 }`);
    servers.start(1, `${common("edge")}, leafnodes { remotes: [${remotes}] }`);
    const [responder, requester] = [servers.client(0, "A0"), servers.client(1, "A0")];
    const origins = names.map((name) => servers.client(0, name));
    const mirrors = names.map((name) => servers.client(1, name));
    responder.subscribe("echo", ({ reply }) => responder.publish(reply, ""));
    await servers.run(1000);
    const perSecond = bitsPerSecond / 8000;
    const config = { name: "S", storage: "memory" };
    for (const origin of origins) {
      await api(servers, origin, "STREAM.CREATE.S", config);
      for (let index = 0; index < ((seconds + 10) * perSecond * 1.5) / count; index++) {
        origin.publish("S", noise(`${index}`, 1000));
      }
    }
    await servers.run(15_000);
    for (const client of mirrors) {
      const mirror = { name: "S", external: { api: "$JS.hub.API" } };
      await api(servers, client, "STREAM.CREATE.S", { ...config, mirror });
    }
    const delays: number[] = [];
    const copiedAfter = async (millis: number): Promise<number> => {
      for (const end = now() + millis; now() < end;) {
        const sent = now();
        await servers.finish(requester.request("echo", "", "", 10_000));
        delays.push(now() - sent - thin.roundTripMillis);
      }
      let total = 0;
      for (const client of mirrors) {
        total += (await api(servers, client, "STREAM.INFO.S")).state.messages;
      }
      return total;
    };
    const [before, start] = [await copiedAfter(4000), now()];
    const gain = (await copiedAfter(seconds * 1000)) - before;
    expect(gain / perSecond / ((now() - start) / 1000)).toBeGreaterThan(0.85);
    expect(Math.max(...delays)).toBeLessThan(1000);
  },
  120_000,
);

test.each(["limits", "workqueue"])(
  "a source of a %s stream stores everything once and in order although the line keeps dropping",
  async (retention) => {
    const pair = await connected({ ...thin, bitsPerSecond: 160_000 });
    const { servers, atEdge } = pair;
    const { network } = servers.simulation;
    await pair.origin("S", 1500, 1000, { retention });
    await pair.copy("S", "source");
    for (const downMillis of [0, 3000, 15_000]) {
      await servers.run(20_000);
      network.breakConnections(ip(0), ip(1));
      network.cut(ip(0), ip(1));
      await servers.run(downMillis);
      network.healAll();
    }
    await servers.run(35_000);
    const bodies: string[] = [];
    atEdge.subscribe("out", ({ body }) => bodies.push(body));
    const config = { deliver_subject: "out", ack_policy: "none" };
    await api(servers, atEdge, "CONSUMER.CREATE.S", { stream_name: "S", config });
    await servers.run(1000);
    expect(bodies.length).toBe(1500);
    expect(bodies.findIndex((body, index) => body !== noise(`S${index}`, 1000))).toBe(-1);
    expect(pair.down.carriedBytes).toBeLessThan(1_500_000 / 0.85);
  },
  60_000,
);

test("a mirror that cannot confirm its messages does not stop the others of its server", async () => {
  const pair = await connected(thin);
  for (const name of ["FILE", "MEMORY"]) {
    await pair.origin(name, 100, 10_000);
  }
  await pair.copy("FILE");
  await pair.copy("MEMORY", "mirror", { storage: "memory" });
  await pair.servers.run(2000);
  pair.servers.simulation.machine(ip(1)).disk.maxSyncMillis = 3_600_000;
  await pair.servers.run(12_000);
  expect(await pair.copied("MEMORY")).toBe(100);
}, 60_000);

test("a mirror keeps its consumer while its responses wait behind an upload", async () => {
  const pair = await connected(thin);
  pair.atHub.subscribe("up", () => undefined);
  await pair.origin("S", 200, 10_000);
  await pair.copy("S");
  await pair.servers.run(3000);
  pair.atEdge.publish("up", noise("up", 1_000_000));
  await pair.servers.run(25_000);
  expect(await pair.copied("S")).toBe(200);
  expect(pair.down.carriedBytes).toBeLessThan(2_100_000);
  expect(pair.servers.complaints(1)).toEqual([]);
}, 60_000);

test("a mirror whose flow control responses are denied still gets the first window of nats-server", async () => {
  const pair = await connected(thin, { remote: 'deny_exports: ["$JS.FC.>"]' });
  await pair.origin("S", 200, 1000);
  await pair.copy("S");
  await pair.servers.run(5000);
  expect(await pair.copied("S")).toBe(200);
});

test("stream info shows the messages that are on the line, and an origin that does not respond", async () => {
  const pair = await connected(thin);
  const { servers } = pair;
  const mirrorAfter = async (millis: number): Promise<unknown[]> => {
    await servers.run(millis);
    const { mirror } = await pair.info("S");
    return [mirror?.lag, mirror?.error?.description];
  };
  await pair.origin("S", 2, 750_000);
  await pair.copy("S");
  expect(await mirrorAfter(3000)).toEqual([2, undefined]);
  expect(await mirrorAfter(6000)).toEqual([1, undefined]);
  expect(await mirrorAfter(30_000)).toEqual([0, undefined]);
  await pair.publish("S", 1, 750_000);
  expect(await mirrorAfter(1000)).toEqual([1, undefined]);
  servers.simulation.network.cut(ip(0), ip(1));
  expect(await mirrorAfter(15_000)).toEqual([1, "the origin stream does not respond"]);
  servers.simulation.network.healAll();
  expect(await mirrorAfter(15_000)).toEqual([0, undefined]);
}, 60_000);

test("the diagnosis reports a mirror whose origin is faster than the line, but not one that is catching up", async () => {
  const pair = await connected({ ...thin, bitsPerSecond: 160_000 });
  const { servers } = pair;
  const findings = async (): Promise<string> =>
    JSON.stringify(await servers.finish(servers.fetchJson(1, "/dashboard/cluster")));
  await pair.origin("S", 400, 10_000);
  await pair.copy("S");
  await servers.run(70_000);
  expect(await findings()).not.toContain("stream_origin");
  for (let second = 0; second < 75; second++) {
    await pair.publish("S", 3, 10_000);
    await servers.run(950);
  }
  expect(await findings()).toMatch(/\d messages behind its origin stream S/);
}, 60_000);
