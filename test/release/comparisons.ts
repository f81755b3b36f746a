// Runs the programs that compare a build with the previous release, and collects their results.

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { generator } from "../../bench/support/generators.ts";
import { hasReference } from "../compare/both-servers.ts";
import { type Faults, type Grid, newFaults, worseAspects, worseCells } from "./regressions.ts";

export interface ComparisonDeps {
  /** The executable of the new build. */
  readonly own: string;
  /** The executable of the previous release. */
  readonly previous: string;
  /** Contains the logs and results of this run only. */
  readonly directory: string;
  /** Runs a program with its output in NAME.log, and returns whether it succeeded. */
  run(name: string, command: string[], variables?: Record<string, string>): Promise<boolean>;
}

export interface Comparison {
  readonly name: string;
  /** Why the comparison cannot run, or null if it can. */
  readonly problem: string | null;
  /** A timed comparison runs alone. */
  readonly isTimed: boolean;
  regressions(deps: ComparisonDeps): Promise<Faults>;
}

/** Runs a program that writes its results to the file named by `--json`. */
async function resultsOf<Results>(
  deps: ComparisonDeps,
  name: string,
  command: (jsonOption: string) => string[],
  variables: Record<string, string> = {},
): Promise<Results> {
  const path = join(deps.directory, `${name}.json`);
  await deps.run(name, command(`--json=${path}`), variables);
  if (!existsSync(path)) {
    throw new Error(`there are no results; see ${name}.log`);
  }
  return JSON.parse(readFileSync(path, "utf8"));
}

async function seededRegressions(
  deps: ComparisonDeps,
  script: string,
  ...options: string[]
): Promise<Faults> {
  const faultsOf = (build: "own" | "previous"): Promise<Faults> =>
    resultsOf(
      deps,
      `${script}-${build}`,
      (jsonOption) => [process.execPath, `test/compare/${script}.ts`, jsonOption, ...options],
      { MIDGE_SERVER: deps[build] },
    );
  return await newFaults(await faultsOf("own"), () => faultsOf("previous"));
}

async function upgradeRegressions({ own, previous, run }: ComparisonDeps): Promise<Faults> {
  const isSuccess = await run(
    "rolling-upgrade",
    [process.execPath, "run", "test", "test/faults/rolling-upgrade.test.ts"],
    { MIDGE_SERVER: own, MIDGE_PREVIOUS: previous, MIDGE_ROLL_BACK: "1" },
  );
  return isSuccess ? {} : { "the upgrade or the rollback failed": "see rolling-upgrade.log" };
}

/** Any failed cell counts, because the previous release may have the same fault. */
async function endingRegressions({ own, run }: ComparisonDeps): Promise<Faults> {
  const command = [process.execPath, "test/endings/main.ts"];
  const isSuccess = await run("endings", command, { MIDGE_SERVER: own });
  return isSuccess ? {} : { "a cell of the matrix failed": "see endings.log" };
}

async function gridRegressions(deps: ComparisonDeps): Promise<Faults> {
  const measure = (name: string, ...flags: string[]): Promise<Grid> =>
    resultsOf(deps, name, (jsonOption) => [
      generator("back-pressure"),
      ...[jsonOption, `-saved=${join(deps.directory, name)}`, ...flags],
      ...[deps.previous, deps.own],
    ]);
  const suspects = Object.entries(await measure("back-pressure"))
    .filter(([, results]) => worseAspects(...results).length > 0)
    .map(([cell]) => `^\\Q${cell}\\E$`);
  // A cell near a limit can end either way, so it counts only if it is worse twice.
  return suspects.length === 0
    ? {}
    : worseCells(await measure("back-pressure-again", `-only=${suspects.join("|")}`));
}

export const comparisons: readonly Comparison[] = [
  {
    name: "sequences",
    problem: null,
    isTimed: false,
    regressions: (deps) => seededRegressions(deps, "sequences"),
  },
  {
    name: "source-edits",
    problem: hasReference ? null : "MIDGE_REFERENCE names no nats-server for the expected results",
    isTimed: false,
    regressions: (deps) =>
      seededRegressions(
        deps,
        "source-edits",
        `--expected=${join(deps.directory, "nats-server.json")}`,
      ),
  },
  { name: "rolling-upgrade", problem: null, isTimed: false, regressions: upgradeRegressions },
  { name: "endings", problem: null, isTimed: true, regressions: endingRegressions },
  {
    name: "back-pressure",
    problem: process.platform === "linux" && Bun.which("go") ? null : "it needs Linux and Go",
    isTimed: true,
    regressions: gridRegressions,
  },
];
