// Reports where a build is worse than the previous release. It exits with 1 if there is such a
// regression, or if a comparison did not finish.
// Usage: bun run test:release [--commit COMMIT] [--previous COMMIT] [--only NAME,...]

import { closeSync, mkdirSync, mkdtempSync, openSync } from "node:fs";
import { join, relative } from "node:path";
import { parseArgs } from "node:util";
import { exitWith, programAt, root } from "../../bench/support/arguments.ts";
import { outputOf } from "../../bench/support/generators.ts";
import { compiled, compiledCommit, previousRelease } from "../../bench/support/release-builds.ts";
import { print } from "../compare/estates/command-line.ts";
import { type Comparison, type ComparisonDeps, comparisons } from "./comparisons.ts";
import { reasonToAccept } from "./regressions.ts";

const maxMinutes = 30;

const names = comparisons.map(({ name }) => name);
const { values: flags } = parseArgs({
  options: {
    // The default is MIDGE_SERVER, or else the working tree.
    commit: { type: "string" },
    // The default is MIDGE_PREVIOUS, or else the commit in bench/support/previous-commit.ts.
    previous: { type: "string" },
    only: { type: "string", default: names.join() },
  },
});
const chosen = flags.only.split(",");
if (!chosen.every((name) => names.includes(name))) {
  exitWith(`the comparisons are ${names.join(", ")}`);
}

function currentBuild(): string {
  const named = process.env["MIDGE_SERVER"];
  return named ? programAt(named) : compiled(root);
}

/** Returns a text such as "1.9.0+7b1b5277". */
function buildOf(executable: string): string {
  const { text } = outputOf([executable, "--version"]);
  return /\(midge ([\w.+-]+)/.exec(text)?.[1] ?? exitWith(`${executable} is not Midge`);
}

/** Each program has a process group of its own, so that its servers can be stopped with it. */
const running = new Map<string, Bun.Subprocess>();
process.on("exit", () => {
  for (const [name, { pid }] of running) {
    print(`${name} did not finish`);
    process.kill(-pid, "SIGKILL");
  }
});
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) {
  process.on(signal, () => process.exit(1));
}
setTimeout(() => {
  print(`the limit of ${maxMinutes} minutes has passed`);
  process.exit(1);
}, maxMinutes * 60_000);

mkdirSync(join(root, "build"), { recursive: true });
const deps: ComparisonDeps = {
  own: flags.commit === undefined ? currentBuild() : compiledCommit(flags.commit),
  previous: flags.previous === undefined ? previousRelease() : compiledCommit(flags.previous),
  directory: mkdtempSync(join(root, "build", "release-test-")),
  run: async (name, command, variables) => {
    const log = openSync(join(deps.directory, `${name}.log`), "w");
    const child = Bun.spawn(command, {
      cwd: root,
      env: { ...process.env, ...variables },
      stdio: ["ignore", log, log],
      detached: true,
    });
    running.set(name, child);
    const status = await child.exited;
    running.delete(name);
    closeSync(log);
    return status === 0;
  },
};
const previousBuild = buildOf(deps.previous);
const [previousVersion = ""] = previousBuild.split("+");
const counts = { worse: 0, accepted: 0, unfinished: 0, skipped: 0 };

async function report({ name, problem, regressions }: Comparison): Promise<void> {
  const reasonToSkip = chosen.includes(name) ? problem : "--only does not name it";
  if (reasonToSkip !== null) {
    counts.skipped++;
    print(`${name}: skipped: ${reasonToSkip}`);
    return;
  }
  try {
    const found = Object.entries(await regressions(deps));
    print(`${name}: ${found.length === 0 ? "not worse" : `worse in ${found.length} results`}`);
    for (const [fault, details] of found) {
      const reason = reasonToAccept(previousVersion, fault);
      counts[reason === undefined ? "worse" : "accepted"]++;
      print(`  ${fault}: ${details}${reason === undefined ? "" : `\n    accepted: ${reason}`}`);
    }
  } catch (failure) {
    counts.unfinished++;
    print(`${name}: did not finish: ${failure}`);
  }
}

print(`comparing ${buildOf(deps.own)} with ${previousBuild}`);
print(`the logs are in ${relative(root, deps.directory)}`);
await Promise.all(comparisons.filter(({ isTimed }) => !isTimed).map(report));
for (const comparison of comparisons.filter(({ isTimed }) => isTimed)) {
  await report(comparison);
}
print(
  `${counts.worse} regressions, and ${counts.accepted} accepted ones; ${counts.skipped} comparisons skipped and ${counts.unfinished} unfinished; ${Math.ceil(process.uptime() / 60)} minutes`,
);
process.exit(counts.worse + counts.unfinished === 0 ? 0 : 1);
