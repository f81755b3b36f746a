// Measures MQTT beside Mosquitto: message rates with QoS 0 and 1, the memory of idle devices, and the time in which persistent
// sessions reconnect to a cluster. Usage: bun bench/mqtt.ts [--server PATH] [--only TEXT] [--runs N] [--millis N] [--quick]

import { jetstreamManager } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { type BenchArguments, readArguments } from "./arguments.ts";
import { BenchBroker, mosquittoPath } from "./mqtt-brokers.ts";
import { Device, type Load, openMany, qos0Load, qos1Load } from "./mqtt-load.ts";
import { amount, median, ratio, table } from "./table.ts";

/** Values by their unit. */
type Figures = Readonly<Record<string, number>>;

interface Workload {
  readonly name: string;
  readonly isPersistent: boolean;
  measure(broker: BenchBroker): Promise<Figures>;
}

const parsed: BenchArguments | string = readArguments(process.argv.slice(2));
if (typeof parsed === "string") {
  process.stderr.write(`${parsed}\n`);
  process.exit(2);
}
const { midge, runs, millis, only, isQuick }: BenchArguments = parsed;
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
      broker.cpuMillis(),
      process.cpuUsage(),
    ];
    const count = await load(millis);
    const own = process.cpuUsage(ownBefore);
    samples.push({
      rate: (count * 1000) / (performance.now() - start),
      cpu: ((broker.cpuMillis() - cpuBefore) * 1000) / count,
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

/** The second half shows the cost of a further device, without what the first ones cost once, such as compiled code. */
async function idleMemory(broker: BenchBroker): Promise<Figures> {
  const devices: Device[] = [];
  const addAndRest = async (count: number): Promise<number> => {
    const first = devices.length;
    const open = (at: number): Promise<Device> =>
      Device.open(broker.port, `device${first + at}`, { filter: `device/${first + at}/set` });
    devices.push(...(await openMany(count, 50, open)));
    await Bun.sleep(restMillis);
    return broker.memoryBytes();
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

/** Every session moves to the next server, and all connect at the same moment. A rejected device does not try again. */
async function reconnect(): Promise<Figures> {
  await using stack = new AsyncDisposableStack();
  const brokers = BenchBroker.midge(midge, 3).map((broker) => stack.use(broker));
  const portOf = (at: number): number => brokers[at % brokers.length]?.port ?? 0;
  const cpuMillis = (): number => brokers.reduce((sum, broker) => sum + broker.cpuMillis(), 0);
  for (const broker of brokers) {
    await broker.isReady();
  }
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

async function measureOn(started: BenchBroker | undefined, workload: Workload): Promise<Figures> {
  await using broker = started;
  await broker?.isReady();
  return broker === undefined ? {} : await workload.measure(broker);
}

function rowsOf(name: string, own: Figures, other: Figures): string[][] {
  return Object.entries(own).map(([unit, value], at) => {
    const theirs = other[unit] ?? Number.NaN;
    const label = at === 0 ? `${name}: ${unit}` : `  ${unit}`;
    return [label, value === 0 ? "0" : amount(value), amount(theirs), ratio(value, theirs)];
  });
}

const rows: string[][] = [];
for (const workload of workloads.filter(({ name }) => name.includes(only))) {
  const own = await measureOn(BenchBroker.midge(midge, 1)[0], workload);
  const mosquitto =
    mosquittoPath === null
      ? undefined
      : BenchBroker.mosquitto(mosquittoPath, workload.isPersistent);
  rows.push(...rowsOf(workload.name, own, await measureOn(mosquitto, workload)));
}
if (reconnectName.includes(only)) {
  rows.push(...rowsOf(reconnectName, await reconnect(), {}));
}
process.stdout.write(`${table(["Workload", "Midge", "Mosquitto", "Ratio"], rows)}\n`);
if (mosquittoPath === null) {
  process.stdout.write("Mosquitto is not installed, so there is nothing to compare with.\n");
}
process.exit(0);
