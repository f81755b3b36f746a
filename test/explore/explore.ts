// Divides a given time among kinds of seeded run, each with consecutive seeds. It continues after a
// failure, and ends with the counts and a command that repeats each failure.

import { randomInt } from "node:crypto";
import { parseArgs } from "node:util";
import { firstSeed } from "../support/seed-settings.ts";
import type { Kind } from "./kind.ts";
import { SeedWorker, serveSeeds } from "./seed-worker.ts";

const reportMillis = 60_000;

interface Plan {
  readonly kinds: readonly Kind[];
  readonly seed: number;
  readonly minutes: number;
  readonly runs: number;
  readonly workers: number;
  readonly timeoutSeconds: number;
}

interface Progress {
  readonly kind: Kind;
  runs: number;
  active: number;
  failed: number;
  millis: number;
}

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

function readPlan(kinds: readonly Kind[], workers: number): Plan {
  const text = { type: "string" } as const;
  const { values } = parseArgs({
    options: { minutes: text, seed: text, runs: text, only: text, workers: text, timeout: text },
  });
  const number = (name: keyof typeof values, usual: number, form = /^[1-9]\d*$/): number => {
    const value = values[name];
    if (value !== undefined && !form.test(value)) {
      throw new Error(`"${value}" is not a valid number for --${name}`);
    }
    return Number(value ?? usual);
  };
  const names = kinds.map(({ name }) => name);
  const only = values.only?.split(",") ?? names;
  const unknown = only.find((name) => !names.includes(name));
  if (unknown !== undefined) {
    throw new Error(`there is no kind "${unknown}"; the kinds are ${names.join(", ")}`);
  }
  return {
    kinds: kinds.filter(({ name }) => only.includes(name)),
    seed: number("seed", firstSeed ?? randomInt(1_000_000, 200_000_000), /^\d+$/),
    minutes: number("minutes", 10, /^\d+(?:\.\d+)?$/),
    runs: number("runs", Number.POSITIVE_INFINITY),
    workers: number("workers", workers),
    timeoutSeconds: number("timeout", 900),
  };
}

function summaryOf({ kind, runs, failed, millis }: Progress): string {
  const files = kind.files ? ` (${Math.min(runs, kind.files)} of ${kind.files} files)` : "";
  return `${kind.name}: ${runs} runs${files}, ${failed} failed, ${Math.round(millis / 1000)} s`;
}

/** Returns whether all runs passed. */
async function runPlan(plan: Plan): Promise<boolean> {
  const end = performance.now() + plan.minutes * 60_000;
  const all = plan.kinds.map((kind) => ({ kind, runs: 0, active: 0, failed: 0, millis: 0 }));
  const commands: string[] = [];
  let runs = 0;
  // Every kind runs at least once. The idle kind that has used the least of its share runs next.
  const next = (): Progress | undefined =>
    all
      .filter((one) => runs < plan.runs && (one.runs === 0 || performance.now() < end))
      .sort((a, b) => a.active - b.active || a.millis / a.kind.share - b.millis / b.kind.share)[0];
  const work = async (): Promise<void> => {
    using worker = new SeedWorker();
    for (let progress = next(); progress !== undefined; progress = next()) {
      const { name, command } = progress.kind;
      const seed = plan.seed + progress.runs++;
      const began = performance.now();
      runs++;
      progress.active++;
      const failure = await worker.run({ name, seed }, plan.timeoutSeconds * 1000);
      progress.active--;
      progress.millis += performance.now() - began;
      if (failure !== null) {
        progress.failed++;
        commands.push(
          command?.(seed) ?? `bun run test:explore --only ${name} --seed ${seed} --runs 1`,
        );
        print(`\nFAILED ${name}, seed ${seed}: ${failure}\nrepeat: ${commands.at(-1)}\n`);
      }
    }
  };
  print(`first seed: ${plan.seed}`);
  const timer = setInterval(
    () => print(`${runs} started, ${commands.length} failed`),
    reportMillis,
  );
  await Promise.all(Array.from({ length: plan.workers }, work));
  clearInterval(timer);
  print([...all.map(summaryOf), ...commands.map((command) => `repeat: ${command}`)].join("\n"));
  print(`${runs} runs, ${commands.length} failed`);
  return commands.length === 0;
}

/** Reads the command line. The exit code is 1 if a seed failed, and 2 if nothing could run. */
export async function explore(kinds: readonly Kind[], workers = 1): Promise<void> {
  if (process.send !== undefined && process.argv.includes("--worker")) {
    serveSeeds(kinds);
    return;
  }
  try {
    process.exitCode = (await runPlan(readPlan(kinds, workers))) ? 0 : 1;
  } catch (failure) {
    process.stderr.write(`explore: ${failure instanceof Error ? failure.message : failure}\n`);
    process.exitCode = 2;
  }
}
