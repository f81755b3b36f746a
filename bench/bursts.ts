// Compares Midge with nats-server under load that does not wait, or keeps many requests in flight. bench/native/natsload.c
// generates the load and checks every message. Each run has fresh servers, and each figure is the median of the runs.

import { HeldPorts } from "../test/support/held-ports.ts";
import { ServerProcess } from "../test/support/server-process.ts";
import { buildNative, readComparisonArguments } from "./external-generators.ts";
import { links } from "./linked-pairs.ts";
import { amount, median, ratio, table } from "./table.ts";
import { ThreeServers } from "./three-servers.ts";

/** `servers` is "core", "R1", "R3" or a kind of link. `words` are the arguments of natsload, without the number of messages. */
type Row = readonly [servers: string, name: string, messages: number, words: string];
type Result = Readonly<Record<string, number | undefined>>;

const inFlight = "--inflight 256";
const publish = `jspub --mode async ${inFlight}`;
const rows: readonly Row[] = [
  ["core", "1x1, 16 B", 6e6, "pubsub --size 16"],
  ["core", "1x1, 128 B", 4e6, "pubsub --size 128"],
  ["core", "1x4, 128 B", 1.5e6, "pubsub --subs 4 --size 128"],
  ["core", "8x8, 128 B", 8e5, "pubsub --pubs 8 --subs 8 --size 128"],
  ["core", "1x1, 1 KiB", 1e6, "pubsub --size 1K"],
  ["core", "1x1, 16 KiB", 1e5, "pubsub --size 16K"],
  ["core", "1x4, 256 KiB", 3e3, "pubsub --subs 4 --size 256K"],
  ["core", "100,000 subjects", 2e6, "pubsub --subjects 100k --wild gt --size 128"],
  ["core", "queue group of 4", 3e6, "pubsub --subs 4 --queue workers --size 128"],
  ["core", "fan-out to 1,000", 3e3, "fanout --subs 1000 --size 128"],
  ["core", "request-reply, 1 client", 3e4, "reqrep --clients 1 --size 128"],
  ["core", "request-reply, 256 clients", 1e5, "reqrep --clients 256 --size 128"],
  ["core", "connection churn", 1e4, "churn"],
  ["core", "one way at 10,000/s", 3e4, "pubsub --rate 10k --size 128"],
  ...Object.keys(links).map((link): Row => [link, "1x1, 128 B", 2e6, "pubsub --size 128"]),
  ["R1", "publish 128 B, memory", 5e5, `${publish} --storage memory --size 128`],
  ["R1", "pull, batch 1,000, no acks", 1e6, "jsfetch --batch 1000 --ack none --size 128"],
  ["R1", "push, no acks", 1e6, "jspush --ack none --size 128"],
  ["R1", "key-value get", 4e5, `kvget ${inFlight} --size 128`],
  ["R1", "object put", 0, "jslarge --mb 512"],
  ...["R1", "R3"].flatMap((servers): Row[] => [
    [servers, "publish 128 B", 4e5, `${publish} --size 128`],
    [servers, "publish 1 KiB", 2e5, `${publish} --size 1K`],
    [servers, "publish 16 KiB", 2e4, `${publish} --size 16K`],
    [servers, "publish 128 B, one at a time", 5e3, "jspub --mode sync --size 128"],
    [servers, "pull, batch 100", 4e5, "jsfetch --batch 100 --ack explicit --size 128"],
    [servers, "key-value put", 3e5, `kvput ${inFlight} --size 128`],
  ]),
];
const figures = {
  rate: "Messages/s",
  cpu_us_msg: "CPU (µs)",
  lat_p50_us: "p50 (µs)",
  lat_p99_us: "p99 (µs)",
} as const;
/** How long linked servers get to connect. */
const linkMillis = 2000;

const { midge, reference, runs, isQuick, isSelected } = readComparisonArguments(["cc"]);
const natsload: string = buildNative("natsload");

/** Starts the servers of a row, and returns the arguments that point natsload at them. */
async function start(kind: string, path: string, stack: AsyncDisposableStack): Promise<string> {
  const command = [path];
  if (kind === "R3") {
    const cluster = stack.use(new ThreeServers(command));
    cluster.startAll();
    await cluster.areHealthy();
    return `--replicas 3 --port ${cluster.urls[0]?.split(":")[1]} --pid ${cluster.pids}`;
  }
  const link = links[kind];
  if (link === undefined) {
    const flags = kind === "R1" ? ["-js", "-sd", "store"] : [];
    const server = stack.use(await ServerProcess.start({ command, flags }));
    return `--port ${server.port} --pid ${server.pid}`;
  }
  const held = new HeldPorts();
  const [receiving = "", sending = ""] = link(held.take(), held.take());
  held[Symbol.dispose]();
  const receiver = stack.use(await ServerProcess.start({ command, config: receiving }));
  const sender = stack.use(await ServerProcess.start({ command, config: sending }));
  await Bun.sleep(linkMillis);
  return `--port ${sender.port} --sub-port ${receiver.port} --pid ${sender.pid},${receiver.pid}`;
}

async function measure([kind, name, messages, words]: Row, path: string): Promise<Result> {
  await using stack = new AsyncDisposableStack();
  const target = await start(kind, path, stack);
  const count = isQuick ? messages / 10 : messages;
  const line = `${words} --msgs ${count} ${target} --json --quiet`;
  const { stdout, success } = Bun.spawnSync([natsload, ...line.split(" ")], { stderr: "inherit" });
  const result: Result = JSON.parse(`${stdout}`.match(/^\{.*/gm)?.at(-1) ?? "{}");
  if (!success || ["lost", "dup", "corrupt", "order"].some((fault) => result[fault])) {
    process.stderr.write(`${kind} ${name} failed on ${path}: ${stdout}\n`);
    process.exitCode = 1;
    return {};
  }
  // The consumer workloads publish nothing while they are measured.
  return { ...result, rate: result["pub_per_s"] ?? result["del_per_s"] };
}

const lines: string[][] = [];
for (const row of rows.filter(([kind, name]) => isSelected(`${kind} ${name}`))) {
  const title = `${row[0]} ${row[1]}`;
  const results: [Result[], Result[]] = [[], []];
  process.stderr.write(`${title}\n`);
  for (let run = 0; run < runs; run++) {
    results[0].push(await measure(row, midge));
    results[1].push(await measure(row, reference));
  }
  const cells = Object.keys(figures).map((key) => {
    const [mine = 0, theirs = 0] = results.map((all) =>
      median(all.map((result) => result[key] || Number.NaN)),
    );
    return `${amount(mine)} / ${amount(theirs)} = ${ratio(mine, theirs)}`;
  });
  lines.push([title, ...cells]);
}
process.stdout.write("Each cell is Midge / nats-server = ratio.\n");
process.stdout.write(`${table(["Workload", ...Object.values(figures)], lines)}\n`);
