// Routes, gateways and leaf node connections form quickly, and are complete within two seconds of a
// restart or of the end of a partition.

import { describe, expect, test } from "bun:test";
import { examineServer } from "../../../src/doctor/server-examination.ts";
import { ConfiguredServers, ip } from "./configured-servers.ts";

const healMillis = 2000;
const three = [0, 1, 2];
const four = [0, 1, 2, 3];

function clusterOf(routes: readonly string[], more = ""): string {
  const urls = routes.map((host) => `"nats://${host}:6222"`).join(", ");
  return `cluster { name: c, port: 6222, routes: [${urls}], ${more} }\n`;
}

/** The first server has no routes, and the others know only the first. */
async function withOneSeed(seed = 1): Promise<ConfiguredServers> {
  const servers = new ConfiguredServers(seed);
  servers.delay(3, 1, 3);
  for (const index of three) {
    servers.start(index, clusterOf(index === 0 ? [] : [ip(0)]));
  }
  expect(await servers.millisUntil(() => servers.isMeshed(three))).toBeLessThan(500);
  await servers.run(1500);
  return servers;
}

describe("routes", () => {
  test.each([10, 3000, 100_000])(
    "are complete after each step of a rolling restart with %d ms of downtime",
    async (downMillis) => {
      const servers = await withOneSeed();
      for (const index of [0, 1, 2, 1]) {
        servers.kill(index);
        await servers.run(downMillis);
        servers.start(index);
        expect(await servers.millisUntil(() => servers.isMeshed(three))).toBeLessThan(1200);
      }
    },
  );

  test("without a pool are stable after two distant servers have dialled each other at once", async () => {
    const servers = new ConfiguredServers();
    servers.delay(2, 75);
    for (const index of [0, 1]) {
      servers.start(index, clusterOf([ip(1 - index)], "pool_size: -1"));
    }
    await servers.run(1000);
    const [route] = servers.at(0).cluster.mesh.routes;
    await servers.run(healMillis);
    expect(route?.isProven).toBe(true);
    expect(servers.at(0).cluster.mesh.routes.map((one) => one === route)).toEqual([true]);
  });

  test("are complete after a machine reboots without closing its connections", async () => {
    const servers = await withOneSeed();
    for (const index of three) {
      servers.losePower(index);
      await servers.run(300);
      servers.start(index);
      expect(await servers.millisUntil(() => servers.isMeshed(three))).toBeLessThan(healMillis);
      await servers.run(3000);
    }
  });

  test.each([61_000, 75_000, 200_000])(
    "that were only learned return after a silent partition of %d ms, even without the seed",
    async (cutMillis) => {
      const servers = await withOneSeed();
      servers.kill(0);
      servers.simulation.network.cut(ip(1), ip(2));
      await servers.run(cutMillis);
      servers.simulation.network.healAll();
      await servers.run(healMillis);
      expect(servers.isMeshed([1, 2])).toBe(true);
    },
  );

  test.each(["", "pool_size: -1, compression: off", "compression: s2_fast"])(
    "that both servers dial at the same moment keep one connection (%s)",
    async (more) => {
      for (const seed of [1, 2, 3, 4]) {
        const servers = new ConfiguredServers(seed);
        servers.delay(2, 5);
        servers.start(0, clusterOf([ip(1)], more));
        servers.start(1, clusterOf([ip(0)], more));
        const hasRoute = (index: number): boolean =>
          servers.at(index).cluster.mesh.routes.length > 0;
        await servers.millisUntil(() => hasRoute(0) && hasRoute(1));
        const isLost = await servers.millisUntil(() => !(hasRoute(0) && hasRoute(1)), 300);
        expect([isLost, servers.isMeshed([0, 1])]).toEqual([Number.POSITIVE_INFINITY, true]);
      }
    },
  );

  test("to a server that is down are retried quickly at first, then once a second", async () => {
    const servers = new ConfiguredServers();
    servers.simulation.machine(ip(1)).begin();
    servers.start(0, `connect_error_reports: 1\n${clusterOf([ip(1)])}`);
    await servers.run(200);
    const early = servers.complaints(0).length;
    await servers.run(10_000);
    expect(early).toBeGreaterThanOrEqual(4);
    expect(servers.complaints(0).length - early).toBeWithin(10, 17);
  });
});

describe("a single route URL that covers all servers", () => {
  const jetStream = "jetstream { store_dir: /data }\n";
  const groupOf = (servers: ConfiguredServers, index: number): string =>
    servers.at(index).jetStream.engine?.cluster?.identity.presentGroup ?? "";
  const ways: readonly (readonly [string, (servers: ConfiguredServers) => void])[] = [
    [
      "a name with several addresses",
      ({ simulation }): void => void simulation.network.names.set("peers", four.map(ip)),
    ],
    [
      "a load balancer",
      ({ simulation: { network, random } }): void => {
        network.names.set("peers", ["10.0.9.9"]);
        network.balancers.set("10.0.9.9", () => ip(random.below(4)));
      },
    ],
  ];

  describe.each(ways)("through %s", (_name, arrange) => {
    test.each(["", "pool_size: -1"])("connects servers that start together (%s)", async (more) => {
      for (const seed of [1, 2, 3]) {
        const servers = new ConfiguredServers(seed);
        arrange(servers);
        servers.delay(4, 1, 2);
        for (const index of four) {
          servers.start(index, clusterOf(["peers"], more));
        }
        expect(await servers.millisUntil(() => servers.isMeshed(four))).toBeLessThan(healMillis);
      }
    });

    test("does not let the first server bootstrap a meta group alone", async () => {
      const servers = new ConfiguredServers();
      arrange(servers);
      for (const index of four) {
        servers.simulation.machine(ip(index)).begin();
      }
      servers.start(0, jetStream + clusterOf(["peers"]));
      await servers.run(10_000);
      expect(groupOf(servers, 0)).toBe("");
      for (const index of [3, 2, 1]) {
        servers.start(index, jetStream + clusterOf(["peers"]));
      }
      await servers.run(5000);
      expect(groupOf(servers, 0)).not.toBe("");
      expect(new Set(four.map((index) => groupOf(servers, index))).size).toBe(1);
    });
  });

  test("finds a server whose address is added to the name later", async () => {
    const servers = new ConfiguredServers();
    const { names } = servers.simulation.network;
    names.set("peers", [ip(0)]);
    servers.start(0, jetStream + clusterOf(["peers"]));
    servers.start(1, clusterOf([]));
    await servers.run(5000);
    expect(groupOf(servers, 0)).toBe("");
    names.set("peers", [ip(0), ip(1)]);
    expect(await servers.millisUntil(() => servers.isMeshed([0, 1]))).toBeLessThan(healMillis);
  });

  test("a server whose only route is its own IP address bootstraps at once", async () => {
    const servers = new ConfiguredServers();
    servers.start(0, jetStream + clusterOf([ip(0)]));
    expect(await servers.millisUntil(() => groupOf(servers, 0) !== "")).toBeLessThan(healMillis);
  });
});

describe("a peer that is up but not linked", () => {
  /** What each of the four reports says of server `index`. */
  async function reportsOf(servers: ConfiguredServers, index: number): Promise<string[]> {
    const bodyOf = async (path: string): Promise<string> =>
      (await servers.get(index, path)).split("\r\n\r\n")[1] ?? "";
    const client = { get: async (url: string) => ({ status: 200, body: await bodyOf(url) }) };
    const diagnostics = await Array.fromAsync(examineServer(client, "", 0));
    const metrics = (await servers.get(index, "/metrics")).match(
      /^midge_missing_\w+\{.*\} [1-9]/gm,
    );
    return [
      servers
        .complaints(index)
        .filter((line) => line.startsWith("No "))
        .join(),
      (await servers.get(index, "/healthz?details=1")).replace(/^\S+ (\d+).*\r\n\r\n/s, "$1 "),
      (metrics ?? []).map((line) => line.replace(/\{.*\}/, "")).join(),
      diagnostics
        .filter(({ severity }) => severity !== "note")
        .map(({ problem }) => problem)
        .join(),
    ];
  }

  test("is reported on both sides of a missing route, until the route is back", async () => {
    const servers = new ConfiguredServers();
    servers.simulation.network.cut(ip(1), ip(2));
    for (const index of three) {
      servers.start(index, `http: 8222\n${clusterOf([ip(0)])}`);
    }
    await servers.run(3000);
    for (const [index, other] of [
      [1, 2],
      [2, 1],
    ] as const) {
      const problem = `No route to server "s${other}" at ${ip(other)}:6222, although other servers are connected to it`;
      expect(await reportsOf(servers, index)).toEqual([
        problem,
        `503 {"status":"error","errors":[{"type":"CONNECTION","error":${JSON.stringify(problem)}}]}`,
        "midge_missing_routes 1",
        problem,
      ]);
      expect(await servers.get(index, "/healthz")).toStartWith("HTTP/1.1 200");
    }
    servers.simulation.network.healAll();
    await servers.run(healMillis);
    expect((await reportsOf(servers, 1)).slice(1)).toEqual(['200 {"status":"ok"}', "", ""]);
  });

  test("is reported if its cluster cannot be dialled back", async () => {
    const servers = new ConfiguredServers();
    const first = `gateways: [{ name: g0, url: "nats://${ip(0)}:7222" }]`;
    servers.start(0, "http: 8222\ngateway { name: g0, port: 7222 }");
    servers.start(1, `gateway { name: g1, port: 7222, advertise: "${ip(1)}:1", ${first} }`);
    await servers.run(3000);
    const problem = 'No outbound gateway to cluster "g1", although it is connected to this server';
    expect(await reportsOf(servers, 0)).toEqual([
      problem,
      expect.stringMatching(/^503 .*No outbound gateway/),
      "midge_missing_gateways 1",
      problem,
    ]);
  });

  test("is not confused with a server that is down", async () => {
    const servers = await withOneSeed();
    servers.kill(2);
    await servers.run(50);
    expect([0, 1].flatMap((index) => servers.at(index).cluster.mesh.missing)).toEqual([]);
  });
});

describe("gateways", () => {
  /** Three clusters of one server. Only the first is configured anywhere. */
  async function supercluster(): Promise<[ConfiguredServers, () => boolean]> {
    const servers = new ConfiguredServers();
    for (const index of three) {
      const first = `gateways: [{ name: g0, url: "nats://${ip(0)}:7222" }]`;
      servers.start(index, `gateway { name: g${index}, port: 7222, ${first} }`);
    }
    const isComplete = (): boolean =>
      three.every((index) => {
        const ids = servers.at(index).gateways.mesh.outbound.map(({ info }) => info.serverId);
        return three.every((other) => other === index || ids.includes(servers.at(other).id));
      });
    expect(await servers.millisUntil(isComplete)).toBeLessThan(100);
    await servers.run(1500);
    return [servers, isComplete];
  }

  test.each(["kill", "losePower"] as const)("are complete after a restart (%s)", async (end) => {
    const [servers, isComplete] = await supercluster();
    for (const index of three) {
      servers[end](index);
      await servers.run(5000);
      servers.start(index);
      expect(await servers.millisUntil(isComplete)).toBeLessThan(healMillis);
    }
  });

  test("are learned by clusters that dialled different servers before those had a route", async () => {
    const servers = new ConfiguredServers();
    servers.simulation.network.cut(ip(0), ip(1));
    for (const index of [0, 1]) {
      servers.start(index, `${clusterOf([ip(0)])}gateway { name: c, port: 7222 }`);
      const known = `gateways: [{ name: c, url: "nats://${ip(index)}:7222" }]`;
      servers.start(index + 2, `gateway { name: g${index}, port: 7222, ${known} }`);
    }
    await servers.run(500);
    servers.simulation.network.healAll();
    await servers.run(healMillis);
    expect(four.map((index) => servers.at(index).gateways.mesh.outbound.length)).toEqual([
      2, 2, 2, 2,
    ]);
  });

  test("are learned again by a restarted server whose first route is closed as a duplicate", async () => {
    const servers = new ConfiguredServers();
    servers.delay(3, 4, 3);
    for (const index of [0, 1]) {
      const routes = clusterOf([ip(0), ip(1)], "pool_size: 1");
      servers.start(index, `${routes}gateway { name: c, port: 7222 }`);
    }
    const known = `gateways: [{ name: c, url: "nats://${ip(1)}:7222" }]`;
    servers.start(2, `gateway { name: d, port: 7222, ${known} }`);
    // For some of these pauses, both servers dial at the same moment.
    for (let downMillis = 0; downMillis < 60; downMillis += 2) {
      await servers.run(1200);
      servers.kill(0);
      await servers.run(downMillis);
      const { gateways } = servers.start(0);
      const isLinked = (): boolean => gateways.mesh.outbound.length === 1;
      expect(await servers.millisUntil(isLinked)).toBeLessThan(healMillis);
    }
  });

  test("that were only learned return after a silent partition", async () => {
    const [servers, isComplete] = await supercluster();
    servers.simulation.network.cut(ip(1), ip(2));
    await servers.run(130_000);
    expect(isComplete()).toBe(false);
    servers.simulation.network.healAll();
    expect(await servers.millisUntil(isComplete)).toBeLessThan(healMillis);
  });
});

test.each(["kill", "losePower"] as const)(
  "a leaf node reconnects after its hub restarts (%s)",
  async (end) => {
    const servers = new ConfiguredServers();
    servers.start(0, "leafnodes { port: 7422 }");
    servers.start(1, `leafnodes { remotes: [{ url: "nats://${ip(0)}:7422" }] }`);
    const isLinked = (): boolean => [...servers.at(0).leafnodes.leafnodes.joined].length === 1;
    for (const downMillis of [10, 700, 5300, 20_900]) {
      await servers.run(3000);
      servers[end](0);
      await servers.run(downMillis);
      servers.start(0);
      expect(await servers.millisUntil(isLinked)).toBeLessThan(1500);
    }
  },
);
