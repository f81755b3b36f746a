// Compares Midge with nats-server in what applications do all day: they send one message, or one
// batch, and wait. The official Go client generates the load (bench/go-client/everyday.go). The
// workloads run one after another on the same fresh servers.

import { join } from "node:path";
import { readArguments } from "../support/arguments.ts";
import { goClient } from "../support/generators.ts";
import { type Contestant, compare, type Figures, type Row } from "../support/harness.ts";
import { measureFloor } from "./durable-floor.ts";

const publishes = ["publish-1", "publish-16", "publish-256", "batches-of-100", "batches-16KiB"];
const writes = [...publishes, "job", "kv-update"];
const all = [...writes, "kv-get", "kv-watch", "object-8MiB", "request-32", "fan-out"];

/** Gives Midge the default durability of nats-server, or nats-server that of Midge. */
export function withOtherDurability({ name, command }: Contestant): Contestant {
  return name === "Midge"
    ? { name: "Midge unsynced", command, jetstream: "sync_interval: 2m, write_caching: true" }
    : { name: "nats-server synced", command, jetstream: "sync_interval: always" };
}

function workloadsOf({ name, jetstream }: Contestant, replicas: number): readonly string[] {
  if (name === "Bun floor") {
    return publishes;
  }
  // With three replicas, nats-server times out in the workload of objects.
  const skipped = name === "nats-server" && replicas > 1 ? "object-8MiB" : "";
  return jetstream === undefined ? all.filter((one) => one !== skipped) : writes;
}

if (import.meta.main) {
  const { contestants, runs, scale, isSelected } = readArguments();
  const floor = { name: "Bun floor", command: [join(import.meta.dir, "replicated-floor.ts")] };
  const rowOf = (replicas: number): Row => ({
    name: `R${replicas}`,
    measure(server): Figures {
      const rows = workloadsOf(server, replicas).filter((name) =>
        isSelected(`R${replicas} ${name}`),
      );
      const isPaced = server !== floor && isSelected(`R${replicas} paced-core`);
      const size = Math.round(3 * scale);
      return {
        ...(rows.length > 0 && goClient(server, { workload: "everyday", replicas, size, rows })),
        ...(isPaced && goClient(server, { workload: "paced", replicas, size: 500 })),
      };
    },
  });
  await compare(
    [1, 3].map(rowOf),
    [...contestants, ...contestants.map(withOtherDurability), floor],
    runs,
  );
  if (isSelected("R1 publish-1")) {
    const nativeFloor = { name: "C floor", command: [] };
    await compare(
      [{ name: "R1", measure: () => measureFloor({ size: Math.round(3 * scale) }) }],
      [nativeFloor],
      runs,
    );
  }
}
