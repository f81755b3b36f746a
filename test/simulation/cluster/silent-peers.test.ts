// Tests that queue groups avoid a server that has stopped answering, on each kind of link, and that
// a slow server is not avoided.

import { describe, expect, test } from "bun:test";
import type { Server } from "../../../src/server/server.ts";
import { ConfiguredServers, ip } from "./configured-servers.ts";

const routed = (more = ""): string =>
  `cluster { name: c, port: 6222, routes: [nats://${ip(0)}:6222], ${more} }`;
const gateways = [0, 1, 2].map((index) => `{ name: c${index}, url: "nats://${ip(index)}:7222" }`);
const gateway = (index: number): string =>
  `gateway { name: c${index}, port: 7222, gateways: [${gateways.join()}] }`;
const hub = "leafnodes { port: 7422 }";
const leafnode = `leafnodes { remotes: [{ url: "nats://${ip(0)}:7422" }] }`;

/** Starts three servers, with a queue member on the last two and a publisher on the first. */
async function started(configs: readonly string[]): Promise<{
  readonly servers: ConfiguredServers;
  readonly changes: string[];
  readonly publish: () => Promise<number[]>;
}> {
  const servers = new ConfiguredServers();
  configs.forEach((config, index) => {
    servers.start(index, config);
  });
  servers.delay(3, 1);
  // The nearest cluster gets all messages, so the server that is cut off must be the nearest.
  servers.simulation.network.link(ip(0), ip(1)).delayMillis = 10;
  const counts = [0, 0];
  for (const index of [0, 1]) {
    servers.client(index + 1).subscribe("jobs q", () => {
      counts[index] = (counts[index] ?? 0) + 1;
    });
  }
  const publisher = servers.client(0);
  const changes: string[] = [];
  servers.at(0).broker.silentPeers.listeners.add(({ serverName, isSilent }) => {
    changes.push(`${serverName} ${isSilent ? "silent" : "answers"}`);
  });
  await servers.run(4000);
  const publish = async (): Promise<number[]> => {
    counts.fill(0);
    publisher.write("PUB jobs 0\r\n\r\n".repeat(40));
    await servers.run(50);
    return [...counts];
  };
  return { servers, changes, publish };
}

test.each([
  ["a route", [routed(), routed(), routed()]],
  ["a route without idle probes", [0, 1, 2].map(() => routed('ping_interval: "30s"'))],
  ["a gateway", [0, 1, 2].map(gateway)],
  ["a leaf node link", [hub, leafnode, leafnode]],
])("queue members behind %s are avoided while their server is silent", async (_name, configs) => {
  const { servers, changes, publish } = await started(configs);
  servers.simulation.network.cut(ip(0), ip(2));
  expect((await publish())[0]).toBeLessThan(40);
  await servers.run(2400);
  expect(await publish()).toEqual([40, 0]);
  const hastened = [...servers.simulation.network.station(ip(0)).sockets].filter(
    (one) => one.isHastened,
  );
  expect(new Set(hastened.map(({ remoteAddress }) => remoteAddress))).toEqual(new Set([ip(2)]));
  servers.simulation.network.healAll();
  await servers.run(100);
  expect((await publish())[1]).toBeGreaterThan(0);
  expect([...new Set(changes)]).toEqual(["s2 silent", "s2 answers"]);
});

test("a server is not silent while our PINGs wait behind data that it keeps receiving", async () => {
  const { servers, changes, publish } = await started([hub, leafnode, leafnode]);
  const link = servers.simulation.network.link(ip(0), ip(2));
  // Each message takes longer than the one before, as in a queue that grows to five seconds.
  for (let round = 0; round < 200; round++) {
    link.delayMillis += 25;
    await publish();
  }
  expect(changes).toEqual([]);
});

test("a server with a round-trip time of a second is not silent", async () => {
  const { servers, changes } = await started([routed(), routed(), routed()]);
  servers.delay(3, 480);
  await servers.run(10_000);
  expect(changes).toEqual([]);
});

const remoteGateways = `{ name: far, urls: [nats://${ip(1)}:7222, nats://${ip(2)}:7222] }`;
const farCluster = `cluster { name: far, port: 6222, routes: [nats://${ip(1)}:6222] }`;

describe.each([
  [
    "a gateway",
    `gateway { name: near, port: 7222, gateways: [${remoteGateways}] }`,
    `${farCluster}\ngateway { name: far, port: 7222 }`,
  ],
  [
    "a leaf node",
    `leafnodes { remotes: [{ url: "nats://${ip(1)}:7422" }] }`,
    `${farCluster}\n${hub}`,
  ],
])("%s whose server is silent", (_name, near, far) => {
  const linkedTo = ({ gateways: { mesh }, leafnodes }: Server): string | undefined =>
    [...mesh.outbound, ...leafnodes.leafnodes.dialled][0]?.remoteName;

  test("moves to another server of that cluster", async () => {
    const { servers, publish } = await started([near, far, far]);
    const silent = linkedTo(servers.at(0)) === "s1" ? 1 : 2;
    for (const other of [0, 3 - silent]) {
      servers.simulation.network.cut(ip(silent), ip(other));
    }
    await servers.run(4500);
    expect(await publish()).toEqual(silent === 1 ? [0, 40] : [40, 0]);
  });

  test("keeps its messages if the whole cluster is unreachable for a while", async () => {
    const { servers } = await started([near, far, far]);
    let received = 0;
    servers.client(1).subscribe("news", () => received++);
    const publisher = servers.client(0);
    await servers.run(100);
    for (const other of [1, 2]) {
      servers.simulation.network.cut(ip(0), ip(other));
    }
    publisher.publish("news", "");
    await servers.run(8000);
    servers.simulation.network.healAll();
    await servers.run(500);
    expect(received).toBe(1);
  });
});
