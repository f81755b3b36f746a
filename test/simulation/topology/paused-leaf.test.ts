// Tests that a hub cluster loses no queue message while a leaf node with a member is paused.

import { expect, test } from "bun:test";
import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";

const hub = `cluster { name: hub, port: 6222, routes: ["nats://${ip(0)}:6222"] }
  leafnodes { port: 7422, no_advertise: true }`;
const [paused, healthy] = [3, 4];

test("a queue group whose other leaf node also has a plain subscriber gets every message once", async () => {
  const servers = new ConfiguredServers();
  servers.delay(5, 1);
  for (const index of [0, 1, 2]) {
    servers.start(index, hub);
  }
  servers.start(paused, `leafnodes { remotes: [{ url: "nats://${ip(1)}:7422" }] }`);
  servers.start(healthy, `leafnodes { remotes: [{ url: "nats://${ip(2)}:7422" }] }`);
  const jobs: number[] = [];
  const copies: number[] = [];
  for (const index of [paused, healthy]) {
    servers.client(index).subscribe("jobs workers", ({ body }) => jobs.push(Number(body)));
  }
  servers.client(healthy).subscribe("jobs", ({ body }) => copies.push(Number(body)));
  const publisher = servers.client(0);
  await servers.run(2000);

  const machine = servers.simulation.machine(ip(paused));
  const sent = Array.from({ length: 120 }, (_, number) => number);
  machine.freeze();
  for (const number of sent) {
    publisher.publish("jobs", `${number}`);
    await servers.run(50);
  }
  machine.thaw();
  await servers.run(500);

  expect(jobs.toSorted((one, other) => one - other)).toEqual(sent);
  expect(copies).toEqual(sent);
});
