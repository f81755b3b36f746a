// A server at a public address dials a cluster whose routes need no login.

import { expect, test } from "bun:test";
import { Server } from "../../../src/server/server.ts";
import { configured } from "../../unit/config/loading.ts";
import { ConfiguredServers, ip } from "./configured-servers.ts";

const login = "authorization { token: t }\n";
const publicAddress = "203.0.113.1";

function cluster(routes: readonly string[], more = ""): string {
  const urls = routes.map((host) => `"nats://${host}:6222"`);
  return `cluster { name: c, port: 6222, routes: [${urls}], ${more} }`;
}

async function dialled(config: string, address = publicAddress): Promise<ConfiguredServers> {
  const servers = new ConfiguredServers();
  servers.simulation.network.names.set("pods", [ip(1), ip(2)]);
  servers.start(0, config);
  const host = servers.simulation.machine(address).begin();
  void new Server(configured(cluster([`r:p@${ip(0)}`])), host).start();
  await servers.run(3000);
  return servers;
}

function peers(servers: ConfiguredServers): number {
  return servers.at(0).cluster.mesh.routedIds.length;
}

test.each([[[ip(1)]], [["pods", "not-yet"]], [["100.64.0.2", "[fd00::2]"]]])(
  "it is rejected if clients need a login and the routes are %j",
  async (routes) => {
    const servers = await dialled(login + cluster(routes));
    expect(peers(servers)).toBe(0);
    expect(servers.complaints(0)).toContainEqual(
      expect.stringMatching(/public address 203\.0\.113\.1.*set authorization or tls/),
    );
  },
);

test.each([
  ["clients need no login", cluster([ip(1)])],
  ["the server is a seed", login + cluster([])],
  ["a route is public", login + cluster([ip(1), "198.51.100.1"])],
  ["no route resolves", login + cluster(["not-yet"])],
  ["it has the password", login + cluster([ip(1)], "authorization { user: r, password: p }")],
])("it joins if %s", async (_, config) => {
  expect(peers(await dialled(config))).toBe(1);
});

test("a server at another private address joins", async () => {
  expect(peers(await dialled(login + cluster([ip(1)]), "192.168.7.7"))).toBe(1);
});

test("it is disconnected when the first route resolves to a private address", async () => {
  const servers = await dialled(login + cluster(["not-yet"]));
  servers.simulation.network.names.set("not-yet", [ip(1)]);
  await servers.run(3000);
  expect(peers(servers)).toBe(0);
});

test("it is disconnected by a reload that adds a login, and joins once it is listed", async () => {
  const servers = await dialled(cluster([ip(1)]));
  servers.reload(0, login + cluster([ip(1)]));
  await servers.run(3000);
  expect(peers(servers)).toBe(0);
  servers.reload(0, login + cluster([ip(1), publicAddress]));
  await servers.run(3000);
  expect(peers(servers)).toBe(1);
});
