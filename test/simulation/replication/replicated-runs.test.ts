// Runs seeded simulations of three to five servers with replicated stores. Processes, power, the
// network, disks and clocks fail, and replicas are lost and moved. No acknowledged write may be
// lost, histories must not diverge, and a healed cluster must recover fully.

import { test } from "bun:test";
import { seeds } from "../../support/seeds.ts";
import { shortTurns } from "../host/short-turns.ts";
import { ReplicatedRun } from "./replicated-run.ts";

test.each(["fast", "slow"])(
  "a cluster of %s servers loses no committed entry under random faults",
  (speed) => {
    using _turns = speed === "slow" ? shortTurns() : null;
    for (const seed of seeds(15)) {
      const run = new ReplicatedRun(seed);
      try {
        run.play();
      } catch (failure) {
        const told = `seed ${seed}: ${String(failure)}\n${run.history.join("\n")}`;
        throw new Error(told, { cause: failure });
      }
    }
  },
  600_000,
);
