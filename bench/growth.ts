// Implements `bun bench/growth.ts`, which compares Midge with nats-server at production sizes, with one replica and with three: recovery,
// searches and memory. bench/go-client/growth generates the load. `--quick` runs a tenth of each size.

import { buildGrowth, readComparisonArguments } from "./external-generators.ts";
import { amount, median, ratio, table } from "./table.ts";

interface Load {
  readonly name: string;
  readonly shape: string;
  readonly size: number;
  /** The title of each figure that the generator prints. "a/b" is the quotient of two figures. */
  readonly figures: Readonly<Record<string, string>>;
  /** Top-level configuration that only Midge gets. */
  readonly config?: string;
}

type Figures = ReadonlyMap<string, number>;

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

const { midge, reference, runs, isQuick, isSelected } = readComparisonArguments(["go"]);
const generator = buildGrowth();

/** A run that fails still reports the figures of its earlier phases. */
function measure(
  server: string,
  shape: string,
  size: number,
  replicas: number,
  config?: string,
): Figures {
  const { stdout, success } = Bun.spawnSync([generator, server, shape, `${size}`, `${replicas}`], {
    env: { LIMIT: "10m", CONFIG: config, ...process.env },
    stderr: "inherit",
  });
  process.stderr.write(`${server}: ${stdout}`);
  if (!success || `${stdout}`.includes("deduplicated false")) {
    process.exitCode = 1;
  }
  const pairs = `${stdout}`.matchAll(/(\w+) ([\d.]+)(?=\s)/g);
  const figures = new Map(Array.from(pairs, ([, name = "", value]) => [name, Number(value)]));
  const waits = [...figures].flatMap(([name, value]) => (name.endsWith("_wait_ms") ? [value] : []));
  return figures.set("wait_ms", success ? Math.max(...waits) : Number.NaN);
}

function figureOf(measured: readonly Figures[], figure: string): number {
  const [name = "", divisor] = figure.split("/");
  const valueIn = (one: Figures): number =>
    (one.get(name) ?? Number.NaN) / (divisor === undefined ? 1 : (one.get(divisor) ?? Number.NaN));
  return median(measured.map(valueIn));
}

function compare(
  { name, shape, size: fullSize, figures, config }: Load,
  replicas: number,
): string[][] {
  const size = isQuick ? fullSize / 10 : fullSize;
  const [own, other]: [Figures[], Figures[]] = [[], []];
  for (let run = 0; run < runs; run++) {
    own.push(measure(midge, shape, size, replicas, config));
    other.push(measure(reference, shape, size, replicas));
  }
  return Object.entries({ ...figures, ...anyPhase }).flatMap(([figure, title]) => {
    const [mine, theirs] = [figureOf(own, figure), figureOf(other, figure)];
    const row = `R${replicas} ${name}, ${amount(size)}: ${title}`;
    return Number.isNaN(mine) && Number.isNaN(theirs)
      ? []
      : [[row, amount(mine), amount(theirs), ratio(mine, theirs)]];
  });
}

const rows: string[][] = [];
for (const replicas of [1, 3]) {
  for (const load of loads.filter(({ name }) => isSelected(`R${replicas} ${name}`))) {
    if (load.shape === "slowdisk" && Bun.which("strace") === null) {
      process.stderr.write("slowdisk is skipped, because strace was not found on the PATH\n");
    } else {
      rows.push(...compare(load, replicas));
    }
  }
}
process.stdout.write(`${table(["Measurement", "Midge", "nats-server", "Ratio"], rows)}\n`);
