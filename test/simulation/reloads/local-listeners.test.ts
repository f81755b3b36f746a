// Reloads that change whether a listener without a host belongs on loopback.

import { expect, test } from "bun:test";
import { ConfiguredServers } from "../cluster/configured-servers.ts";

const open = "host: 127.0.0.1\nleafnodes { port: 7422 }\n";
const login = "authorization { token: t }";

async function started(config: string): Promise<ConfiguredServers> {
  const servers = new ConfiguredServers();
  servers.start(0, config);
  await servers.run(10);
  return servers;
}

test("a reload can add a login, and a loopback listener then stays where it is", async () => {
  const servers = await started(open);
  servers.reload(0, open + login);
  const { authorization, leafnodes } = servers.at(0).options;
  expect([authorization.token, leafnodes?.listen?.host]).toEqual(["t", "127.0.0.1"]);
  expect(servers.complaints(0)).toEqual([
    "The leafnodes port stays on 127.0.0.1 until a restart, and then listens on all interfaces unless its block sets host",
  ]);
  servers.reload(0, open);
  expect(servers.at(0).options.authorization.token).toBeNull();
});

test("a reload cannot remove the login of a listener that is public because of it", async () => {
  const servers = await started(open + login);
  expect(() => servers.reload(0, open)).toThrow(
    "host: old=0.0.0.0, new=127.0.0.1; the leafnodes port would stay open to the network: restart to move it to 127.0.0.1, or set host: 0.0.0.0 in its block",
  );
  servers.reload(0, open.replace("7422", "7422, host: 0.0.0.0"));
  expect(servers.at(0).options.authorization.token).toBeNull();
});

test("a route to another machine needs a restart if the route port is on loopback", async () => {
  const cluster = (routes: string): string =>
    `host: 127.0.0.1\ncluster { name: c, port: 6222, routes: [${routes}] }`;
  const servers = await started(cluster(""));
  expect(() => servers.reload(0, cluster('"nats://10.0.0.2:6222"'))).toThrow(
    "cluster host: old=127.0.0.1, new=0.0.0.0",
  );
});
