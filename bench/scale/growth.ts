// Implements `bun run bench growth`, which compares Midge with nats-server at production sizes,
// with one replica and with three: recovery, searches and memory. bench/go-client/growth generates
// the load. `--quick` runs a tenth of each size.

import { readArguments } from "../support/arguments.ts";
import { executableOf, generator, outputOf } from "../support/generators.ts";
import { type Contestant, compare, type Figures, failed, type Row } from "../support/harness.ts";
import { amount } from "../support/table.ts";

interface Load {
  readonly name: string;
  readonly shape: string;
  readonly size: number;
  /** The title of each figure that the generator prints. "a/b" is the quotient of two figures. */
  readonly figures: Readonly<Record<string, string>>;
  /** Top-level configuration that only Midge gets. */
  readonly config?: string;
}

const failover = { failover_s: "failover, s", failover_wait_ms: "longest wait in failover, ms" };
const restart = {
  killed_cpu_s: "restart after kill -9, CPU s",
  clean_cpu_s: "clean restart, CPU s",
};
const anyPhase = { wait_ms: "longest wait in any phase, ms" };
const memory = { peak_mib: "peak memory, MiB" };
const starting = {
  rss_mib: "memory at rest, MiB",
  killed_mib: "memory while starting, MiB",
  "killed_mib/running_mib": "memory while starting / while running",
};
const filling = { fill_cpu_s: "storing, CPU s", fill_wait_ms: "longest wait while storing, ms" };

const loads: readonly Load[] = [
  { name: "lagging", shape: "lagging", size: 2_000_000, figures: { ...failover, ...restart } },
  {
    name: "rare",
    shape: "rare",
    size: 400_000,
    figures: { read_cpu_s: "reading 200 matches, CPU s" },
  },
  { name: "starting", shape: "restart", size: 3_000_000, figures: starting },
  {
    name: "subjects",
    shape: "subjects",
    size: 5_000_000,
    figures: {
      ...filling,
      kind_wait_ms: "longest wait during a wildcard read, ms",
      ...starting,
      ...restart,
    },
  },
  {
    name: "schedules",
    shape: "schedules",
    size: 1_000_000,
    figures: { ...memory, ...filling, ...restart, ...failover },
  },
  { name: "ids", shape: "ids", size: 2_000_000, figures: { ...memory, ...restart } },
  { name: "pending", shape: "pending", size: 1_000_000, figures: { ...memory, ...restart } },
  { name: "ttl", shape: "ttl", size: 1_000_000, figures: { ...memory, ...restart } },
  {
    name: "keys",
    shape: "bucket",
    size: 5_000_000,
    figures: { list_wait_ms: "longest wait during a key listing, ms" },
  },
  {
    name: "watchers",
    shape: "watchers",
    size: 2000,
    figures: {
      create_wait_ms: "longest wait while they start, ms",
      publish_wait_ms: "longest wait during updates, ms",
    },
  },
  {
    name: "consumers",
    shape: "consumers",
    size: 2000,
    figures: {
      create_cpu_s: "creating, CPU s",
      settle_cpu_s: "the next 20 seconds, CPU s",
      idle_cpu_s: "10 more idle seconds, CPU s",
    },
  },
  {
    name: "devices",
    shape: "consumers",
    size: 20_000,
    figures: {
      create_cpu_s: "creating their consumers, CPU s",
      create_wait_ms: "longest wait meanwhile, ms",
      ...failover,
      ...memory,
    },
  },
  {
    name: "slowdisk",
    shape: "slowdisk",
    size: 40,
    figures: memory,
    config: "memory_budget: 512MB",
  },
];

const { contestants, runs, scale, isSelected } = readArguments();

/** A run that fails still reports the figures of its earlier phases. */
function measure(load: Load, replicas: number, server: Contestant): Figures {
  const { text, isSuccess } = outputOf(
    [
      generator("growth"),
      executableOf(server),
      load.shape,
      `${Math.ceil(load.size * scale)}`,
      `${replicas}`,
    ],
    { LIMIT: "10m", CONFIG: server.name === "Midge" ? load.config : "", ...process.env },
  );
  const pairs = text.matchAll(/(\w+) ([\d.]+)(?=\s)/g);
  const printed = new Map(Array.from(pairs, ([, name = "", value]) => [name, Number(value)]));
  const waits = [...printed].flatMap(([name, value]) => (name.endsWith("_wait_ms") ? [value] : []));
  printed.set("wait_ms", isSuccess ? Math.max(...waits) : Number.NaN);
  const figures = Object.entries({ ...load.figures, ...anyPhase }).map(([figure, title]) => {
    const [value = 0, divisor = 1] = figure
      .split("/")
      .map((name) => printed.get(name) ?? Number.NaN);
    return [title, value / divisor];
  });
  const isCorrect = isSuccess && !text.includes("deduplicated false");
  return { ...Object.fromEntries(figures), ...(isCorrect ? {} : failed(text)) };
}

const rows: Row[] = [];
for (const replicas of [1, 3]) {
  for (const load of loads.filter(({ name }) => isSelected(`R${replicas} ${name}`))) {
    if (load.shape === "slowdisk" && Bun.which("strace") === null) {
      process.stderr.write("slowdisk is skipped, because strace was not found on the PATH\n");
    } else {
      const name = `R${replicas} ${load.name}, ${amount(load.size * scale)}`;
      rows.push({ name, measure: (server) => measure(load, replicas, server) });
    }
  }
}
await compare(rows, contestants, runs);
