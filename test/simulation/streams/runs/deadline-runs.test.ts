// Runs a few seeds of deadline-run.ts. `bun run test:explore --only deadlines` runs more.

import { test } from "bun:test";
import { pickedSeeds } from "../../../support/seeds.ts";
import { DeadlineRun } from "./deadline-run.ts";
import { runWithHistory } from "./stories.ts";

// A standalone server with a stalled disk, and three replicas with step-downs and stalled disks.
test.each(pickedSeeds([1, 2, 6]))(
  "requests that race with a deadline take effect as their replies say: seed %i",
  (seed) => runWithHistory(new DeadlineRun(seed)),
  120_000,
);
