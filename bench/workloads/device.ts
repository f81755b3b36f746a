// Counts what Midge asks of a block device, on simulated volumes. These counts hardly depend on the
// speed of the machine. It needs root and what bench/volumes/with-volumes lists. FS=xfs replaces
// ext4.
//
//   bun run bench device [SERVER] [--only TEXT] [--runs N] [--quick]

import { exitWith, readArguments } from "../support/arguments.ts";
import { goClient } from "../support/generators.ts";
import { compare, type Figures, type Row } from "../support/harness.ts";

/**
 * A wait is the median latency divided by that of the device, which is so high that CPU time hardly
 * counts.
 */
const latencyMicros = 20_000;
const measurements = [
  {
    title: "waits",
    volume: `100000 1000 ${latencyMicros}`,
    workload: "everyday",
    size: 3,
    figure: "p50, µs",
    unit: latencyMicros,
    rows: ["publish-1", "publish-16", "kv-update", "batches-of-100", "batches-16KiB", "job"],
  },
  {
    title: "device bytes per payload byte",
    volume: "cloud",
    workload: "disk",
    size: 6,
    figure: "amplification",
    unit: 1,
    rows: ["ingest", "batches"],
  },
  {
    title: "p99 of core messages in ms",
    volume: "cloud",
    workload: "cold",
    size: 300,
    figure: "p99, µs",
    unit: 1000,
    rows: ["cold-gets", "cold-replay"],
  },
] as const;

export function deviceRows(scale: number): Row[] {
  return measurements.flatMap(({ title, figure, unit, size, ...load }) =>
    [1, 3].map((replicas) => ({
      name: `R${replicas} ${title}`,
      measure(server): Figures {
        const figures = goClient(server, {
          ...load,
          replicas,
          size: Math.ceil(size * scale),
          maxSeconds: 30 + 120 * scale,
        });
        const values = load.rows.map((row) => [row, Number(figures[`${row} ${figure}`]) / unit]);
        return { ...Object.fromEntries(values), failed: figures["failed"] ?? Number.NaN };
      },
    })),
  );
}

if (import.meta.main) {
  const words = process.argv.slice(2);
  const server = words[0]?.startsWith("-") === false ? ["--server"] : [];
  const { contestants, runs, scale, isSelected } = readArguments(["--runs=1", ...server, ...words]);
  if (process.getuid?.() !== 0) {
    exitWith("this benchmark needs root");
  }
  await compare(
    deviceRows(scale).filter(({ name }) => isSelected(name)),
    contestants.slice(0, 1),
    runs,
  );
}
