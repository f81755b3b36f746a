// Compares the CPU time of ordinary operations in the working tree with the previous release, and
// exits with 1 if one has regressed. Its arguments are passed to bench/costs.

import { cpSync, existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import manifest from "../../package.json" with { type: "json" };
import { exitWith, programAt, root } from "../support/arguments.ts";
import { generator, outputDirectory, outputOf } from "../support/generators.ts";

const maxRatio = 1.3;

function run(...command: string[]): string {
  const { text, isSuccess } = outputOf(command);
  return isSuccess ? text.trim() : exitWith(`${command.join(" ")} failed`);
}

function compiled(directory: string): string {
  run(process.execPath, "run", `--cwd=${directory}`, "compile");
  return join(directory, "dist", "midge");
}

/** The first change after a release sets the next version, so its parent is that release. */
function previousRelease(): string {
  const { version } = manifest;
  const git = ["git", "-C", root];
  const commit = run(
    ...git,
    "log",
    "-1",
    "--format=%P",
    `-S"version": "${version}"`,
    "--",
    "package.json",
  );
  if (commit === "") {
    exitWith(
      `the git history has no release before ${version}; set MIDGE_PREVIOUS to its executable`,
    );
  }
  const executable = join(outputDirectory, `midge-${commit}`);
  if (!existsSync(executable)) {
    // Inside the project, the test runner and the linter would find these sources too.
    const directory = mkdtempSync(join(tmpdir(), "midge-release-"));
    process.on("exit", () => rmSync(directory, { recursive: true }));
    const archive = join(directory, "source.tar");
    run(...git, "archive", "-o", archive, commit);
    run("tar", "-xf", archive, "-C", directory);
    cpSync(compiled(directory), executable);
  }
  return executable;
}

/** Prints the table, and returns the rows that failed or cost too much. */
async function rejectedRows(
  options: readonly string[],
  executables: readonly string[],
): Promise<string[]> {
  const costs = Bun.spawn([generator("costs"), `-max=${maxRatio}`, ...options, ...executables]);
  let table = "";
  for await (const text of costs.stdout.pipeThrough(new TextDecoderStream())) {
    process.stdout.write(text);
    table += text;
  }
  const lines = table
    .split("\n")
    .filter((line) => line.endsWith(" ABOVE") || line.includes(" FAILED on "));
  if ((await costs.exited) !== (lines.length > 0 ? 1 : 0)) {
    exitWith("bench/costs did not finish");
  }
  return lines.map((line) => line.slice(0, line.indexOf(" ")));
}

const named = process.env["MIDGE_PREVIOUS"];
const servers = [compiled(root), named ? programAt(named) : previousRelease()];
const flags = ["-reuse", "-warm=4", "-rounds=3", ...process.argv.slice(2)];
const suspects = await rejectedRows(flags, servers);
if (suspects.length > 0) {
  // Among so many short measurements, a few exceed the limit by chance.
  const confirmed = await rejectedRows(
    [...flags, "-runs=3", "-rounds=6", `-only=${suspects.join()}`],
    servers,
  );
  process.exitCode = confirmed.length > 0 ? 1 : 0;
}
