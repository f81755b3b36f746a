// Tests how often a cluster dials a gateway that rejects its credentials.

import { expect, test } from "bun:test";
import { ConfiguredServers, ip } from "./configured-servers.ts";

test("the servers of a cluster back off from a gateway that rejects their password", async () => {
  const world = new ConfiguredServers();
  world.delay(4, 3, 3);
  world.start(0, "gateway { name: east, port: 7222, authorization { user: g, password: g } }");
  for (const index of [1, 2, 3]) {
    world.start(
      index,
      `cluster { name: west, port: 6222, routes: ["nats://${ip(1)}:6222"] }
       gateway { name: west, port: 7222, gateways: [{ name: east, url: "nats://${ip(0)}:7222" }] }`,
    );
  }
  await world.run(5000);
  const rejections = world.complaints(1).filter((line) => /Authorization/.test(line));
  expect(rejections.length).toBeWithin(3, 25);
});
