// The keys that the cluster, gateway and leafnodes blocks share have the same effect on each kind
// of link.

import { describe, expect, test } from "bun:test";
import { maxBacklogWaitMillis } from "../../../src/broker/connection/backlog-waits.ts";
import type { Connection } from "../../../src/broker/connection/connection.ts";
import { defaultGatewayOptions } from "../../../src/config/options/gateway-options.ts";
import { defaultOptions } from "../../../src/config/options/options.ts";
import { LinkListener } from "../../../src/links/link-listener.ts";
import { ConfiguredServers, ip } from "../../simulation/cluster/configured-servers.ts";
import type { SimulatedClient } from "../../simulation/host/simulated-client.ts";

/** The configuration of the server under test, with `keys` in its link block, and of its peer. */
const kinds: readonly (readonly [string, (keys: string) => string, string])[] = [
  [
    "a route",
    (keys): string => `cluster { name: c, port: 6222, ${keys} }`,
    `cluster { name: c, port: 6222, routes: ["nats://${ip(0)}:6222"] }`,
  ],
  [
    "a gateway",
    (keys): string => `gateway { name: a, port: 7222, ${keys} }`,
    `gateway { name: b, port: 7222, gateways: [{ name: a, url: "nats://${ip(0)}:7222" }] }`,
  ],
  [
    "a leaf node",
    (keys): string => `leafnodes { port: 7422, compression: off, ${keys} }`,
    `leafnodes { remotes: [{ url: "nats://${ip(0)}:7422" }] }`,
  ],
  [
    "a hub",
    (keys): string => `leafnodes { remotes: [{ url: "nats://${ip(1)}:7422" }], ${keys} }`,
    "leafnodes { port: 7422, compression: off }",
  ],
];

describe.each(kinds)("the connection to %s", (_name, own, peer) => {
  async function linked(
    config: string,
    peerConfig = peer,
  ): Promise<[ConfiguredServers, SimulatedClient]> {
    const servers = new ConfiguredServers();
    servers.start(1, peerConfig);
    servers.start(0, config);
    servers.client(1).subscribe("far", () => undefined);
    const publisher = servers.client(0);
    await servers.run(500);
    return [servers, publisher];
  }

  function links(servers: ConfiguredServers): readonly { connection: Connection }[] {
    const { cluster, gateways, leafnodes } = servers.at(0);
    return [...cluster.mesh.routes, ...gateways.mesh.outbound, ...leafnodes.leafnodes.joined];
  }

  /** How long after a silent partition the first link is closed. */
  async function closedAfter(config: string, bytes: number, maxMillis: number): Promise<number> {
    const [servers, publisher] = await linked(config);
    const before = links(servers);
    expect(before).not.toBeEmpty();
    servers.simulation.network.cut(ip(0), ip(1));
    publisher.publish("far", "x".repeat(bytes));
    return servers.millisUntil(
      () => before.some(({ connection }) => connection.isClosed),
      maxMillis,
    );
  }

  const never = Number.POSITIVE_INFINITY;

  test("is closed after its own write_deadline", async () => {
    expect(await closedAfter(own("write_deadline: 2s"), 600_000, 4000)).toBeWithin(2000, 3500);
    expect(await closedAfter(own("ping_max: 2"), 600_000, 4000)).toBe(never);
  });

  test("falls back to the top-level write_deadline", async () => {
    const config = `write_deadline: 2s\n${own("ping_max: 2")}`;
    expect(await closedAfter(config, 600_000, 4000)).toBeWithin(2000, 3500);
  });

  test("with write_timeout: retry stays open while the peer takes some bytes, and with close does not", async () => {
    const staysOpen = async (policy: string): Promise<boolean> => {
      const [servers, publisher] = await linked(
        own(`write_deadline: 1s, write_timeout: ${policy}`),
      );
      const before = links(servers);
      // One window of 256 KiB passes per round trip, so the backlog outlasts the deadline.
      servers.delay(2, 200);
      publisher.publishAll(["far", "far"], "x".repeat(1_000_000));
      await servers.run(3000);
      return before.every(({ connection }) => !connection.isClosed);
    };
    expect([await staysOpen("retry"), await staysOpen("close")]).toEqual([true, false]);
  });

  test("stays open at both ends while this server suspends its input", async () => {
    // At equal intervals, a PING of this server could just miss the peer's only chance.
    const pings = (interval: string): string => `ping_interval: "${interval}", ping_max: 1`;
    const [servers] = await linked(own(pings("500ms")), `${pings("1s")}\n${peer}`);
    const suspended = links(servers).map(({ connection }) => connection);
    expect(suspended).not.toBeEmpty();
    for (const connection of suspended) {
      connection.suspendInput();
    }
    await servers.run(maxBacklogWaitMillis);
    for (const connection of suspended) {
      connection.resumeInput();
    }
    await servers.run(3000);
    expect(suspended.filter(({ isClosed }) => isClosed).length).toBe(0);
  });

  test("is closed after ping_max unanswered pings, sent every ping_interval", async () => {
    expect(await closedAfter(own("ping_interval: 1s, ping_max: 1"), 1, 6000)).toBeWithin(
      1000,
      2100,
    );
    expect(await closedAfter(own("ping_interval: 1s, ping_max: 4"), 1, 6000)).toBeWithin(
      4000,
      5100,
    );
  });
});

test.each([
  [null, "0.0.0.0", { host: "192.0.2.7", port: 7222 }],
  [null, "127.0.0.1", { host: "127.0.0.1", port: 7222 }],
  ["one.example", "0.0.0.0", { host: "one.example", port: 7222 }],
  ["[2001:db8::1]:9", "0.0.0.0", { host: "2001:db8::1", port: 9 }],
])("with advertise %p and listening on %s, other servers dial %j", (advertise, host, expected) => {
  const servers = new ConfiguredServers();
  const { broker, host: ports } = servers.start(0, "port: 4222");
  const network = Object.assign(ports.network, {
    interfaceAddresses: () => ["127.0.0.1", "192.0.2.7"],
  });
  const listener = new LinkListener("gateway", {
    host: { network, log: ports.log },
    broker,
    serverOptions: () => defaultOptions,
    options: () => ({ ...defaultGatewayOptions, advertise, listen: { host, port: 7222 } }),
  });
  expect(listener.dialAddress).toEqual(expected);
});
