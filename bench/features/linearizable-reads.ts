// Compares linearizable direct gets with ordinary ones on three servers, with 256 gets in flight,
// through the leader and a follower.
//
//   bun run bench linearizable-reads [--server MIDGE] [--runs N] [--quick]

import { ServerCluster, serverNames } from "../../test/support/server-cluster.ts";
import { readArguments } from "../support/arguments.ts";
import { until } from "../support/processes.ts";
import { amount, median, ratio } from "../support/table.ts";
import { JetStreamClient, Wire } from "../support/wire.ts";

const keys = 1000;
const inFlight = 256;
const value = "x".repeat(126);

const options = readArguments();
const gets = options.isQuick ? 20_000 : 500_000;

/** Returns the gets per second. Throws if a get fails. */
async function measure(port: number, stream: string): Promise<number> {
  const wire = await Wire.open(port);
  const lines = Array.from(
    { length: keys + inFlight },
    (_, at) => `PUB $JS.API.DIRECT.GET.${stream}.${stream}.${1000 + (at % keys)} r 0\r\n\r\n`,
  );
  const requests = Buffer.from(lines.join(""));
  const requestBytes = requests.length / lines.length;
  const done = Promise.withResolvers<void>();
  let [sent, received] = [0, 0];
  const refill = (): void => {
    const count = Math.min(inFlight - (sent - received), gets - sent);
    const start = (sent % keys) * requestBytes;
    wire.write(requests.subarray(start, start + count * requestBytes));
    sent += count;
  };
  let isRefillDue = false;
  wire.onFrame = ({ payloadStart, payloadEnd, headerLength }): void => {
    if (payloadEnd - payloadStart === headerLength) {
      done.reject(new Error("a get failed"));
    } else if (++received === gets) {
      done.resolve();
    } else if (!isRefillDue) {
      isRefillDue = true;
      queueMicrotask(() => {
        isRefillDue = false;
        refill();
      });
    }
  };
  wire.write("SUB r 1\r\n");
  const start = performance.now();
  refill();
  await Promise.race([done.promise, wire.lost]).finally(() => wire.close());
  return (gets * 1000) / (performance.now() - start);
}

/** Returns the position of the stream's leader among the servers. */
async function create(client: JetStreamClient, name: string, metadata: object): Promise<number> {
  const config = { name, subjects: [`${name}.*`], num_replicas: 3, allow_direct: true, metadata };
  const info = await until(() => client.call(`STREAM.CREATE.${name}`, config));
  await Promise.all(
    Array.from({ length: keys }, (_, at) => client.ask(`${name}.${1000 + at}`, value)),
  );
  return serverNames.indexOf((info["cluster"] as { leader: string }).leader);
}

await using servers = new ServerCluster({ command: options.midge });
await servers.startAll();
await servers.untilHealthy();
const { ports } = servers;
const admin = await JetStreamClient.open(ports[0] ?? 0);
const leaders = {
  O: await create(admin, "O", {}),
  L: await create(admin, "L", { "midge.reads": "linearizable" }),
};
admin.close();
// A follower starts to serve gets within a second of catching up.
await Bun.sleep(2000);
for (const [offset, role] of ["leader", "follower"].entries()) {
  const rates = { O: [] as number[], L: [] as number[] };
  for (let run = 0; run < options.runs; run++) {
    for (const name of ["O", "L"] as const) {
      rates[name].push(await measure(ports[(leaders[name] + offset) % 3] ?? 0, name));
    }
  }
  const [ordinary, linearizable] = [median(rates.O), median(rates.L)];
  process.stdout.write(
    `through the ${role}: ordinary ${amount(ordinary)}/s, linearizable ${amount(linearizable)}/s, ` +
      `ratio ${ratio(linearizable, ordinary)}\n`,
  );
}
