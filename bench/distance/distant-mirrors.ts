// Measures mirrors and sources on a leaf node whose line is thin: how much of the line carries
// payload, how long a request takes meanwhile, and whether drops of the line lose or repeat
// anything. Run `bun run bench distant-mirrors HUB [EDGE] [--only TEXT]` with the servers'
// executables. All rows take about six minutes.

import { randomBytes } from "node:crypto";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { freePorts } from "../../test/support/held-ports.ts";
import { ServerProcess } from "../../test/support/server-process.ts";
import { until } from "../support/processes.ts";
import { ThinLine } from "./thin-line.ts";

const roundTripMillis = 300;
const messageBytes = 1000;
/**
 * The rate is measured after the mirrors have had this long to start. Requests are timed from the
 * beginning.
 */
const startSeconds = 4;
const measuredSeconds = 15;
const requestTimeoutMillis = 10_000;
const external = { api: "$JS.hub.API" };

const { positionals, values } = parseArgs({
  allowPositionals: true,
  options: { only: { type: "string", default: "" } },
});
const [hubPath = "dist/midge", edgePath = hubPath] = positionals;

interface Sites {
  readonly hub: NatsConnection;
  readonly edge: NatsConnection;
  readonly line: ThinLine;
}

async function openSites(resources: AsyncDisposableStack, bitsPerSecond: number): Promise<Sites> {
  const [linkPort = 0] = freePorts(1);
  const line = resources.use(new ThinLine(linkPort, bitsPerSecond, roundTripMillis));
  const front = `127.0.0.1:${await line.listen()}`;
  const start = async (path: string, name: string, leafnodes: string): Promise<NatsConnection> => {
    const config = `jetstream { domain: ${name}, store_dir: store }, leafnodes { ${leafnodes} }`;
    const command = [resolve(Bun.which(path) ?? path)];
    const servers = resources.use(await ServerProcess.start({ command, config })).url;
    return resources.adopt(await until(() => connect({ servers })), (client) => client.close());
  };
  const hub = await start(hubPath, "hub", `listen: "127.0.0.1:${linkPort}", advertise: "${front}"`);
  const edge = await start(edgePath, "edge", `remotes: [{ url: "nats://${front}" }]`);
  hub.subscribe("echo", { callback: (_, request) => void request.respond() });
  await until(() => edge.request("echo"));
  return { hub, edge, line };
}

/** Creates a stream of numbered messages that cannot be compressed. */
async function fill(hub: NatsConnection, name: string, count: number): Promise<void> {
  await (await jetstreamManager(hub)).streams.add({ name });
  for (let number = 1; number <= count; number++) {
    const body = randomBytes(messageBytes);
    body.writeUInt32BE(number);
    if (number % 1000 === 0 || number === count) {
      await hub.request(name, body, { timeout: requestTimeoutMillis });
    } else {
      hub.publish(name, body);
    }
  }
}

async function slowestRequestMillis(edge: NatsConnection, seconds: number): Promise<number> {
  const all: Promise<number>[] = [];
  for (let left = 2 * seconds; left > 0; left--) {
    const start = performance.now();
    const elapsed = (): number => performance.now() - start;
    all.push(edge.request("echo", "", { timeout: requestTimeoutMillis }).then(elapsed, elapsed));
    await Bun.sleep(500);
  }
  return Math.round(Math.max(...(await Promise.all(all))));
}

async function share(mirrors: number, bitsPerSecond: number): Promise<string> {
  await using resources = new AsyncDisposableStack();
  const { hub, edge } = await openSites(resources, bitsPerSecond);
  const names = Array.from({ length: mirrors }, (_, index) => `S${index}`);
  const perSecond = bitsPerSecond / 8 / messageBytes;
  const seconds = startSeconds + measuredSeconds;
  for (const name of names) {
    await fill(hub, name, Math.ceil((perSecond * (seconds + 2)) / mirrors));
  }
  const { streams } = await jetstreamManager(edge);
  const copiedAfter = async (waitSeconds: number): Promise<readonly [number, number]> => {
    await Bun.sleep(waitSeconds * 1000);
    const all = await streams.list().next();
    return [all.reduce((sum, { state }) => sum + state.messages, 0), performance.now() / 1000];
  };
  const idle = await slowestRequestMillis(edge, 1);
  await Promise.all(names.map((name) => streams.add({ name, mirror: { name, external } })));
  const busy = slowestRequestMillis(edge, seconds);
  const [before, start] = await copiedAfter(startSeconds);
  const [after, end] = await copiedAfter(measuredSeconds);
  const percent = (100 * (after - before)) / (end - start) / perSecond;
  return `${percent.toFixed(0)}% payload, slowest request ${await busy} ms (idle ${idle} ms)`;
}

async function drops(): Promise<string> {
  await using resources = new AsyncDisposableStack();
  const { hub, edge, line } = await openSites(resources, 1_000_000);
  const count = 7500;
  await fill(hub, "S", count);
  const { streams } = await jetstreamManager(edge);
  await streams.add({ name: "mirror", mirror: { name: "S", external } });
  await streams.add({ name: "source", sources: [{ name: "S", external }] });
  const start = performance.now();
  resources.adopt(
    setInterval(() => line.drop(3000), 60_000),
    clearInterval,
  );
  const read = async (name: string): Promise<string> => {
    const messages = await (await jetstream(edge).consumers.get(name)).consume();
    resources.adopt(
      setTimeout(() => messages.stop(), 240_000),
      clearTimeout,
    );
    let inOrder = 0;
    for await (const { data } of messages) {
      if (Buffer.from(data).readUInt32BE() !== inOrder + 1 || ++inOrder === count) {
        break;
      }
    }
    return `${name} ${inOrder} of ${count} in order, ${(await streams.info(name)).state.messages} stored`;
  };
  const results = await Promise.all(["mirror", "source"].map(read));
  return `${results.join("; ")}; ${((performance.now() - start) / 1000).toFixed(0)} s`;
}

const rows = new Map<string, () => Promise<string>>();
for (const kilobits of [160, 1000, 20_000]) {
  for (const mirrors of [1, 10]) {
    rows.set(`${kilobits} kbit/s, ${mirrors} mirrors`, () => share(mirrors, kilobits * 1000));
  }
}
rows.set("a drop every minute", drops);
for (const [name, measure] of rows) {
  if (name.includes(values.only)) {
    process.stdout.write(`${name}: ${await measure()}\n`);
  }
}
