// Counts what Midge asks of a block device, on simulated volumes. These counts hardly depend on the speed of the machine. It needs
// root and what bench/volumes/with-volumes lists. FS=xfs replaces ext4.

import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { buildGoClient } from "./external-generators.ts";
import { table } from "./table.ts";

/** A wait is the median latency divided by that of the device, which is so high that CPU time hardly counts. */
const latencyMicros = 20_000;
const measurements = [
  {
    title: "waits",
    volume: `100000 1000 ${latencyMicros}`,
    workload: "everyday",
    figure: "p50",
    unit: latencyMicros,
    rows: ["publish-1", "publish-16", "kv-update", "batches-of-100", "batches-16KiB", "job"],
  },
  {
    title: "device bytes per payload byte",
    volume: "cloud",
    workload: "disk",
    figure: "amplification",
    unit: 1,
    rows: ["ingest", "batches"],
  },
  {
    title: "p99 of core messages in ms",
    volume: "cloud",
    workload: "cold",
    figure: "p99",
    unit: 1000,
    rows: ["cold-gets", "cold-replay"],
  },
] as const;

const server: string = resolve(process.argv[2] ?? join(import.meta.dir, "..", "dist", "midge"));
if (!existsSync(server) || Bun.which("go") === null || process.getuid?.() !== 0) {
  process.stderr.write(`this benchmark needs root, Go and the executable ${server}\n`);
  process.exit(2);
}
const client: string = buildGoClient();
const withVolumes: string = join(import.meta.dir, "volumes", "with-volumes");

const lines: string[][] = measurements.flatMap(
  ({ title, volume, workload, figure, unit, rows }) => {
    const outputs = ["1", "3"].map((replicas) => {
      const { stdout, success } = Bun.spawnSync(
        [withVolumes, volume, replicas, client, server, workload, replicas],
        { env: { ...process.env, ROWS: rows.join(",") }, stderr: "inherit" },
      );
      if (!success) {
        process.stderr.write(stdout);
        process.exitCode = 1;
      }
      return `${stdout}`;
    });
    return rows.map((row) => [
      `${row}: ${title}`,
      ...outputs.map((output) => {
        const value = new RegExp(`^${row}: .*?${figure} ([\\d.]+)`, "m").exec(output)?.[1];
        return value === undefined ? "failed" : (Number(value) / unit).toFixed(2);
      }),
    ]);
  },
);
process.stdout.write(`${table(["Measurement", "One replica", "Three replicas"], lines)}\n`);
