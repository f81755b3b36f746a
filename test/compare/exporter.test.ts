// Compares /metrics with prometheus-nats-exporter on nats-server: the metric names, their labels,
// and the sums over a cluster that dashboards show. NATS_EXPORTER names the exporter's executable.

import { expect, test } from "bun:test";
import { AckPolicy, jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { ServerMesh } from "../support/server-mesh.ts";
import { ServerProcess, serverCommand } from "../support/server-process.ts";
import { waitUntil } from "../support/wait-until.ts";
import { hasReference, referenceCommand, skipNote } from "./both-servers.ts";

const exporter: string = process.env["NATS_EXPORTER"] ?? "";
const canRun: boolean = hasReference && exporter !== "";
const note: string = exporter === "" ? " (skipped: NATS_EXPORTER is not set)" : skipNote;
const collectors: readonly string[] =
  "-varz -connz -routez -subz -leafz -gatewayz -accstatz -accountz -jsz=all -healthz -healthz_js_enabled_only -healthz_js_server_only".split(
    " ",
  );

/** The metrics whose sums must be equal. The others measure time, resources or internal traffic. */
const exact = /^(?:jetstream_|gnatsd_healthz|gnatsd_connz_(?:num_c|total|offset|limit))/;
const inexact = /_seconds$|_duration_ns$|^jetstream_server_max_/;

/** The metrics that docs/metrics.md lists as absent. */
const absent = /^gnatsd_accountz_(?:limit_|expired|complete)/;

interface Metric {
  labels: string;
  sum: number;
}
type Metrics = Map<string, Metric>;

function summed(pages: readonly string[]): Metrics {
  const metrics: Metrics = new Map();
  for (const line of pages.flatMap((page) => page.split("\n"))) {
    const [, name, labels = "", value] =
      /^((?:gnatsd|jetstream)_\w+)\{(.*)\} (\S+)$/.exec(line) ?? [];
    if (name !== undefined) {
      metrics.set(name, {
        labels: (labels.match(/\w+(?==")/g) ?? []).sort().join(),
        sum: (metrics.get(name)?.sum ?? 0) + Number(value),
      });
    }
  }
  return metrics;
}

function sumsOf(metrics: Metrics): Record<string, number> {
  const compared = [...metrics].filter(([name]) => exact.test(name) && !inexact.test(name));
  return Object.fromEntries(compared.map(([name, { sum }]) => [name, sum]));
}

async function textAt(port: number): Promise<string> {
  return (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
}

async function exported({ monitoringPort }: ServerProcess): Promise<string> {
  const probe = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data: () => undefined } });
  const { port } = probe;
  probe.stop(true);
  const listen = ["-a", "127.0.0.1", "-p", String(port)];
  await using _process = Bun.spawn(
    [exporter, ...listen, ...collectors, `http://127.0.0.1:${monitoringPort}`],
    { stdio: ["ignore", "ignore", "ignore"] },
  );
  return await waitUntil("the exporter", () => textAt(port).catch(() => null));
}

async function fill(client: NatsConnection): Promise<void> {
  const { streams, consumers } = await jetstreamManager(client, { checkAPI: false });
  const stream = { name: "S", subjects: ["s.*"], num_replicas: 3 };
  await waitUntil("a meta leader", () => streams.add(stream).catch(() => null), 30_000);
  await streams.add({ name: "M", mirror: { name: "S" }, num_replicas: 3 });
  await streams.add({ name: "T", sources: [{ name: "S" }], num_replicas: 3 });
  await streams.add({ name: "ONE", subjects: ["one"] });
  const ack_policy = AckPolicy.Explicit;
  await consumers.add("S", { durable_name: "idle", ack_policy });
  await consumers.add("S", { durable_name: "busy", ack_policy });
  await consumers.add("S", { durable_name: "single", ack_policy, num_replicas: 1 });
  await consumers.add("S", { name: "ephemeral", ack_policy, inactive_threshold: 600e9 });
  for (let count = 0; count < 50; count++) {
    await jetstream(client).publish(`s.${count % 5}`, "x");
  }
  await jetstream(client).publish("one", "x");
  for (const name of ["busy", "single", "ephemeral"]) {
    const consumer = await jetstream(client).consumers.get("S", name);
    for await (const message of await consumer.fetch({ max_messages: 10 })) {
      if (message.seq <= 4) {
        await message.ackAck();
      }
    }
  }
}

/** Returns the metrics of a cluster from the exporter, and from the servers' own endpoints. */
async function measure(command: readonly string[]): Promise<{ exported: Metrics; own: Metrics }> {
  const config = `leafnodes { listen: "127.0.0.1:-1" }
    gateway { name: mesh, listen: "127.0.0.1:-1" }
    accounts { A { jetstream: on, users: [{ user: a, password: a }] }, SYS {} }
    system_account: SYS`;
  const member = { command, config: `jetstream { store_dir: data }\n${config}` };
  // The first server has no routes of its own, so it cannot have JetStream.
  await using mesh = await ServerMesh.start([{ command, config }, member, member, member]);
  const servers = mesh.servers.slice(1);
  const client = await connect({ servers: mesh.at(1).url, user: "a", pass: "a" });
  await fill(client);
  const { leaf, gateway } = (await mesh.at(1).page("/varz")) as Record<string, { port: number }>;
  await using _leaf = await ServerProcess.start({
    command,
    config: `leafnodes { remotes: [{ url: "nats://a:a@127.0.0.1:${leaf?.port}" }] }`,
  });
  await using _remote = await ServerProcess.start({
    command,
    config: `accounts { SYS {} }, system_account: SYS
      gateway { name: far, listen: "127.0.0.1:-1", gateways: [{ name: mesh, url: "nats://127.0.0.1:${gateway?.port}" }] }`,
  });
  await waitUntil("the links and all replicas", async () => {
    const { leafnodes } = await mesh.at(1).page("/leafz");
    const { outbound_gateways: outbound = {} } = await mesh.at(1).page("/gatewayz");
    const pages = await Promise.all(servers.map((server) => server.page("/jsz")));
    const stored = pages.reduce((sum, { messages }) => sum + Number(messages), 0);
    return leafnodes === 1 && Object.keys(outbound ?? {}).length === 1 && stored === 451;
  });
  await waitUntil(
    "the servers to exchange the account's usage",
    async () => {
      const pages = await Promise.all(servers.map((server) => server.page("/jsz?acc=A")));
      const stored = pages.reduce((sum, { bytes }) => sum + Number(bytes), 0);
      return pages.every(
        (page) => (page["account_details"] as { storage: number }[])[0]?.storage === stored,
      );
    },
    20_000,
  );
  const result = {
    exported: summed(await Promise.all(servers.map(exported))),
    own: summed(await Promise.all(servers.map((one) => textAt(one.monitoringPort)))),
  };
  await client.close();
  return result;
}

test.if(canRun)(
  `the metrics are those of nats-server with its exporter${note}`,
  async () => {
    const { exported: expected } = await measure(referenceCommand);
    const { exported: sidecar, own } = await measure(serverCommand());
    const missingIn = (metrics: Metrics): string[] =>
      [...expected]
        // An endpoint's request counter appears only after its first request.
        .filter(([name]) => !name.includes("_http_req_stats_"))
        .filter(([name, { labels }]) => metrics.get(name)?.labels !== labels)
        .map(([name, { labels }]) => `${name}{${labels}}`);
    expect({
      missing: missingIn(own).filter((name) => !absent.test(name)),
      missingWithExporter: missingIn(sidecar),
      sums: sumsOf(own),
      sumsWithExporter: sumsOf(sidecar),
    }).toEqual({
      missing: [],
      missingWithExporter: [],
      sums: sumsOf(expected),
      sumsWithExporter: sumsOf(expected),
    });
  },
  180_000,
);
