// Performs seeded sequences of restores, failbacks and edits on Midge and on nats-server, and fails
// unless each message reaches each of Midge's copies once: MIDGE_REFERENCE=... bun
// test/compare/estates/procedures.ts [--edge PROGRAM] [--from PROGRAM] [--jobs N] [--verbose]
// [SEED|FIRST-LAST ...].

import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { BunHost } from "../../../src/host/bun-host.ts";
import type { CopiedEstate } from "../../support/procedures/copied-estate.ts";
import { batchOf, ProcedureRun, replicasOf } from "../../support/procedures/procedure-run.ts";
import { serverCommand } from "../../support/server-process.ts";
import { hasReference, referenceCommand } from "../both-servers.ts";
import { chosenSeeds, print } from "./command-line.ts";
import { ProcessSite } from "./process-site.ts";
import { waitMillis } from "./servers.ts";

/** nats-server notices a lost consumer within 20 seconds. Some of its copies stall permanently. */
const referenceWaitMillis = 30_000;

const { values: flags, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    // The program of the edge, which has most origins.
    edge: { type: "string" },
    // The program that sets the estates up, and whose stores Midge then opens.
    from: { type: "string" },
    // The number of batches that run at once.
    jobs: { type: "string", default: "4" },
    verbose: { type: "boolean", default: false },
  },
});
const host = new BunHost();

function logOf(program: string): (line: string) => void {
  return (line) => {
    if (flags.verbose || line.includes("FAILED")) {
      print(`${program} ${line}`);
    }
  };
}

function commandOf(program: string | undefined): readonly string[] {
  return program === undefined ? serverCommand() : [resolve(program)];
}

async function runOnMidge(
  seeds: readonly number[],
  size: number,
): Promise<readonly CopiedEstate[]> {
  await using hub = new ProcessSite("hub", size, commandOf(flags.from));
  await using edge = new ProcessSite("edge", size, commandOf(flags.edge ?? flags.from));
  const run = new ProcedureRun(seeds, {
    host,
    hub,
    edge,
    maxWaitMillis: waitMillis,
    log: logOf("midge"),
  });
  await run.setUp();
  if (flags.from !== undefined) {
    hub.command = serverCommand();
    edge.command = commandOf(flags.edge);
    await run.restart();
  }
  await run.perform();
  if (flags.verbose) {
    print(hub.log());
  }
  return run.estates;
}

async function runOnReference(
  seeds: readonly number[],
  size: number,
): Promise<readonly CopiedEstate[]> {
  await using hub = new ProcessSite("hub", size, referenceCommand);
  await using edge = new ProcessSite("edge", size, referenceCommand);
  const run = new ProcedureRun(seeds, {
    host,
    hub,
    edge,
    maxWaitMillis: referenceWaitMillis,
    log: logOf("nats"),
  });
  await run.setUp();
  await run.perform();
  return run.estates;
}

const passed = { midge: 0, nats: 0 };

async function report(
  program: "midge" | "nats",
  run: Promise<readonly CopiedEstate[]>,
): Promise<void> {
  const estates = await run.catch((failure: Error) => {
    print(`${program}: a batch did not finish: ${failure.message}`);
    return [];
  });
  passed[program] += estates.filter(({ hasFailed }) => !hasFailed).length;
}

const chosen = chosenSeeds(positionals);
const batches = Map.groupBy(chosen, batchOf).entries();

async function work(): Promise<void> {
  for (const [batch, seeds] of batches) {
    await Promise.all([
      report("midge", runOnMidge(seeds, replicasOf(batch))),
      hasReference && report("nats", runOnReference(seeds, replicasOf(batch))),
    ]);
  }
}

await Promise.all(Array.from({ length: Number(flags.jobs) }, work));
print(`Midge passed ${passed.midge} of ${chosen.length} sequences`);
print(
  hasReference
    ? `nats-server passed ${passed.nats}`
    : "not compared: MIDGE_REFERENCE names no nats-server",
);
process.exit(passed.midge === chosen.length ? 0 : 1);
