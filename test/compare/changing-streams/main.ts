// Plays seeded plans on this build, the previous release and nats-server, and compares their
// results and CPU time. It exits with 1 if a seed fails, and with 2 if an executable is missing.
// See docs/internals/testing.md.

import { existsSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { serverCommand } from "../../support/server-process.ts";
import { planOf } from "./plan.ts";
import { type Outcome, play } from "./player.ts";

/**
 * A step may take this multiple of another server's CPU time, plus an allowance per process for JIT
 * compilation and noise.
 */
const cpuFactor = { reference: 3, previous: 2 } as const;
const cpuAllowanceSeconds = 1.5;

const { values: flags } = parseArgs({
  options: {
    seed: { type: "string", default: "1" },
    runs: { type: "string", default: "100" },
    jobs: { type: "string", default: "3" },
    cache: { type: "string" },
    verbose: { type: "boolean" },
  },
});

function print(text: string): void {
  process.stdout.write(`${text}\n`);
}

type Baseline = (seed: number) => Promise<readonly Outcome[]>;

/**
 * Cached outcomes are valid for one executable and one version of the plans. An error of
 * nats-server is not cached.
 */
function baselineOf(variable: string, isDisturbed: boolean): Baseline {
  const path = process.env[variable] ?? "";
  if (!existsSync(path)) {
    print(`nothing was compared: ${variable} does not name an executable`);
    process.exit(2);
  }
  const sources = ["deployment.ts", "operations.ts", "plan.ts", "player.ts"].map((name) =>
    join(import.meta.dir, name),
  );
  const key = Bun.hash(
    [isDisturbed, ...[path, ...sources].map((one) => Bun.hash(readFileSync(one)))].join(),
  ).toString(16);
  return async (seed) => {
    const file =
      flags.cache === undefined ? null : Bun.file(join(flags.cache, `${key}-${seed}.json`));
    if (await file?.exists()) {
      return file?.json();
    }
    const outcomes = await play([resolve(path)], planOf(seed), isDisturbed);
    if (file !== null && (isDisturbed || !outcomes.some(({ isError }) => isError))) {
      await Bun.write(file, JSON.stringify(outcomes));
    }
    return outcomes;
  };
}

function* differences(
  replicas: number,
  fill: Outcome | undefined,
  own: Outcome,
  reference?: Outcome,
  previous?: Outcome,
): Generator<string> {
  if (own.isError || own.result !== reference?.result) {
    yield `the result differs\n    this build:  ${own.result}\n    previous:    ${previous?.result}\n    nats-server: ${reference?.result}`;
  }
  const allowance = cpuAllowanceSeconds * replicas;
  if (own.isStarved && own.cpuSeconds > allowance) {
    yield "it did not finish while the stream was changing";
  }
  const exceeds = (other: Outcome | undefined, factor: number): boolean =>
    other?.isError === false && own.cpuSeconds > other.cpuSeconds * factor + allowance;
  if (!own.hasFailure && exceeds(fill, 1)) {
    yield `it took ${own.cpuSeconds.toFixed(2)} s of CPU, more than storing the whole stream`;
  }
  if (
    exceeds(previous, cpuFactor.previous) ||
    (!own.hasFailure && exceeds(reference, cpuFactor.reference))
  ) {
    yield `too slow: ${cpuText(own, reference, previous)}`;
  }
}

function cpuText(...outcomes: readonly (Outcome | undefined)[]): string {
  const [own, reference, previous] = outcomes.map((one) => one?.cpuSeconds.toFixed(2) ?? "not run");
  return `${own} s of CPU; nats-server ${reference}, previous release ${previous}`;
}

// A crash makes nats-server forget acknowledgements and message IDs, and each purge makes it count
// again. Its undisturbed run defines the results.
const referenceOf = baselineOf("MIDGE_REFERENCE", false);
const previousOf = baselineOf("MIDGE_PREVIOUS", true);
const seeds = Array.from({ length: Number(flags.runs) }, (_, at) => Number(flags.seed) + at);
const failed: number[] = [];

async function compare(seed: number): Promise<void> {
  const plan = planOf(seed);
  const [own, reference] = await Promise.all([
    play(serverCommand(), plan, true),
    referenceOf(seed),
  ]);
  // No outcome of the previous release could fail a run that is correct and within the allowance.
  const isSettled = own.every(
    ({ result, cpuSeconds }, at) =>
      result === reference[at]?.result && cpuSeconds <= cpuAllowanceSeconds * plan.replicas,
  );
  const previous = isSettled ? [] : await previousOf(seed);
  const fill = own.find(({ name }) => name === "fill");
  const lines = own.flatMap((outcome, at) =>
    [...differences(plan.replicas, fill, outcome, reference[at], previous[at])].map(
      (text) => `  ${outcome.name}: ${text}`,
    ),
  );
  if (lines.length > 0) {
    failed.push(seed);
  }
  const title = `seed ${seed} ${lines.length > 0 ? "FAILED" : "passed"}: ${JSON.stringify({ ...plan, steps: undefined })}`;
  const times = own.map(
    (one, at) => `  (${one.name}: ${cpuText(one, reference[at], previous[at])})`,
  );
  print([title, ...lines, ...(flags.verbose ? times : [])].join("\n"));
}

const waiting = seeds.values();
await Promise.all(
  Array.from({ length: Number(flags.jobs) }, async () => {
    for (const seed of waiting) {
      await compare(seed);
    }
  }),
);
print(
  `${seeds.length - failed.length} of ${seeds.length} seeds passed; failed: ${failed.join(", ") || "none"}`,
);
process.exit(failed.length > 0 ? 1 : 0);
