// Tests an account's connection limit across servers that crash, restart or are cut off.

import { describe, expect, test } from "bun:test";
import type { SimulatedClient } from "../host/simulated-client.ts";
import { ConfiguredServers, ip } from "./configured-servers.ts";

const all = [0, 1, 2] as const;
const limit = 6;
const accounts = `accounts { A { users: [{ user: a, password: a }], limits { max_connections: ${limit} } } }\n`;
const routed = (): string =>
  `${accounts}cluster { name: c, port: 6222, routes: [${all.map((index) => `nats://${ip(index)}:6222`)}] }`;
const gateways = all.map((index) => `{ name: c${index}, url: "nats://${ip(index)}:7222" }`);
const regional = (index: number): string =>
  `${accounts}gateway { name: c${index}, port: 7222, gateways: [${gateways}] }`;

/** Fills the account with two clients on each server. Those of server 0 reconnect to `next.at`. */
async function full(configOf: (index: number) => string): Promise<{
  readonly servers: ConfiguredServers;
  readonly next: { at: number };
  readonly staying: readonly SimulatedClient[];
}> {
  const servers = new ConfiguredServers();
  for (const index of all) {
    servers.start(index, configOf(index));
  }
  servers.delay(all.length, 2);
  await servers.run(1000);
  const next = { at: 0 };
  for (const client of [0, 1].map(() => servers.client(() => next.at, "a"))) {
    client.reconnectMillis = 500;
  }
  const staying = [1, 1, 2, 2].map((index) => servers.client(index, "a"));
  await servers.run(2000);
  return { servers, next, staying };
}

function countsOn(servers: ConfiguredServers, indexes: readonly number[]): readonly number[] {
  return indexes.map((index) => servers.at(index).accounts.find("A")?.connections ?? 0);
}

function wereKept(clients: readonly SimulatedClient[]): boolean {
  return clients.every(({ isConnected, connections }) => isConnected && connections === 1);
}

describe.each([
  ["a cluster", routed, 1000],
  ["a supercluster", regional, 25_000],
])("in %s", (_name, configOf, maxMillis) => {
  test("the clients of a killed server get its share of the limit", async () => {
    const { servers, next, staying } = await full(configOf);
    next.at = 1;
    servers.kill(0);
    await servers.run(maxMillis);
    expect([countsOn(servers, [1, 2]), wereKept(staying)]).toEqual([[4, 2], true]);
  });

  test("the clients of a restarted server return, and no others are closed", async () => {
    const { servers, staying } = await full(configOf);
    servers.kill(0);
    servers.start(0);
    await servers.run(8000);
    expect([countsOn(servers, all), wereKept(staying)]).toEqual([[2, 2, 2], true]);
  });

  test("a client that a restarted server admits beyond the limit is the one that is closed", async () => {
    const { servers, next, staying } = await full(configOf);
    next.at = 1;
    servers.kill(0);
    await servers.run(maxMillis + 2000);
    servers.client(0, "a").reconnectMillis = 1;
    servers.start(0);
    await servers.run(8000);
    expect([countsOn(servers, all), wereKept(staying)]).toEqual([[0, 4, 2], true]);
  });

  test("the limit holds while all servers are up and quiet", async () => {
    const { servers } = await full(configOf);
    const refused = servers.client(1, "a");
    refused.reconnectMillis = 1000;
    await servers.run(60_000);
    expect(refused.errors).toHaveLength(refused.connections);
  });

  test("each side of a partition may use the limit, and only the added clients are closed after it", async () => {
    const { servers, staying } = await full(configOf);
    const { network } = servers.simulation;
    network.cut(ip(0), ip(1));
    network.cut(ip(0), ip(2));
    await servers.run(25_000);
    for (const index of [0, 0, 0, 0, 0, 1, 2]) {
      servers.client(index, "a").reconnectMillis = 60_000;
    }
    await servers.run(2000);
    expect(countsOn(servers, all)).toEqual([limit, 3, 3]);
    network.healAll();
    await servers.run(20_000);
    expect([countsOn(servers, all), wereKept(staying)]).toEqual([[2, 2, 2], true]);
  });
});
