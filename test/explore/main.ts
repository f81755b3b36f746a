// Runs every seeded simulation, fuzzer and test file with new seeds:
//
//   bun run test:explore --minutes 60 [--seed 1] [--runs 1000] [--only raft,mqtt] [--workers 2]

import { fabricFuzzers } from "../fuzz/long.ts";
import { inputFuzzers } from "../fuzz/readers/long.ts";
import { simulations } from "../simulation/long.ts";
import { filesOfTier, isSeeded, workerCount } from "../support/tiers.ts";
import { explore } from "./explore.ts";
import { testFilesKind } from "./test-files.ts";

/** The comparisons need nats-server. */
const seeded = filesOfTier("full").filter(
  (path) => isSeeded(path) && !path.startsWith("test/compare/"),
);
const {
  simulation = [],
  fuzz = [],
  other = [],
} = Object.groupBy(seeded, (path) => /^test\/(simulation|fuzz)\//.exec(path)?.[1] ?? "other");

await explore(
  [
    testFilesKind("simulation-tests", 40, simulation),
    testFilesKind("fuzz-tests", 5, fuzz),
    testFilesKind("other-tests", 10, other),
    ...simulations,
    ...fabricFuzzers,
    ...inputFuzzers.map((kind) => ({ ...kind, name: `input-${kind.name}` })),
  ],
  workerCount,
);
