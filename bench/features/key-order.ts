// Measures ordering per key with 16 workers: against an unordered consumer, against 16 partitions
// with `max_ack_pending: 1` on nats-server, and beside a stuck key with a backlog of a million
// messages.
//
//   bun run bench key-order [--reference NATS_SERVER] [--server MIDGE] [--runs N] \
//     [--only PATTERN] [--quick]
//
// KEYS, BATCH and MESSAGES in the environment replace the 10,000 keys, the pull batch of 100 and
// the two million messages. The backlog has half as many messages as the other keys.

import { SimulatedRandom } from "../../test/simulation/host/simulated-random.ts";
import { ServerProcess } from "../../test/support/server-process.ts";
import { readArguments } from "../support/arguments.ts";
import { processMicros } from "../support/processes.ts";
import { publish } from "../support/publishing.ts";
import { Pulling } from "../support/pulling.ts";
import { amount, median, ratio, table } from "../support/table.ts";
import { JetStreamClient } from "../support/wire.ts";

const workers = 16;
const keys = Number(process.env["KEYS"] ?? 10_000);
const batch = Number(process.env["BATCH"] ?? 100);
/** A run ends after this time even if messages are left. */
const maxRunMillis = 15_000;

const options = readArguments();
const messages = Number(process.env["MESSAGES"] ?? (options.isQuick ? 300_000 : 2_000_000));
const backlog = messages / 2;

interface Shape {
  readonly name: string;
  readonly consumer: "unordered" | "ordered" | "partitions";
  /** Where the stuck key's messages are among the others. */
  readonly backlog: "none" | "first" | "mixed";
}

const shapes: readonly Shape[] = [
  { name: "unordered", consumer: "unordered", backlog: "none" },
  { name: "ordered", consumer: "ordered", backlog: "none" },
  { name: "ordered, after a stuck key's backlog", consumer: "ordered", backlog: "first" },
  { name: "ordered, mixed with a stuck key's backlog", consumer: "ordered", backlog: "mixed" },
  { name: "nats-server, 16 partitions", consumer: "partitions", backlog: "none" },
];

/** Fills a stream with messages of random keys, on subjects that also name the key's partition. */
async function fill(port: number, stream: string, where: Shape["backlog"]): Promise<void> {
  const random = new SimulatedRandom(1);
  const chosen = Array.from({ length: 150_000 }, () => random.below(keys));
  const stuck = `${stream}.0.stuck`;
  const subjects = (at: number): string => {
    const key = chosen[at] ?? 0;
    return where === "mixed" && at % 3 === 0 ? stuck : `${stream}.${key % workers}.${key}`;
  };
  const task = { port, size: 128, inFlight: 2000 };
  if (where === "first") {
    await publish({ ...task, subjects: () => stuck, subjectCount: 1, messages: backlog });
  }
  const count = where === "mixed" ? messages + backlog : messages;
  await publish({ ...task, subjects, subjectCount: chosen.length, messages: count });
}

/** Creates the shape's consumers, and returns the one that each worker pulls from. */
async function createConsumers(
  api: JetStreamClient,
  stream: string,
  shape: Shape,
): Promise<readonly string[]> {
  const names = Array.from({ length: workers }, (_, at) =>
    shape.consumer === "partitions" ? `P${at}` : "C",
  );
  for (const [at, name] of [...new Set(names)].entries()) {
    const own = {
      unordered: { max_ack_pending: workers * batch * 2 },
      ordered: { max_ack_pending: workers * batch * 2, metadata: { "midge.order.key": "subject" } },
      partitions: { max_ack_pending: 1, filter_subject: `${stream}.${at}.*` },
    }[shape.consumer];
    const config = { durable_name: name, ack_policy: "explicit", ack_wait: 600e9, ...own };
    await api.call(`CONSUMER.DURABLE.CREATE.${stream}.${name}`, { stream_name: stream, config });
  }
  return names;
}

/** Returns the messages per second and the server's CPU time per message. */
async function run(
  server: ServerProcess,
  api: JetStreamClient,
  stream: string,
  shape: Shape,
): Promise<readonly [rate: number, micros: number]> {
  const names = await createConsumers(api, stream, shape);
  const task = { port: server.port, stream, batch, acknowledges: true };
  if (shape.backlog !== "none") {
    // The stream's first message belongs to the stuck key, and is never acknowledged.
    const wire = api.wire;
    wire.write(`SUB stuck 2\r\nPUB $JS.API.CONSUMER.MSG.NEXT.${stream}.C stuck 0\r\n\r\n`);
    await wire.settle();
  }
  const [began, cpu] = [performance.now(), processMicros(server.pid)];
  const pulling = await Promise.all(
    names.map((name) => Pulling.start({ ...task, consumers: [name] })),
  );
  const received = (): number => pulling.reduce((sum, one) => sum + one.received, 0);
  while (received() < messages && performance.now() - began < maxRunMillis) {
    await Bun.sleep(2);
  }
  const seconds = (performance.now() - began) / 1000;
  const result = [received() / seconds, (processMicros(server.pid) - cpu) / received()] as const;
  await Promise.all(pulling.map((one) => one.end()));
  for (const name of new Set(names)) {
    await api.call(`CONSUMER.DELETE.${stream}.${name}`, null);
  }
  return result;
}

async function measure(
  command: readonly string[],
  shape: Shape,
  runs: number,
): Promise<readonly [rate: number, micros: number]> {
  const config = 'jetstream { store_dir: "js" }';
  await using server = await ServerProcess.start({ command, config, limitMillis: 60_000 });
  const api = await JetStreamClient.open(server.port);
  await api.call("STREAM.CREATE.S", { name: "S", subjects: ["S.>"] });
  await fill(server.port, "S", shape.backlog);
  const results: (readonly [number, number])[] = [];
  for (let left = runs; left > 0; left--) {
    results.push(await run(server, api, "S", shape));
  }
  api.close();
  return [median(results.map(([rate]) => rate)), median(results.map(([, micros]) => micros))];
}

const measured = new Map<string, readonly [rate: number, micros: number]>();
for (const shape of shapes.filter(({ name }) => new RegExp(options.only).test(name))) {
  const reference = options.reference === null ? null : [options.reference];
  const command = shape.consumer === "partitions" ? reference : options.midge;
  if (command !== null) {
    measured.set(shape.name, await measure(command, shape, options.runs));
  }
}
const ordered = measured.get("ordered")?.[0] ?? Number.NaN;
const rows = [...measured].map(([name, [rate, micros]]) => [
  name,
  amount(rate),
  amount(micros),
  name.includes("stuck") ? `${ratio(rate, ordered)} ordered` : `ordered: ${ratio(ordered, rate)}`,
]);
process.stdout.write(
  `${table(["Consumer", "Messages/s", "Server CPU, µs each", "Ratio"], rows)}\n`,
);
