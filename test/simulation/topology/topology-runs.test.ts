// Random topologies, each from one seed. MIDGE_SEEDS runs more of them, MIDGE_FIRST_SEED others.

import { test } from "bun:test";
import { TopologyRun } from "./topology-run.ts";

const seeds = Number(process.env["MIDGE_SEEDS"] ?? 40);
const firstSeed = Number(process.env["MIDGE_FIRST_SEED"] ?? 1);

test(`${seeds} random topologies deliver what a single server delivers, and heal within 2 s`, async () => {
  for (let seed = firstSeed; seed < firstSeed + seeds; seed++) {
    const run = new TopologyRun(seed);
    try {
      await run.play();
    } catch (cause) {
      throw new Error(`seed ${seed}: ${String(cause)}\n${run.history.join("\n")}`, { cause });
    }
  }
}, 600_000);
