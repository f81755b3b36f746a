// Runs the model of ordering per key on a standalone server and on a cluster. KEY_ORDER_SEEDS sets the number of seeds for each,
// and KEY_ORDER_SEED the first one.

import { expect, test } from "bun:test";
import { KeyOrderRun } from "./key-order-run.ts";

const first = Number(process.env["KEY_ORDER_SEED"] ?? 1);
const count = Number(process.env["KEY_ORDER_SEEDS"] ?? 3);
const seeds = Array.from({ length: count }, (_, at) => first + at);

for (const setup of ["standalone", "replicated"]) {
  test.each(seeds)(
    `${setup}: no message is overtaken or lost (seed %d)`,
    async (seed) => {
      expect(await new KeyOrderRun(seed, setup === "standalone").run()).toEqual([]);
    },
    120_000,
  );
}
