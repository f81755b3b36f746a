// Measures the floor of a publisher that waits: the Go client's rate with a minimal NATS server in
// C that only parses, writes, syncs and replies (bench/native/durable-floor.c).

import { type GoWorkload, generator, goClient } from "../support/generators.ts";
import type { Figures } from "../support/harness.ts";

const syncMethods = ["append", "overwrite", "direct"];
const rate = "publish-1 rate, /s";

/** Returns the figures of the workload "publish-1" with the fastest way to sync. */
export function measureFloor(load: Pick<GoWorkload, "size" | "warmUp" | "volume">): Figures {
  const command = [generator("durable-floor")];
  const runs = syncMethods.map((method) =>
    goClient(
      { name: method, command, jetstream: `sync_method: ${method}` },
      { ...load, workload: "everyday", replicas: 1, rows: ["publish-1"] },
    ),
  );
  const failure = runs.find((run) => run["failed"] !== undefined);
  return failure ?? runs.reduce((best, run) => ((run[rate] ?? 0) > (best[rate] ?? 0) ? run : best));
}
