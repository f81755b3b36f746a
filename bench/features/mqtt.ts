// Measures MQTT beside Mosquitto: message rates with QoS 0 and 1, the memory of idle devices, and
// the time in which persistent sessions reconnect to a cluster. Usage: bun run bench mqtt [--server
// PATH] [--only TEXT] [--runs N] [--millis N] [--quick]

import { jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { required } from "../../src/base/assert.ts";
import { readArguments } from "../support/arguments.ts";
import { compare, type Figures, type Row } from "../support/harness.ts";
import { processMicros, residentBytes } from "../support/processes.ts";
import { median } from "../support/table.ts";
import { type BenchBroker, mosquittoPath, startMidge, startMosquitto } from "./mqtt-brokers.ts";
import { Device, type Load, openMany, qos0Load, qos1Load } from "./mqtt-load.ts";

interface Workload {
  readonly name: string;
  readonly isPersistent: boolean;
  measure(broker: BenchBroker): Promise<Figures>;
}

const { midge, runs, millis, isSelected, isQuick } = readArguments();
const deviceCount: number = isQuick ? 2000 : 10_000;
/** Garbage collectors release memory when the process is idle. */
const restMillis: number = isQuick ? 2000 : 15_000;
const reconnectName = `${deviceCount} persistent sessions reconnect to three servers`;

async function rates(broker: BenchBroker, load: Load): Promise<Figures> {
  await load(millis);
  const samples: Record<"rate" | "cpu" | "generator", number>[] = [];
  for (let run = 0; run < runs; run++) {
    const [start, cpuBefore, ownBefore] = [
      performance.now(),
      processMicros(broker.pid),
      process.cpuUsage(),
    ];
    const count = await load(millis);
    const own = process.cpuUsage(ownBefore);
    samples.push({
      rate: (count * 1000) / (performance.now() - start),
      cpu: (processMicros(broker.pid) - cpuBefore) / count,
      generator: (own.user + own.system) / count,
    });
  }
  return {
    "messages/s": median(samples.map(({ rate }) => rate)),
    "broker CPU µs/message": median(samples.map(({ cpu }) => cpu)),
    "generator CPU µs/message": median(samples.map(({ generator }) => generator)),
  };
}

/** Mosquitto has no streams, so it has no figures for this. */
async function captured(broker: BenchBroker): Promise<Figures> {
  if (broker.natsPort === 0) {
    return {};
  }
  const nats = await connect({ servers: `127.0.0.1:${broker.natsPort}` });
  await (await jetstreamManager(nats)).streams.add({ name: "PLANT", subjects: ["plant.>"] });
  await nats.close();
  return rates(broker, await qos1Load(broker.port, 20));
}

/**
 * The second half shows the cost of a further device, without what the first ones cost once, such
 * as compiled code.
 */
async function idleMemory(broker: BenchBroker): Promise<Figures> {
  const devices: Device[] = [];
  const addAndRest = async (count: number): Promise<number> => {
    const first = devices.length;
    const open = (at: number): Promise<Device> =>
      Device.open(broker.port, `device${first + at}`, { filter: `device/${first + at}/set` });
    devices.push(...(await openMany(count, 50, open)));
    await Bun.sleep(restMillis);
    return residentBytes(broker.pid);
  };
  const empty = await addAndRest(0);
  const half = await addAndRest(deviceCount / 2);
  const full = await addAndRest(deviceCount / 2);
  if (devices.some(({ isClosed }) => isClosed)) {
    throw new Error("an idle device was disconnected");
  }
  for (const device of devices) {
    device.close();
  }
  return {
    "bytes each": (full - empty) / deviceCount,
    "bytes each, second half": (full - half) / (deviceCount / 2),
    "MB in all": full / 1e6,
  };
}

/**
 * Every session moves to the next server, and all connect at the same moment. A rejected device
 * does not try again.
 */
async function reconnect(): Promise<Figures> {
  await using stack = new AsyncDisposableStack();
  const brokers = await startMidge(stack, midge, 3);
  const portOf = (at: number): number => brokers[at % brokers.length]?.port ?? 0;
  const cpuMillis = (): number =>
    brokers.reduce((sum, broker) => sum + processMicros(broker.pid) / 1000, 0);
  const first = await openMany(deviceCount, 500, (at) =>
    Device.open(portOf(at), `device${at}`, {
      isPersistent: true,
      filter: `device/${at}/set`,
      qos: 1,
    }),
  );
  for (const device of first) {
    device.close();
  }
  await Bun.sleep(2000);
  const [start, cpuBefore] = [performance.now(), cpuMillis()];
  const results = await Promise.allSettled(
    first.map((_, at) => Device.open(portOf(at + 1), `device${at}`, { isPersistent: true })),
  );
  const resumed = results.filter((one) => one.status === "fulfilled" && one.value.isSessionPresent);
  return {
    seconds: (performance.now() - start) / 1000,
    "CPU seconds of all servers": (cpuMillis() - cpuBefore) / 1000,
    "rejected or not resumed": deviceCount - resumed.length,
  };
}

const workloads: readonly Workload[] = [
  ...[1, 4].map((count) => ({
    name: `QoS 0, 128 B, 1 to ${count}`,
    isPersistent: false,
    measure: async (broker: BenchBroker) => rates(broker, await qos0Load(broker.port, count)),
  })),
  ...[1, 20].map((window) => ({
    name: `QoS 1, 100 publishers with ${window} in flight, 10 persistent sessions`,
    isPersistent: true,
    measure: async (broker: BenchBroker) => rates(broker, await qos1Load(broker.port, window)),
  })),
  {
    name: "QoS 1, 100 publishers with 20 in flight, 10 persistent sessions and a stream",
    isPersistent: true,
    measure: captured,
  },
  { name: `${deviceCount} idle devices`, isPersistent: false, measure: idleMemory },
];

const rows: Row[] = workloads.map((workload) => ({
  name: workload.name,
  async measure({ name, command }): Promise<Figures> {
    await using stack = new AsyncDisposableStack();
    const [broker] =
      name === "Midge"
        ? await startMidge(stack, command, 1)
        : [await startMosquitto(stack, command, workload.isPersistent)];
    return await workload.measure(required(broker, "no broker"));
  },
}));
rows.push({ name: reconnectName, measure: ({ name }) => (name === "Midge" ? reconnect() : {}) });
const others = mosquittoPath === null ? [] : [{ name: "Mosquitto", command: [mosquittoPath] }];
// The workloads repeat their runs themselves, on a warm broker.
await compare(
  rows.filter(({ name }) => isSelected(name)),
  [{ name: "Midge", command: midge }, ...others],
  1,
);
if (mosquittoPath === null) {
  process.stdout.write("Mosquitto is not installed, so there is nothing to compare with.\n");
}
process.exit();
