// Compares two executables by the CPU time that two linked servers need per message, over a route, a leaf node link and a gateway.

import { exitWith, programAt } from "./arguments.ts";
import { burstRows } from "./bursts.ts";
import { compare } from "./harness.ts";

const [candidate, baseline, runs = "9"] = process.argv.slice(2);
if (candidate === undefined || baseline === undefined) {
  exitWith("usage: bun bench/link-cpu.ts CANDIDATE BASELINE [RUNS]");
}
await compare(
  burstRows(2).filter(({ name }) => /^(?:route|leaf|gateway) /.test(name)),
  Object.entries({ candidate, baseline }).map(([name, path]) => ({
    name,
    command: [programAt(path)],
  })),
  Number(runs),
);
