// A server warns when another cluster runs a JetStream of its own in the same domain, and only
// then.

import { expect, test } from "bun:test";
import { ConfiguredServers, ip } from "./configured-servers.ts";

test("a cluster that shares the meta group causes no warning when it goes down", async () => {
  const servers = new ConfiguredServers();
  const common = "accounts { SYS {} }\nsystem_account: SYS\njetstream { store_dir: /data }\n";
  const gateways = `gateways: [{ name: east, url: "nats://${ip(0)}:7222" }]`;
  servers.start(0, `${common}gateway { name: east, port: 7222 }`);
  servers.start(1, `${common}gateway { name: west, port: 7222, ${gateways} }`);
  await servers.run(2000);
  expect(servers.at(0).gateways.mesh.sharesStreams("west")).toBe(true);
  servers.kill(1);
  await servers.run(6000);
  expect(servers.complaints(0).filter((line) => line.includes("stored twice"))).toEqual([]);
});
