// Compares Midge with nats-server in what applications do all day: they send one message, or one batch, and wait. The official Go
// client generates the load (bench/go-client/everyday.go). The servers take turns, and each figure is the median of the runs.

import { tmpdir } from "node:os";
import { delimiter, dirname, join } from "node:path";
import { buildGoClient, buildNative, readComparisonArguments } from "./external-generators.ts";
import { amount, median, ratio, table } from "./table.ts";

const publishRows: readonly string[] = [
  "publish-1",
  "publish-16",
  "publish-256",
  "batches-of-100",
  "batches-16KiB",
];
/** One run at a steady rate gives both rows: the latency from a publisher to a worker, and that of core messages meanwhile. */
const pacedRows: readonly string[] = ["paced", "paced-core"];
const rowNames: readonly string[] = [
  ...publishRows,
  ...["job", "kv-get", "kv-update", "kv-watch", "object-8MiB", "request-32"],
  ...pacedRows,
];
/** The rows in which clients wait for syncs. They are also compared at equal durability. */
const waitingRows: readonly string[] = [...publishRows, "job", "kv-update", ...pacedRows];
const figureTitles = {
  rate: "Operations/s",
  p50: "p50 (µs)",
  p99: "p99 (µs)",
  cpu: "CPU (µs)",
  rss: "Memory (MiB)",
} as const;

/** "synced" is nats-server and "unsynced" is Midge, each with the other's default. */
type Server = "Midge" | "nats-server" | "synced" | "unsynced" | "C floor" | "Bun floor";
const settingsOf: Partial<Record<Server, string>> = {
  synced: "sync_interval: always",
  unsynced: "sync_interval: 2m, write_caching: true",
};

const { midge, reference, runs, isQuick, isSelected } = readComparisonArguments(["go", "cc"]);
const client: string = buildGoClient();
const floor: string = buildNative("durable-floor");
const executableOf: Partial<Record<Server, string>> = {
  "nats-server": reference,
  synced: reference,
  "Bun floor": join(import.meta.dir, "replicated-floor.ts"),
};
const samples: Map<string, number[]> = new Map();

function record(server: Server, row: string, figure: string, value: number): void {
  const key = `${server} ${row} ${figure}`;
  samples.set(key, [...(samples.get(key) ?? []), value]);
}

function figureOf(server: Server, row: string, figure: string): number {
  return median(samples.get(`${server} ${row} ${figure}`) ?? []);
}

/** Runs the selected rows one after another on the same fresh servers. */
function measure(server: Server, replicas: number, names: readonly string[]): void {
  const rows = names.filter((name) => isSelected(`R${replicas} ${name}`));
  if (rows.some((name) => !pacedRows.includes(name))) {
    runClient(server, replicas, rows, "everyday", isQuick ? 1 : 3);
  }
  if (rows.some((name) => pacedRows.includes(name))) {
    runClient(server, replicas, rows, "paced", 500);
  }
}

function runClient(
  server: Server,
  replicas: number,
  rows: readonly string[],
  workload: string,
  size: number,
): void {
  process.stderr.write(`  ${server}, R${replicas}, ${workload}\n`);
  const env = {
    ...process.env,
    PATH: `${dirname(process.execPath)}${delimiter}${process.env["PATH"]}`,
    ROWS: rows.join(","),
    JETSTREAM: settingsOf[server] ?? "",
  };
  const { stdout, success } = Bun.spawnSync(
    [client, executableOf[server] ?? midge, workload, `${replicas}`, `${size}`],
    { env, stderr: "inherit" },
  );
  for (const [, name, figures = ""] of `${stdout}`.matchAll(/^(\S+): (.*)/gm)) {
    for (const [, figure = "", value] of figures.matchAll(/(rate|p50|p99|cpu|rss) ([\d.]+)/g)) {
      record(server, `R${replicas} ${name}`, figure, Number(value));
    }
  }
  if (!success) {
    process.stderr.write(`${`${stdout}`.trim().split("\n").at(-1)}\n`);
    process.exitCode = 1;
  }
}

function measureFloor(): void {
  const volumes = process.env["VOLUMES"];
  const directory = volumes === undefined ? tmpdir() : join(volumes, "n0");
  const { stdout } = Bun.spawnSync([floor, directory], { stderr: "inherit" });
  const [, p50, p99] = /overwrite, fdatasync: p50 (\d+) us, p99 (\d+)/.exec(`${stdout}`) ?? [];
  record("C floor", "R1 publish-1", "p50", Number(p50));
  record("C floor", "R1 publish-1", "p99", Number(p99));
}

function line(
  title: string,
  row: string,
  other: Server,
  { own = "Midge", otherRow = row }: { own?: Server; otherRow?: string } = {},
): string[] {
  const cells = Object.keys(figureTitles).map((figure) => {
    const [mine, theirs] = [figureOf(own, row, figure), figureOf(other, otherRow, figure)];
    return `${amount(mine)} / ${amount(theirs)} = ${ratio(mine, theirs)}`;
  });
  return [title, ...cells];
}

for (let run = 1; run <= runs; run++) {
  process.stderr.write(`run ${run} of ${runs}\n`);
  if (isSelected("R1 publish-1")) {
    measureFloor();
  }
  for (const replicas of [1, 3]) {
    measure("Midge", replicas, rowNames);
    // With three replicas, nats-server times out in the row of objects.
    const comparable = rowNames.filter((name) => replicas === 1 || name !== "object-8MiB");
    measure("nats-server", replicas, comparable);
    measure("Bun floor", replicas, publishRows);
    measure("synced", replicas, waitingRows);
    measure("unsynced", replicas, waitingRows);
  }
}

const isAmong = (names: readonly string[], row: string): boolean =>
  names.some((name) => row.endsWith(` ${name}`));
const lines: string[][] = [1, 3].flatMap((replicas) =>
  rowNames
    .map((name) => `R${replicas} ${name}`)
    .filter(isSelected)
    .flatMap((row) => [
      row === "R3 object-8MiB"
        ? line(`${row}, against Midge R1`, row, "Midge", { otherRow: "R1 object-8MiB" })
        : line(row, row, "nats-server"),
      ...(isAmong(waitingRows, row) ? [line(`${row}, both synced`, row, "synced")] : []),
      ...(isAmong(waitingRows, row)
        ? [line(`${row}, neither synced`, row, "nats-server", { own: "unsynced" })]
        : []),
      ...(row === "R1 publish-1" ? [line(`${row}, against the C floor`, row, "C floor")] : []),
      ...(isAmong(publishRows, row)
        ? [line(`${row}, against the Bun floor`, row, "Bun floor")]
        : []),
    ]),
);
process.stdout.write("Each cell is Midge / nats-server = ratio, unless the row says otherwise.\n");
process.stdout.write(`${table(["Workload", ...Object.values(figureTitles)], lines)}\n`);
