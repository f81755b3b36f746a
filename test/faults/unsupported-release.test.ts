// Links real servers of unsupported releases to the server under test. Routes and hubs of 1.11 are
// refused by their INFO. Gateways and leaf nodes name no release, so they are refused only below
// the lowest protocol level, as in 1.9.

import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect } from "@nats-io/transport-node";
import { freePorts } from "../support/held-ports.ts";
import {
  openPreviousRelease,
  type PreviousRelease,
  previousReleaseProblem,
} from "../support/previous-release.ts";
import { eventually, field, Probe } from "../support/renaming/probe.ts";
import { clusterBlock, ServerCluster } from "../support/server-cluster.ts";
import { runProgram, ServerProcess, serverCommand } from "../support/server-process.ts";

/** The last commits of 1.11 and 1.9. */
const release = "a1602891";
const lowLevelRelease = "7b1b5277";
const limitMillis = 60_000;
const reason = "a release of Midge older than 2.0";
const advice =
  "stop all servers, replace their executables and start them again, or upgrade every server to 2.0 first";
const systemAccount = "accounts { $SYS { users: [{ user: sys, password: sys }] } }";

let old: PreviousRelease;
let lowLevel: PreviousRelease;

function start(config: string, command = serverCommand()): Promise<ServerProcess> {
  return ServerProcess.start({ config, command, monitoring: true, limitMillis });
}

async function withClient<T>(
  server: ServerProcess,
  use: (client: Probe) => Promise<T>,
): Promise<T> {
  await using connection = await connect({ servers: server.url });
  return await use(new Probe(connection));
}

function untilRefused(server: ServerProcess, name: string): Promise<unknown> {
  const line = `Server "${name}" was refused, because it runs ${reason}: ${advice}`;
  return eventually(`the refusal of ${name}`, () => server.log().includes(line));
}

async function untilUnhealthy(server: ServerProcess, names: string, problem = ""): Promise<void> {
  const text = `${problem}refused for running ${reason}: ${names}; ${advice}`;
  await eventually(text, async () => {
    const response = await fetch(`http://127.0.0.1:${server.monitoringPort}/healthz`);
    return response.status === 503 && (await response.text()).includes(text);
  });
}

function untilHealthy(server: ServerProcess): Promise<unknown> {
  return eventually("health", async () => (await server.page("/healthz"))["status"] === "ok");
}

async function upgrade(cluster: ServerCluster, at: number): Promise<ServerProcess> {
  await cluster.stop(at, "SIGTERM");
  return await cluster.start(at, serverCommand());
}

function leafConfig(port: number, jetStream: string): string {
  return `server_name: leaf, jetstream { store_dir: js, ${jetStream} }, ${systemAccount}
    leafnodes { remotes: [
      { url: "nats://127.0.0.1:${port}" }
      { url: "nats://sys:sys@127.0.0.1:${port}", account: "$SYS" }
    ] }`;
}

/** Starts two servers, of which the first accepts leaf nodes. */
async function startHub(port: number, command: readonly string[]): Promise<ServerCluster> {
  const config = (at: number): string =>
    `${systemAccount}\n${at === 0 ? `leafnodes { listen: "127.0.0.1:${port}" }` : ""}`;
  const hub = new ServerCluster({ names: ["hub", "other"], command, config });
  await hub.startAll();
  await hub.untilHealthy();
  return hub;
}

function first({ servers: [server] }: ServerCluster): ServerProcess {
  if (server === undefined) {
    throw new Error("the cluster has not started");
  }
  return server;
}

describe.skipIf(previousReleaseProblem(lowLevelRelease) !== null)("earlier releases", () => {
  beforeAll(async () => {
    old = await openPreviousRelease(release);
    lowLevel = await openPreviousRelease(lowLevelRelease);
  });
  afterAll(() => {
    old[Symbol.dispose]();
    lowLevel[Symbol.dispose]();
  });

  test("a rolling upgrade stops at the first server, and the last old server harms no other", async () => {
    await using cluster = new ServerCluster({ command: old.command });
    await cluster.startAll();
    const publish = (server: ServerProcess): Promise<unknown> =>
      withClient(server, async (client) => {
        await client.api("STREAM.CREATE.S", { name: "S", num_replicas: 3 });
        const reply = await client.request("S", "", { "Nats-Msg-Id": crypto.randomUUID() });
        return field(reply.json(), "seq");
      });
    expect(await publish(first(cluster))).toBe(1);
    await cluster.untilHealthy();

    const upgraded = await upgrade(cluster, 2);
    await untilUnhealthy(upgraded, "n0, n1");
    await untilRefused(upgraded, "n0");
    await untilRefused(first(cluster), "n0");
    expect(await upgraded.page("/routez")).toMatchObject({ num_routes: 0 });
    expect(await upgraded.page("/healthz?js-enabled-only=true")).toEqual({ status: "ok" });
    expect(await publish(first(cluster))).toBe(2);

    const second = await upgrade(cluster, 1);
    await Promise.all([upgraded, second].map(untilHealthy));
    expect(await publish(upgraded)).toBe(3);
    const monitoring = `http://127.0.0.1:${upgraded.monitoringPort}`;
    const { stdout } = await runProgram(["doctor", monitoring], upgraded.directory, limitMillis);
    const findings = stdout.replace(/\s+/g, " ");
    expect(findings).toContain(`server 'n0': it was refused, because it runs ${reason}`);
    expect(findings).toContain(advice);
    expect(findings).not.toContain("server 'n1': it was refused");
    expect(upgraded.log().split('Server "n0" was refused')).toHaveLength(2);

    await upgrade(cluster, 0);
    await cluster.untilHealthy();
    expect(await publish(first(cluster))).toBe(4);
  }, 300_000);

  test("a server with an empty store forms no meta group beside an old cluster", async () => {
    await using cluster = new ServerCluster({ names: ["old", "new"] });
    await cluster.start(0, old.command);
    const server = await cluster.start(1);
    await untilUnhealthy(server, "old");
    expect(field(await server.page("/jsz"), "meta_cluster.leader")).toBeFalsy();
  }, 300_000);

  test("a server without JetStream is unhealthy only while most of its cluster is refused", async () => {
    const ports = freePorts(3);
    const config = (at: number): string => `server_name: n${at}\n${clusterBlock(ports[at], ports)}`;
    await using _old = await start(config(0), old.command);
    await using server = await start(config(1));
    await untilUnhealthy(server, "n0");
    await using _other = await start(config(2));
    await untilHealthy(server);
  }, 300_000);

  test("a rolling upgrade stops at the first server even if its gateways give it a quorum", async () => {
    const [farPort, ...ports] = freePorts(3);
    // The other cluster reaches this one only through n1.
    const near = `127.0.0.1:${ports[1]}`;
    const config = (at: number): string => `${systemAccount}
      gateway { name: c, listen: "127.0.0.1:${ports[at]}", advertise: "${near}"
        gateways: [{ name: far, url: "nats://127.0.0.1:${farPort}" }] }`;
    await using cluster = new ServerCluster({ names: ["n0", "n1"], command: old.command, config });
    await using far = await start(
      `server_name: far0, jetstream { store_dir: js }, ${systemAccount}
      cluster { name: far, listen: "127.0.0.1:-1" }
      gateway { name: far, listen: "127.0.0.1:${farPort}", gateways: [{ name: c, url: "nats://${near}" }] }`,
      old.command,
    );
    await cluster.startAll();
    await cluster.untilHealthy();
    await using system = await connect({ servers: far.url, user: "sys", pass: "sys" });
    await eventually("the leadership of far0", async () => {
      const isLeading = field(await far.page("/jsz"), "meta_cluster.leader") === "far0";
      if (!isLeading) {
        await system.request("$JS.API.META.LEADER.STEPDOWN", '{"placement":{"cluster":"far"}}');
      }
      return isLeading;
    });
    const upgraded = await upgrade(cluster, 1);
    await eventually("a meta leader", async () =>
      field(await upgraded.page("/jsz"), "meta_cluster.leader"),
    );
    await untilUnhealthy(upgraded, "n0", "No route to a quorum of the cluster: ");
    expect(await upgraded.page("/healthz?js-enabled-only=true")).toEqual({ status: "ok" });
    await upgrade(cluster, 0);
    await cluster.untilHealthy();
  }, 300_000);

  test("a cluster across a gateway is refused by its heartbeat, and does not vote", async () => {
    const ports = freePorts(2);
    const names = ["east", "west"];
    using cleanup = new DisposableStack();
    const directory = mkdtempSync(join(tmpdir(), "midge-test-"));
    cleanup.defer(() => rmSync(directory, { recursive: true }));
    const gateways = names.map(
      (name, at) => `{ name: ${name}, url: "nats://127.0.0.1:${ports[at]}" }`,
    );
    const config = (at: number): string => `server_name: ${names[at]}0
      jetstream { store_dir: ${JSON.stringify(`${directory}/${at}`)} }, ${systemAccount}
      cluster { name: ${names[at]}, listen: "127.0.0.1:-1" }
      gateway { name: ${names[at]}, listen: "127.0.0.1:${ports[at]}", gateways: [${gateways}] }`;
    await using east = await start(config(0), lowLevel.command);
    {
      await using west = await start(config(1), lowLevel.command);
      await Promise.all([east, west].map(untilHealthy));
    }
    await using west = await start(config(1));
    await untilUnhealthy(west, "east0");
    await eventually("the end of the gateways", async () =>
      Bun.deepEquals((await west.page("/gatewayz"))["outbound_gateways"], {}),
    );
    expect(field(await west.page("/jsz"), "meta_cluster.leader")).toBeFalsy();
  }, 300_000);

  test("a leaf node is refused only if it shares the hub's JetStream", async () => {
    const [port = 0] = freePorts(1);
    await using hub = await startHub(port, serverCommand());
    {
      await using _extending = await start(
        leafConfig(port, "extension_hint: will_extend"),
        lowLevel.command,
      );
      await untilRefused(first(hub), "leaf");
      await eventually("the end of the links", async () => {
        return (await first(hub).page("/leafz"))["leafnodes"] === 0;
      });
      await hub.untilHealthy();
    }
    await using leaf = await start(leafConfig(port, "domain: edge"), lowLevel.command);
    await withClient(leaf, (client) => client.api("STREAM.CREATE.E", { name: "E" }));
    const reply = await withClient(first(hub), (client) =>
      client.request("$JS.edge.API.STREAM.INFO.E"),
    );
    expect(reply.json<object>()).toMatchObject({ config: { name: "E" } });
  }, 300_000);

  test("a hub is refused only by a leaf node that would share its JetStream", async () => {
    const [port = 0] = freePorts(1);
    await using _hub = await startHub(port, old.command);
    {
      await using extending = await start(leafConfig(port, "extension_hint: will_extend"));
      await untilUnhealthy(extending, "hub");
    }
    await using leaf = await start(leafConfig(port, "domain: edge"));
    await eventually("both links", async () => (await leaf.page("/leafz"))["leafnodes"] === 2);
    await untilHealthy(leaf);
  }, 300_000);
});
