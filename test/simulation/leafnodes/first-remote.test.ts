// Tests a server that starts without links, and so creates them only when a reload adds its first
// leaf node remote.

import { expect, test } from "bun:test";
import { ConfiguredServers, ip, monitorPort } from "../cluster/configured-servers.ts";

test("a reload connects a plain server to a hub, and its shutdown ends the link", async () => {
  const servers = new ConfiguredServers();
  const hub = servers.start(0, "leafnodes { port: 7422 }");
  const plain = `http: ${monitorPort}`;
  const leaf = servers.start(1, plain);
  let received = 0;
  servers.client(1).subscribe("news", () => received++);
  const publisher = servers.client(0);
  for (const path of ["/varz", "/healthz", "/routez", "/leafz", "/gatewayz", "/metrics"]) {
    expect(await servers.get(1, path)).toStartWith("HTTP/1.1 200");
  }
  expect(leaf.links).toBeNull();

  servers.reload(1, `${plain}, leafnodes { remotes: [{ url: "nats://${ip(0)}:7422" }] }`);
  await servers.run(1000);
  publisher.publish("news", "");
  await servers.run(100);
  expect(received).toBe(1);
  expect([...hub.leafnodes.leafnodes.joined]).toHaveLength(1);

  await servers.finish(leaf.stop());
  await servers.run(5000);
  expect([...hub.leafnodes.leafnodes.joined]).toHaveLength(0);
});
