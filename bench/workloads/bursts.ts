// Compares Midge with nats-server under load that does not wait, or keeps many requests in flight.
// bench/native/natsload.c generates the load and checks every message. Each run has fresh servers,
// and each figure is the median of the runs.

import { connect } from "@nats-io/transport-node";
import { required } from "../../src/base/assert.ts";
import { freePorts } from "../../test/support/held-ports.ts";
import { clusterBlock, ServerCluster } from "../../test/support/server-cluster.ts";
import { ServerProcess } from "../../test/support/server-process.ts";
import { waitUntil } from "../../test/support/wait-until.ts";
import { readArguments } from "../support/arguments.ts";
import { natsload } from "../support/generators.ts";
import { type Contestant, compare, type Figures, type Row } from "../support/harness.ts";

/**
 * The configurations of the subscriber's server and of the publisher's, given a link port for each.
 */
const links: Readonly<Record<string, (one: number, other: number) => readonly string[]>> = {
  route: (one, other) => [clusterBlock(one, []), clusterBlock(other, [one])],
  leaf: (one) => [
    `leafnodes { listen: "127.0.0.1:${one}" }`,
    `leafnodes { remotes: [{ url: "nats://127.0.0.1:${one}" }] }`,
  ],
  gateway: (one, other) => [
    `gateway { name: a, listen: "127.0.0.1:${one}" }`,
    `gateway { name: b, listen: "127.0.0.1:${other}", gateways: [{ name: a, url: "nats://127.0.0.1:${one}" }] }`,
  ],
};

/**
 * `servers` is "core", "R1", "R3" or a kind of link. `words` are the arguments of natsload, without
 * the number of messages.
 */
type Burst = readonly [servers: string, name: string, messages: number, words: string];

const inFlight = "--inflight 256";
const publish = `jspub --mode async ${inFlight}`;
const bursts: readonly Burst[] = [
  ["core", "1x0, 16 B", 1e7, "pubsub --subs 0 --size 16"],
  ["core", "1x1, 16 B", 6e6, "pubsub --size 16"],
  ["core", "1x1, 128 B", 4e6, "pubsub --size 128"],
  ["core", "1x4, 128 B", 1.5e6, "pubsub --subs 4 --size 128"],
  ["core", "8x8, 128 B", 8e5, "pubsub --pubs 8 --subs 8 --size 128"],
  ["core", "1x1, 1 KiB", 1e6, "pubsub --size 1K"],
  ["core", "1x1, 16 KiB", 1e5, "pubsub --size 16K"],
  ["core", "1x4, 256 KiB", 3e3, "pubsub --subs 4 --size 256K"],
  ["core", "1x1 with headers", 3e6, "pubsub --hdrs --size 128"],
  ["core", "1x1 with a reply subject", 3e6, "pubsub --reply --size 128"],
  ["core", "1,000 subjects", 3e6, "pubsub --subjects 1k --wild star --size 128"],
  ["core", "100,000 subjects", 2e6, "pubsub --subjects 100k --wild gt --size 128"],
  ["core", "queue group of 4", 3e6, "pubsub --subs 4 --queue workers --size 128"],
  ["core", "fan-out to 1,000", 3e3, "fanout --subs 1000 --size 128"],
  ["core", "request-reply, 1 client", 3e4, "reqrep --clients 1 --size 128"],
  ["core", "request-reply, 256 clients", 1e5, "reqrep --clients 256 --size 128"],
  ["core", "connection churn", 1e4, "churn"],
  ["core", "one way at 10,000/s", 3e4, "pubsub --rate 10k --size 128"],
  ...Object.keys(links).map((link): Burst => [link, "1x1, 128 B", 2e6, "pubsub --size 128"]),
  ["R1", "publish 128 B, memory", 5e5, `${publish} --storage memory --size 128`],
  ["R1", "pull, batch 1,000, no acks", 1e6, "jsfetch --batch 1000 --ack none --size 128"],
  ["R1", "push, no acks", 1e6, "jspush --ack none --size 128"],
  ["R1", "key-value get", 4e5, `kvget ${inFlight} --size 128`],
  ["R1", "object put", 0, "jslarge --mb 512"],
  ...["R1", "R3"].flatMap((servers): Burst[] => [
    [servers, "publish 128 B", 4e5, `${publish} --size 128`],
    [servers, "publish 1 KiB", 2e5, `${publish} --size 1K`],
    [servers, "publish 16 KiB", 2e4, `${publish} --size 16K`],
    [servers, "publish 128 B, one at a time", 5e3, "jspub --mode sync --size 128"],
    [servers, "pull, batch 100", 4e5, "jsfetch --batch 100 --ack explicit --size 128"],
    [servers, "key-value put", 3e5, `kvput ${inFlight} --size 128`],
  ]),
];
/** How long linked servers get to connect. */
const linkMillis = 2000;
const routeTimeoutMillis = 30_000;

/** nats-server is healthy as soon as it reaches the meta leader, even without its other routes. */
async function untilRouted([first = "", ...others]: readonly string[]): Promise<void> {
  await using responder = await connect({ servers: first });
  responder.subscribe("ready", {
    callback: (_, message) => {
      message.respond();
    },
  });
  for (const servers of others) {
    await using client = await connect({ servers });
    await waitUntil(
      "a route",
      () => client.request("ready", "", { timeout: 100 }).catch(() => null),
      routeTimeoutMillis,
    );
  }
}

/** Starts the servers of a row, and returns the arguments that point natsload at them. */
async function start(
  kind: string,
  { command, jetstream = "" }: Contestant,
  stack: AsyncDisposableStack,
): Promise<string> {
  if (kind === "R3") {
    const cluster = stack.use(new ServerCluster({ command, jetstream }));
    await cluster.startAll();
    await cluster.untilHealthy();
    await untilRouted(cluster.urls);
    return `--replicas 3 --port ${cluster.ports[0]} --pid ${cluster.pids}`;
  }
  const link = links[kind];
  if (link === undefined) {
    const settings = kind === "R1" && { config: `jetstream { store_dir: store\n${jetstream} }` };
    const server = stack.use(await ServerProcess.start({ command, ...settings }));
    return `--port ${server.port} --pid ${server.pid}`;
  }
  const [one = 0, other = 0] = freePorts(2);
  const [receiving = "", sending = ""] = link(one, other);
  const receiver = stack.use(await ServerProcess.start({ command, config: receiving }));
  const sender = stack.use(await ServerProcess.start({ command, config: sending }));
  await Bun.sleep(linkMillis);
  return `--port ${sender.port} --sub-port ${receiver.port} --pid ${sender.pid},${receiver.pid}`;
}

/** Measures the row of this name with a given number of messages. */
export async function measureBurst(
  row: string,
  server: Contestant,
  messages: number,
): Promise<Figures> {
  const [kind, , , words] = required(
    bursts.find(([servers, name]) => `${servers} ${name}` === row),
    `no burst ${row}`,
  );
  await using stack = new AsyncDisposableStack();
  const count = Math.ceil(messages);
  const figure = natsload(`${words} --msgs ${count} ${await start(kind, server, stack)}`);
  return {
    // The consumer workloads publish nothing while they are measured.
    "rate, /s": figure("pub_per_s") || figure("del_per_s"),
    "cpu, µs": figure("cpu_us_msg"),
    "p50, µs": figure("lat_p50_us"),
    "p99, µs": figure("lat_p99_us"),
    "duration, s": figure("seconds"),
    "cores used by the generator": figure("gen_cpu_s") / figure("seconds"),
  };
}

/** `scale` multiplies the numbers of messages. */
export function burstRows(scale: number): Row[] {
  return bursts.map(([kind, name, messages]) => ({
    name: `${kind} ${name}`,
    measure: (server) => measureBurst(`${kind} ${name}`, server, messages * scale),
  }));
}

if (import.meta.main) {
  const { contestants, runs, scale, isSelected } = readArguments();
  await compare(
    burstRows(scale).filter(({ name }) => isSelected(name)),
    contestants,
    runs,
  );
}
