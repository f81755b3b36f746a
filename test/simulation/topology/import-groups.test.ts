// Tests that a hub's message passes the mappings and service imports of each set of routed leaf
// nodes exactly once, while the routes between servers of one cluster name come and go.

import { expect, test } from "bun:test";
import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";

const hub = 0;
const accounts = `accounts {
  UP { mappings { old: new }, imports: [{ service: { account: APP, subject: ask } }]
    users: [{ user: UP, password: UP }] }
  APP { users: [{ user: APP, password: APP }], exports: [{ service: ask }] }
}\n`;

function edge(routedTo: readonly number[]): string {
  const routes = routedTo.map((index) => `nats://${ip(index)}:6222`);
  return `${accounts}cluster { name: fleet, port: 6222, routes: [${routes}] }
    leafnodes { remotes: [{ url: "nats://${ip(hub)}:7422", account: UP }] }`;
}

class Fleet {
  readonly servers = new ConfiguredServers();
  readonly #publisher = this.servers.client(hub);
  readonly #received: Map<number, readonly number[][]> = new Map();
  #sent = 0;

  /** Each entry lists the routes of one leaf node. They are 20 ms from the hub. */
  constructor(routes: readonly (readonly number[])[]) {
    this.servers.start(hub, "leafnodes { port: 7422 }");
    this.servers.delay(routes.length + 1, 1);
    routes.forEach((routedTo, at) => {
      const conditions = { delayMillis: 20 };
      Object.assign(this.servers.simulation.network.link(ip(hub), ip(at + 1)), conditions);
      Object.assign(this.servers.simulation.network.link(ip(at + 1), ip(hub)), conditions);
      this.servers.start(at + 1, edge(routedTo));
      this.#received.set(at + 1, [
        this.#collect(at + 1, "UP", "new"),
        this.#collect(at + 1, "APP", "ask"),
      ]);
    });
  }

  #collect(index: number, user: string, subject: string): number[] {
    const numbers: number[] = [];
    this.servers.client(index, user).subscribe(subject, ({ body }) => numbers.push(Number(body)));
    return numbers;
  }

  /** Publishes every 10 ms, and expects each message once and in order on these servers. */
  async expectAll(indexes: readonly number[], millis: number, act?: () => void): Promise<void> {
    const sent: number[] = [];
    for (let spent = 0; spent < millis; spent += 10) {
      sent.push(++this.#sent);
      this.#publisher.publish("old", `${this.#sent}`);
      this.#publisher.publish("ask", `${this.#sent}`);
      await this.servers.run(10);
      if (spent === 100) {
        act?.();
      }
    }
    await this.servers.run(100);
    for (const numbers of indexes.flatMap((index) => this.#received.get(index) ?? [])) {
      expect(numbers.filter((number) => number >= (sent[0] ?? 0))).toEqual(sent);
    }
  }
}

test.each([
  ["no routes", [[], [], []]],
  ["routes to themselves", [[1], [2], [3]]],
  ["two routed pairs", [[], [1], [4], [3]]],
  ["a routed pair and a single server", [[2], [], []]],
])("leaf nodes with one cluster name and %s each get a broadcast once", async (_, routes) => {
  const fleet = new Fleet(routes);
  await fleet.servers.run(1000);
  await fleet.expectAll(
    routes.map((_one, at) => at + 1),
    50,
  );
});

test("a server that is added by a reload joins the group without a loss or a duplicate elsewhere", async () => {
  const fleet = new Fleet([[], [1], []]);
  await fleet.servers.run(1000);
  await fleet.expectAll([1, 2], 500, () => fleet.servers.reload(3, edge([1])));
  await fleet.expectAll([1, 2, 3], 50);
});

test("a split cluster runs each imported queue job once", async () => {
  const fleet = new Fleet([[2], [1]]);
  const { servers } = fleet;
  const { network } = servers.simulation;
  let jobs = 0;
  for (const index of [1, 2]) {
    servers.client(index, "APP").subscribe("ask workers", () => jobs++);
  }
  await servers.run(1000);
  network.breakConnections(ip(1), ip(2));
  network.cut(ip(1), ip(2));
  await servers.run(100);
  await fleet.expectAll([], 5000);
  expect(jobs).toBe(500);
  network.healAll();
  await servers.run(3000);
  await fleet.expectAll([1, 2], 50);
});

test("a server that a reload moves to another cluster gets its own copy", async () => {
  const fleet = new Fleet([[], [1], [1]]);
  await fleet.servers.run(1000);
  fleet.servers.reload(3, edge([]).replace("fleet", "other"));
  await fleet.servers.run(3000);
  await fleet.expectAll([1, 2, 3], 50);
});

test.each([
  ["first", [1, 2, 3]],
  ["last", [3, 2, 1]],
])("a server whose routes are removed %s by reloads gets its own copy", async (_, order) => {
  const fleet = new Fleet([1, 2, 3].map(() => [1, 2, 3]));
  await fleet.servers.run(1000);
  for (const index of order) {
    fleet.servers.reload(index, edge(index === 1 ? [] : [2, 3]));
    await fleet.servers.run(100);
  }
  await fleet.servers.run(5000);
  await fleet.expectAll([1, 2, 3], 50);
});

test("a pair whose routes are removed during an outage becomes two sites", async () => {
  const fleet = new Fleet([[2], [1]]);
  const { servers } = fleet;
  await servers.run(1000);
  servers.simulation.network.breakConnections(ip(1), ip(2));
  servers.simulation.network.cut(ip(1), ip(2));
  await servers.run(5000);
  servers.reload(1, edge([1]));
  await servers.run(4000);
  await fleet.expectAll([1, 2], 50);
});

test("a server misses nothing when a reload removes the route to its stopped peer", async () => {
  const fleet = new Fleet([[2], [1]]);
  await fleet.servers.run(1000);
  fleet.servers.kill(2);
  await fleet.servers.run(200);
  await fleet.expectAll([1], 4000, () => fleet.servers.reload(1, edge([])));
});

test("the remaining server of a pair misses nothing while the other is away and returns", async () => {
  const fleet = new Fleet([[2], [1]]);
  await fleet.servers.run(1000);
  fleet.servers.kill(2);
  await fleet.servers.run(200);
  await fleet.expectAll([1], 4000);
  await fleet.expectAll([1], 1000, () => fleet.servers.start(2));
  await fleet.expectAll([1, 2], 50);
});

test.each([
  [1, 2],
  [2, 1],
])("server %d shares no group with server %d, whose route it rejects", async (seed, dialler) => {
  const fleet = new Fleet([[], []]);
  const secured = (password: string, routes: readonly number[]): string =>
    edge(routes).replace(
      "port: 6222",
      `port: 6222, authorization { user: r, password: ${password} }`,
    );
  fleet.servers.reload(seed, secured("one", []));
  fleet.servers.reload(dialler, secured("other", [seed]));
  await fleet.servers.run(5000);
  await fleet.expectAll([1, 2], 2500);
});

test.each([0, 1])(
  "server %d of a JetStream cluster rejoins its group before it has routes",
  async (index) => {
    const servers = new ConfiguredServers();
    const jetStream = "jetstream { store_dir: /data }\n";
    servers.start(0, `${jetStream}cluster { name: c, port: 6222 }`);
    servers.start(1, `${jetStream}cluster { name: c, port: 6222, routes: [nats://${ip(0)}:6222] }`);
    await servers.run(8000);
    servers.kill(index);
    servers.simulation.network.cut(ip(0), ip(1));
    servers.start(index);
    await servers.run(20);
    const names = [0, 1].map((one) => servers.at(one).cluster.importGroup.name);
    expect(names).toEqual(["$IMPORT.c", "$IMPORT.c"]);
  },
);

test("a leaf node keeps its links to a hub that is renamed, and applies a shared import once", async () => {
  const servers = new ConfiguredServers();
  const unnamed = `${accounts}cluster { port: 6222 }\nleafnodes { port: 7422, no_advertise: true }`;
  const remotes = ["UP", "APP"].map(
    (name) => `{ url: "nats://${name}:${name}@${ip(hub)}:7422", account: ${name} }`,
  );
  servers.delay(3, 1);
  servers.start(hub, unnamed);
  const leaf = servers.start(1, `${accounts}leafnodes { remotes: [${remotes}] }`);
  let received = 0;
  servers.client(hub, "APP").subscribe("ask", () => received++);
  servers.client(1, "APP").subscribe("ask", () => received++);
  const publisher = servers.client(1, "UP");
  await servers.run(2000);
  const links = [...leaf.leafnodes.leafnodes.dialled].map(({ connection }) => connection);

  servers.start(2, unnamed.replace("6222", `6222, name: named, routes: [nats://${ip(hub)}:6222]`));
  await servers.run(2000);
  expect(servers.at(hub).clusterName.text).toBe("named");
  expect(links.map(({ isClosed }) => isClosed)).toEqual([false, false]);

  links[0]?.socket.terminate();
  await servers.run(2000);
  expect(links.map(({ isClosed }) => isClosed)).toEqual([true, false]);
  publisher.publish("ask", "");
  await servers.run(100);
  expect(received).toBe(2);
});
