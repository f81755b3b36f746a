import { expect, test } from "bun:test";
import { existsSync, mkdirSync, readdirSync } from "node:fs";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, wsconnect } from "@nats-io/transport-node";
import { connectAsync } from "mqtt";
import { createServer } from "../../../src/embedded/embedded-server.ts";
import { createCluster } from "../../../src/embedded/local-cluster.ts";
import { PortBlock } from "../../../src/host/network/port-block.ts";
import type { CreateClusterOptions } from "../../../types/index.d.ts";
import { temporaryDirectory } from "../../support/nats-stores/kept-stores.ts";
import { waitUntil } from "../../support/wait-until.ts";

interface Varz {
  readonly cluster: { readonly cluster_port: number };
  readonly jetstream: { readonly config: { readonly store_dir: string } };
}

async function varzOf(url: string | null): Promise<Varz> {
  return (await (await fetch(`${url}/varz`)).json()) as Varz;
}

function blockStartOf(port: number): number {
  return port - ((port - 20_100) % 200);
}

/** Blocks are taken in a cycle, so the next one is that which followed the latest before. */
function nextBlockStart(): number {
  const starts = Array.from({ length: 120 }, () => {
    using block = new PortBlock();
    return blockStartOf(block.listenOnNext((port) => port));
  });
  return starts[starts.indexOf(starts.at(-1) ?? 0) + 1] ?? 0;
}

async function clientOf(servers: string | string[]) {
  const connection = await connect({ servers });
  const { streams } = await jetstreamManager(connection, { checkAPI: false });
  const publish = async (): Promise<number> => (await jetstream(connection).publish("S")).seq;
  return { streams, publish, [Symbol.asyncDispose]: () => connection.close() };
}

test("a replicated stream works at once and while any member is down, and leaves no files", async () => {
  await using cluster = await createCluster();
  {
    await using client = await clientOf(cluster.urls);
    await client.streams.add({ name: "S", num_replicas: 3 });
  }
  for (const [at, member] of cluster.servers.entries()) {
    await member.stop();
    expect(member.isRunning).toBeFalse();
    await using client = await clientOf(cluster.urls);
    expect(await client.publish()).toBe(at + 1);
    await member.start();
  }
  const directory = (await varzOf(cluster.dashboardUrl)).jetstream.config.store_dir;
  expect(existsSync(directory)).toBeTrue();
  await cluster.stop();
  expect(existsSync(directory)).toBeFalse();
  await expect(cluster.servers[0]?.start()).rejects.toThrow("the cluster has been stopped");
});

test("neither another cluster nor a listener on port 0 gets the ports of a stopped member", async () => {
  await using cluster = await createCluster({ size: 2, jetStream: false });
  await Promise.all(cluster.servers.map((member) => member.stop()));
  // These are more blocks than there are, so the search passes the cluster's block.
  const taken = Array.from({ length: 100 }, () => {
    using block = new PortBlock();
    return Array.from({ length: 200 }, () => block.listenOnNext((port) => port));
  }).flat();
  for (const member of cluster.servers) {
    expect(taken).not.toContain(member.port);
    // The kernel assigns ports from here on.
    expect(member.port).toBeLessThan(32_768);
    await member.start();
  }
});

test.each<[name: string, optionsFor: (port: number) => CreateClusterOptions]>([
  ["port", (port) => ({ port })],
  ["httpPort", (port) => ({ httpPort: port })],
  ["websocket port", (port) => ({ config: `websocket { port: ${port}, no_tls: true }` })],
])("a cluster takes no free port from the block of its %s", async (_, optionsFor) => {
  const start = nextBlockStart();
  const options = optionsFor(start + 100);
  await using cluster = await createCluster({ size: 2, jetStream: false, ...options });
  expect(blockStartOf((await varzOf(cluster.dashboardUrl)).cluster.cluster_port)).not.toBe(start);
});

test("a cluster with a store directory keeps its streams for the next one", async () => {
  using store = temporaryDirectory();
  for (const sequence of [1, 2]) {
    await using cluster = await createCluster({ size: 2, jetStream: { storeDir: store.path } });
    await using client = await clientOf(cluster.urls);
    await client.streams.add({ name: "S", num_replicas: 2 });
    expect(await client.publish()).toBe(sequence);
  }
});

test("a cluster that is no quorum of the stored one is rejected", async () => {
  using store = temporaryDirectory();
  for (const name of ["n1", "n2", "n3", "n4"]) {
    mkdirSync(`${store.path}/${name}`);
  }
  await expect(createCluster({ size: 2, jetStream: { storeDir: store.path } })).rejects.toThrow(
    "use the size 4",
  );
});

test("a cluster that cannot start gives the reason", async () => {
  await using server = await createServer();
  await expect(createCluster({ port: server.port })).rejects.toMatchObject({ code: "EADDRINUSE" });
  await expect(createCluster({ size: 0 })).rejects.toThrow("from 2 to 9");
  await expect(createCluster({ config: "nonsense: 1" })).rejects.toThrow("unknown field");
});

test("servers with their own cluster blocks replicate without a store directory", async () => {
  const start = (name: string, routes: string) =>
    createServer({
      name,
      httpPort: 0,
      jetStream: true,
      config: `cluster { name: c, listen: "127.0.0.1:-1", routes: [${routes}] }`,
    });
  await using first = await start("a", "");
  const varz = await varzOf(first.monitorUrl);
  await using second = await start("b", `"nats://127.0.0.1:${varz.cluster.cluster_port}"`);
  await using client = await clientOf(second.url);
  const info = await waitUntil(
    "a stream",
    () => client.streams.add({ name: "S", num_replicas: 2 }).catch(() => null),
    20_000,
  );
  expect(info.cluster?.replicas).toHaveLength(1);
  await first.stop();
  expect(existsSync(varz.jetstream.config.store_dir)).toBeFalse();
});

const listeners = "websocket { port: -1, no_tls: true }\nmqtt { port: -1 }";

test("a member keeps its WebSocket and MQTT ports, and the system user locks no client out", async () => {
  await using cluster = await createCluster({ config: listeners });
  const [, , member] = cluster.servers;
  await member?.restart();
  await using browser = await wsconnect({ servers: member?.websocketUrl ?? "" });
  expect(browser.info?.server_name).toBe("n3");
  const device = await connectAsync(member?.mqttUrl ?? "", { username: "any", password: "any" });
  await device.endAsync();

  await using system = await connect({ servers: cluster.urls, ...cluster.systemUser });
  const reloaded = await system.request(`$SYS.REQ.SERVER.${system.info?.server_id}.RELOAD`);
  expect(reloaded.json()).toHaveProperty("server");
  const replies = await system.requestMany("$SYS.REQ.SERVER.PING", "", {
    strategy: "count",
    maxMessages: 3,
    maxWait: 10_000,
  });
  expect(await Array.fromAsync(replies)).toHaveLength(3);
  await using other = await connect({ servers: cluster.urls, user: "system", pass: "wrong" });
  await expect(other.request("$SYS.REQ.SERVER.PING")).rejects.toThrow("no responders");
});

test("a listener binds the clients' host unless its block names one", async () => {
  const config = 'websocket { port: -1, no_tls: true }\nmqtt { listen: "localhost:-1" }';
  await using server = await createServer({ config, jetStream: true });
  expect(server.websocketUrl).toMatch(/^ws:\/\/127\.0\.0\.1:[1-9]/);
  expect(server.mqttUrl).toMatch(/^mqtt:\/\/localhost:[1-9]/);
  await using plain = await createServer();
  expect([plain.websocketUrl, plain.mqttUrl]).toEqual([null, null]);
});

test.if(process.platform === "linux")(
  "a stopped cluster keeps no reserved descriptors",
  async () => {
    const openAfterStop = async (): Promise<number> => {
      await (await createCluster()).stop();
      return readdirSync("/proc/self/fd").length;
    };
    // Each member reserves hundreds. The runtime opens and closes a few of its own at any time.
    const first = await openAfterStop();
    expect(await openAfterStop()).toBeLessThan(first + 50);
  },
);
