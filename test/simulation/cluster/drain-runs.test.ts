// Runs seeded planned stops with drawn subjects and subscribers.

import { test } from "bun:test";
import { seeds } from "../../support/seeds.ts";
import { DrainRun } from "./drain-run.ts";

test.each(seeds(40))(
  "no subscriber or stream gets a core message twice in planned stops: seed %d",
  (seed) => new DrainRun(seed).run(),
  120_000,
);
