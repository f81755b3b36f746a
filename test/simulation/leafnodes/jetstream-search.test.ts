// Tests a leaf node that should extend its hub's JetStream, but dials a hub server without it.

import { expect, test } from "bun:test";
import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";

/** Servers 0 and 1 have JetStream. */
const [plain, leaf, otherLeaf] = [2, 3, 4];
const accounts = `system_account: SYS
  accounts { SYS { users: [{ user: sys, password: sys }] }
    APP { jetstream: enabled, users: [{ user: app, password: app }] } }`;
const extending = "jetstream { store_dir: /data, extension_hint: will_extend }";
const warning = /cannot be extended through server "s2"/;

class World extends ConfiguredServers {
  startHub(at: number, ofLeafnodes = "", withoutJetStream = ""): void {
    this.start(
      at,
      `${accounts}\n${at < plain && withoutJetStream === "" ? "jetstream { store_dir: /data }" : withoutJetStream}
      leafnodes { port: 7422, ${ofLeafnodes} }
      cluster { name: H, port: 6222, routes: ["nats://${ip(0)}:6222", "nats://${ip(1)}:6222"] }`,
    );
  }

  async startHubs(ofLeafnodes = "", withoutJetStream = ""): Promise<void> {
    for (const at of [0, 1, plain]) {
      this.startHub(at, ofLeafnodes, withoutJetStream);
    }
    await this.run(3000);
  }

  startLeaf(hubs: readonly number[], more = extending, at = leaf): void {
    const remote = (user: string): string => {
      const urls = hubs.map((hub) => `"nats://${user}:${user}@${ip(hub)}:7422"`);
      return `{ urls: [${urls}], account: ${user.toUpperCase()}, no_randomize: true }`;
    };
    const remotes = `leafnodes { remotes: [${remote("sys")}, ${remote("app")}] }`;
    this.start(at, `${accounts}\nhttp_port: 8222\n${more}\n${remotes}`);
  }

  async request(at: number, subject: string, body = ""): Promise<string> {
    const client = this.client(at, "app");
    await this.run(100);
    return (await this.finish(client.request(subject, body)))?.body ?? "";
  }

  /** Whether a bucket that the hub creates now can be seen and written on the leaf node. */
  async sharesBucket(name: string): Promise<boolean> {
    const config = JSON.stringify({ name: `KV_${name}`, subjects: [`$KV.${name}.>`] });
    expect(await this.request(0, `$JS.API.STREAM.CREATE.KV_${name}`, config)).toContain("created");
    await this.request(leaf, `$KV.${name}.key`, "value");
    return (await this.request(leaf, `$JS.API.STREAM.INFO.KV_${name}`)).includes('"messages":1');
  }

  warnings(): readonly string[] {
    return this.complaints(leaf).filter((line) => /exten/i.test(line));
  }

  async isDiagnosed(): Promise<boolean> {
    const report = await this.finish(this.fetchJson(leaf, "/dashboard/cluster"));
    return JSON.stringify(report).includes("hub server 's2'");
  }

  get linkIds(): readonly number[] {
    return [...this.at(leaf).leafnodes.leafnodes.dialled].map(({ connection }) => connection.cid);
  }
}

test.each([
  ["advertised", "", [plain]],
  ["configured", "no_advertise: true", [plain, 0]],
])("it moves on to the %s servers, also after a restart", async (_, ofHub, hubs) => {
  const world = new World();
  await world.startHubs(ofHub);
  for (const name of ["a", "b", "c"]) {
    world.startLeaf(hubs);
    await world.run(4000);
    expect(await world.sharesBucket(name)).toBe(true);
    expect(world.warnings()).toEqual([]);
    expect(await world.isDiagnosed()).toBe(false);
    world.kill(leaf);
  }
});

test("a leaf cluster needs no extension_hint for that", async () => {
  const world = new World();
  await world.startHubs();
  const routes = [leaf, otherLeaf].map((at) => `"nats://${ip(at)}:6222"`);
  const config = `jetstream { store_dir: /data }\ncluster { name: L, port: 6222, routes: [${routes}] }`;
  world.startLeaf([plain], config);
  world.startLeaf([plain], config, otherLeaf);
  await world.run(4000);
  expect(await world.sharesBucket("a")).toBe(true);
});

test("with will_extend, it tries the other servers before the hub's routes are connected", async () => {
  const world = new World();
  world.simulation.network.cut(ip(plain), ip(0));
  world.simulation.network.cut(ip(plain), ip(1));
  await world.startHubs();
  world.startLeaf([plain, 0]);
  await world.run(4000);
  expect(await world.sharesBucket("a")).toBe(true);
});

test("it stays while it reaches no JetStream server, and leaves when one returns", async () => {
  const world = new World();
  await world.startHubs("no_advertise: true");
  world.startLeaf([0, plain]);
  await world.run(4000);
  for (const name of ["a", "b", "c"]) {
    world.kill(0);
    await world.run(10_000);
    const links = world.linkIds;
    await world.run(10_000);
    expect([links.length, world.linkIds]).toEqual([2, links]);
    expect(await world.isDiagnosed()).toBe(true);
    world.start(0);
    await world.run(10_000);
    expect(await world.sharesBucket(name)).toBe(true);
    expect(await world.isDiagnosed()).toBe(false);
  }
});

test("without another address, it warns once for each link and keeps them", async () => {
  const world = new World();
  await world.startHubs("no_advertise: true");
  world.startLeaf([plain]);
  await world.run(4000);
  const links = world.linkIds;
  world.kill(1);
  world.start(1);
  await world.run(20_000);
  expect(world.warnings()).toEqual([
    expect.stringMatching(warning),
    expect.stringMatching(warning),
  ]);
  expect(await world.isDiagnosed()).toBe(true);
  expect([links.length, world.linkIds]).toEqual([2, links]);
});

test("behind a firewall, it keeps its links while the hub's JetStream servers restart", async () => {
  const world = new World();
  world.simulation.network.cut(ip(leaf), ip(0));
  world.simulation.network.cut(ip(leaf), ip(1));
  await world.startHubs();
  world.startLeaf([plain]);
  await world.run(30_000);
  const links = world.linkIds;
  for (const at of [0, 1, 0]) {
    world.kill(at);
    await world.run(10_000);
    world.start(at);
    await world.run(10_000);
    expect([links.length, world.linkIds]).toEqual([2, links]);
  }
});

test("it tries a JetStream server that was down when it first connected", async () => {
  const world = new World();
  world.simulation.network.cut(ip(leaf), ip(1));
  await world.startHubs();
  world.kill(0);
  await world.run(10_000);
  world.startLeaf([plain]);
  await world.run(30_000);
  world.start(0);
  await world.run(30_000);
  const hubs = [...world.at(leaf).leafnodes.leafnodes.dialled].map(({ remoteName }) => remoteName);
  expect(hubs).toEqual(["s0", "s0"]);
});

test.each(["domain: edge", "extension_hint: no_extend"])("with %s, it stays", async (setting) => {
  const world = new World();
  await world.startHubs();
  world.startLeaf(
    [plain],
    `jetstream { store_dir: /data, ${setting} }\ncluster { name: L, port: 6222 }`,
  );
  await world.run(4000);
  const hubs = [...world.at(leaf).leafnodes.leafnodes.dialled].map(({ remoteName }) => remoteName);
  expect(hubs).toEqual(["s2", "s2"]);
  expect(world.warnings()).toEqual([]);
});

test("a hub cluster that has no JetStream at all uses the leaf node's streams", async () => {
  const world = new World();
  await world.startHubs("", "jetstream { enabled: false, extension_hint: will_extend }");
  world.startLeaf([plain]);
  await world.run(5000);
  const links = world.linkIds;
  expect(await world.sharesBucket("a")).toBe(true);
  await world.run(10_000);
  expect([links.length, world.linkIds]).toEqual([2, links]);
  expect(world.warnings()).toEqual([]);
  expect(await world.isDiagnosed()).toBe(false);
});
