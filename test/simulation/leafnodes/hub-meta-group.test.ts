// A leaf node that is connected before its hub has a meta group extends that group as soon as it
// exists.

import { expect, test } from "bun:test";
import { ConfiguredServers, ip } from "../cluster/configured-servers.ts";

const leaf = 2;
const accounts =
  "accounts { SYS { users: [{ user: sys, password: sys }] } }\nsystem_account: SYS\n";
const hub = `${accounts}jetstream { store_dir: /data }\nleafnodes { port: 7422, no_advertise: true }
  cluster { name: c, port: 6222, routes: ["nats://${ip(0)}:6222", "nats://${ip(1)}:6222"] }`;

test.each([50, 1100, 1350])(
  "a leaf node joins its hub's meta group at once when that forms %d ms after the link",
  async (millis) => {
    const servers = new ConfiguredServers();
    const groupOf = (index: number): string =>
      servers.at(index).jetStream.engine?.cluster?.identity.presentGroup ?? "";
    servers.delay(3, 1);
    servers.start(0, hub);
    await servers.run(100);
    servers.start(
      leaf,
      `${accounts}jetstream { store_dir: /data, extension_hint: will_extend }
      leafnodes { remotes: [{ url: "nats://sys:sys@${ip(0)}:7422", account: SYS }] }`,
    );
    await servers.run(millis);
    expect(servers.at(leaf).leafnodes.missedHubs).toEqual([]);
    servers.start(1, hub);
    expect(await servers.millisUntil(() => groupOf(0) !== "")).toBeLessThan(5000);
    expect(await servers.millisUntil(() => groupOf(leaf) === groupOf(0))).toBeLessThan(150);
  },
);
