// Tests how routes, gateways and leaf nodes resolve host names and choose among a peer's addresses.

import { describe, expect, test } from "bun:test";
import type { Connection } from "../../../src/broker/connection/connection.ts";
import { ConfiguredServers, ip } from "./configured-servers.ts";

const far = [0, 1, 2] as const;
const near = 5;

const farCluster = `cluster { name: far, port: 6222, routes: [${far.map((index) => `nats://${ip(index)}:6222`)}] }\n`;
const hub = (more = ""): string => `leafnodes { port: 7422, ${more} }\n`;
const remote = (hosts: readonly string[], more = ""): string =>
  `leafnodes { remotes: [{ urls: [${hosts.map((host) => `"nats://${host}:7422"`)}], ${more} }] }`;
const gateway = (name: string, known: Record<string, string> = {}): string => {
  const others = Object.entries(known).map(
    ([of, at]) => `{ name: ${of}, url: "nats://${at}:7222" }`,
  );
  return `gateway { name: ${name}, port: 7222, gateways: [${others}] }\n`;
};

/** The configurations of a server that is dialled as `far.test`, and of the one that dials it. */
const kinds = [
  ["a leaf node", hub("no_advertise: true"), remote(["far.test"])],
  ["a gateway", gateway("far"), gateway("near", { far: "far.test" })],
] as const;

/** The names of the servers that a server has dialled, or has routes to. */
function peersOf(servers: ConfiguredServers, index: number = near): readonly string[] {
  const { leafnodes, gateways, cluster } = servers.at(index);
  const links = [...leafnodes.leafnodes.dialled, ...gateways.mesh.outbound, ...cluster.mesh.routes];
  return [...new Set(links.map(({ remoteName }) => remoteName))];
}

function millisUntilLinked(servers: ConfiguredServers, to: number): Promise<number> {
  return servers.millisUntil(() => peersOf(servers).includes(`s${to}`), 30_000);
}

function started(config: string, indexes: readonly number[] = far, seed = 1): ConfiguredServers {
  const servers = new ConfiguredServers(seed);
  servers.simulation.network.names.set("far.test", indexes.map(ip));
  for (const index of indexes) {
    servers.start(index, config);
  }
  return servers;
}

describe.each(kinds)("%s", (kind, farConfig, nearConfig) => {
  test("chooses among all addresses of a name", async () => {
    const servers = started(farConfig);
    const chosen = new Set<string>();
    for (let start = 0; start < 12; start++) {
      servers.start(near, nearConfig);
      await servers.run(100);
      chosen.add(peersOf(servers).join());
      servers.kill(near);
    }
    expect([...chosen].sort()).toEqual(["s0", "s1", "s2"]);
  });

  test.each([...far])("gets past two frozen servers to the one at address %d", async (working) => {
    const servers = started(farConfig);
    await servers.run(100);
    for (const index of far.filter((other) => other !== working)) {
      servers.simulation.machine(ip(index)).freeze();
    }
    servers.start(near, nearConfig);
    // A leaf node waits for INFO for one second, and a gateway for ten.
    expect(await millisUntilLinked(servers, working)).toBeLessThan(
      kind === "a gateway" ? 21_000 : 3000,
    );
  });

  test("leaves a silent server for another address of its name", async () => {
    const servers = started(farConfig);
    servers.start(near, nearConfig);
    await servers.run(3000);
    const [first = ""] = peersOf(servers);
    servers.simulation.machine(ip(Number(first.slice(1)))).freeze();
    await servers.run(6000);
    expect(peersOf(servers)).toHaveLength(1);
    expect(peersOf(servers)).not.toContain(first);
  });

  test("keeps a silent link while its name leads to the same server", async () => {
    const servers = started(farConfig, [0]);
    servers.start(near, nearConfig);
    await servers.run(3000);
    const links = [...servers.at(near).broker.connections.links];
    servers.simulation.machine(ip(0)).freeze();
    await servers.run(10_000);
    expect(links.map(({ connection }) => connection.isClosed)).not.toContain(true);
  });

  /** Starts one server whose name has two addresses of a load balancer. */
  async function behindBalancer(): Promise<ConfiguredServers> {
    const servers = started(farConfig, [0]);
    const { names, aliases } = servers.simulation.network;
    aliases.set("10.0.9.1", ip(0)).set("10.0.9.2", ip(0));
    names.set("far.test", [...aliases.keys()]);
    servers.start(near, nearConfig);
    await servers.run(3000);
    return servers;
  }

  test("keeps its link to a paused server whose name has two addresses", async () => {
    const servers = await behindBalancer();
    const links = [...servers.at(near).broker.connections.links];
    const machine = servers.simulation.machine(ip(0));
    machine.freeze();
    await servers.run(12_000);
    machine.thaw();
    await servers.run(8000);
    expect(links.map(({ connection }) => connection.isClosed)).toEqual(links.map(() => false));
  });

  test("leaves a dead address for another one of the same server", async () => {
    const servers = await behindBalancer();
    const { leafnodes, gateways } = servers.at(near);
    const dialled = (): readonly Connection[] =>
      [...leafnodes.leafnodes.dialled, ...gateways.mesh.outbound].map((one) => one.connection);
    const [dead] = dialled();
    const { network } = servers.simulation;
    for (const socket of network.station(ip(0)).sockets) {
      socket.write = (_bytes, _offset, length): number => length;
    }
    network.aliases.set(dead?.host ?? "", "10.0.9.9");
    const isMoved = (): boolean => dialled().some(({ host }) => host !== dead?.host);
    const millis = await servers.millisUntil(isMoved, 30_000);
    expect(millis).toBeGreaterThan(8000);
    expect(millis).toBeLessThan(12_000);
  });

  test("leaves a silent server for one that greets late", async () => {
    const lateMillis = 1500;
    const servers = started(farConfig, [0, 1]);
    servers.start(near, nearConfig);
    await servers.run(3000);
    const first = Number(peersOf(servers)[0]?.slice(1));
    servers.delayInfo(1 - first, lateMillis);
    servers.simulation.machine(ip(first)).freeze();
    expect(await millisUntilLinked(servers, 1 - first)).toBeLessThan(5000 + lateMillis);
  });

  test("leaves a silent server although another one is frozen too", async () => {
    for (const offset of [1, 2]) {
      const servers = started(farConfig);
      servers.start(near, nearConfig);
      await servers.run(3000);
      const first = Number(peersOf(servers)[0]?.slice(1));
      for (const index of [first, (first + offset) % 3]) {
        servers.simulation.machine(ip(index)).freeze();
      }
      expect(await millisUntilLinked(servers, (first + 3 - offset) % 3)).toBeLessThan(8000);
    }
  });

  test("uses the previous addresses while lookups hang", async () => {
    const servers = started(farConfig, [0]);
    servers.start(near, nearConfig);
    await servers.run(3000);
    servers.host(near).network.resolve = (): Disposable => new DisposableStack();
    servers.kill(0);
    await servers.run(1000);
    servers.start(0);
    expect(await millisUntilLinked(servers, 0)).toBeLessThan(1500);
  });

  test("connects although every lookup takes longer than the dial timeout", async () => {
    const servers = started(farConfig, [0]);
    servers.start(near, nearConfig, ({ network, timers }) => {
      network.resolve = (_host, found): Disposable => timers.after(5000, () => found([ip(0)]));
    });
    expect(await millisUntilLinked(servers, 0)).toBeLessThan(6000);
  });
});

describe.each([
  ...kinds,
  [
    "a route",
    "cluster { name: c, port: 6222 }",
    "cluster { name: c, port: 6222, routes: [nats://far.test:6222] }",
  ] as const,
])("%s", (_kind, farConfig, nearConfig) => {
  test.each([
    ["kill", 2000],
    ["losePower", 6000],
  ] as const)("follows a name to its new address after %s", async (how, maxMillis) => {
    const servers = started(farConfig, [0]);
    servers.start(near, nearConfig);
    await servers.run(3000);
    servers[how](0);
    await servers.run(10);
    servers.simulation.network.cut(ip(0), ip(near));
    await servers.run(15_000);
    servers.start(1, farConfig);
    servers.simulation.network.names.set("far.test", [ip(1)]);
    expect(await millisUntilLinked(servers, 1)).toBeLessThan(maxMillis);
  });
});

describe("a leaf node", () => {
  const login = (password: string): string =>
    `${farCluster}${hub(`authorization { user: e, password: ${password} }`)}`;

  test.each(
    [[ip(0)], far.map(ip), ["far.test"]].flatMap((hosts) =>
      far.flatMap((accepting) => [true, false].map((isFixed) => ({ hosts, accepting, isFixed }))),
    ),
  )("finds the only hub server that accepts its password: %j", async (plan) => {
    const servers = new ConfiguredServers();
    servers.simulation.network.names.set("far.test", far.map(ip));
    for (const index of far) {
      servers.start(index, login(index === plan.accepting ? "new" : "old"));
    }
    await servers.run(500);
    const hosts = plan.hosts.map((host) => `e:new@${host}`);
    servers.start(near, remote(hosts, `no_randomize: ${plan.isFixed}`));
    expect(await millisUntilLinked(servers, plan.accepting)).toBeLessThan(3500);
  });

  test("with no_randomize returns to its first hub server when its link ends", async () => {
    const servers = started(farCluster + hub(), [1, 2]);
    servers.start(near, remote(far.map(ip), "no_randomize: true"));
    await servers.run(2000);
    servers.start(0, farCluster + hub());
    await servers.run(2000);
    expect(peersOf(servers)).toEqual(["s1"]);
    servers.simulation.network.breakConnections(ip(1), ip(near));
    await servers.run(500);
    expect(peersOf(servers)).toEqual(["s0"]);
  });

  test("fails over to a configured URL before it tries advertised addresses", async () => {
    const servers = new ConfiguredServers();
    const { network } = servers.simulation;
    for (const index of far) {
      servers.start(index, farCluster + hub(`advertise: "${ip(index + near + 1)}:7422"`));
      servers.start(index + near + 1, hub());
    }
    await servers.run(500);
    for (const index of far) {
      servers.simulation.machine(ip(index + near + 1)).freeze();
    }
    servers.start(near, remote(far.map(ip)));
    for (let round = 0; round < 8; round++) {
      await servers.run(2000);
      const [former = ""] = peersOf(servers);
      network.breakConnections(ip(Number(former.slice(1))), ip(near));
      await servers.run(500);
      expect(peersOf(servers).filter((peer) => peer !== former)).toHaveLength(1);
    }
  });

  test.each([
    [true, []],
    [false, ["s0"]],
  ])("whose balancer fails, with no_advertise: %p, is then linked to %j", async (hides, peers) => {
    const servers = started(hub(`no_advertise: ${hides}`), [0]);
    const { network } = servers.simulation;
    network.balancers.set("10.0.9.1", () => ip(0));
    servers.start(near, remote(["10.0.9.1"]));
    expect(await millisUntilLinked(servers, 0)).toBeLessThan(100);
    network.balancers.clear();
    servers.kill(0);
    servers.start(0);
    await servers.run(5000);
    expect(peersOf(servers)).toEqual(peers);
  });
});

describe("gateway gossip", () => {
  const all = { c0: ip(0), c1: ip(1), c2: ip(2) };

  test("omits a retired cluster, so that restarts forget it", async () => {
    const servers = new ConfiguredServers();
    for (const index of far) {
      servers.start(index, gateway(`c${index}`, all));
    }
    await servers.run(1000);
    servers.kill(2);
    for (const index of [0, 1]) {
      servers.kill(index);
      servers.start(index, gateway(`c${index}`, { c0: ip(0), c1: ip(1) }));
      await servers.run(3000);
      expect(servers.at(index).gateways.mesh.clusterNamed("c2")).toBeUndefined();
    }
    expect([peersOf(servers, 0), peersOf(servers, 1)]).toEqual([["s1"], ["s0"]]);
  });

  test("announces a cluster that starts later", async () => {
    const servers = new ConfiguredServers();
    servers.start(0, gateway("c0", all));
    servers.start(1, gateway("c1"));
    await servers.run(3000);
    servers.start(2, gateway("c2"));
    await servers.run(3000);
    expect(far.map((index) => peersOf(servers, index).length)).toEqual([2, 2, 2]);
  });
});
