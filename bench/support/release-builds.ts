// Compiles the working tree and earlier commits, for the programs that compare two releases.

import { cpSync, existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { exitWith, programAt, root } from "./arguments.ts";
import { outputDirectory, outputOf } from "./generators.ts";
import { previousCommit } from "./previous-commit.ts";

const git: readonly string[] = ["git", "-C", root];

function run(command: readonly string[], variables: Record<string, string> = {}): string {
  const { text, isSuccess } = outputOf(command, variables);
  return isSuccess ? text.trim() : exitWith(`${command.join(" ")} failed`);
}

/** Compiles the sources in a directory, and returns the path of the executable. */
export function compiled(directory: string, variables: Record<string, string> = {}): string {
  run([process.execPath, "run", `--cwd=${directory}`, "compile"], variables);
  return join(directory, "dist", "midge");
}

/** Compiles a commit once, and returns the path of the executable. */
export function compiledCommit(revision: string): string {
  const commit = run([...git, "rev-parse", "--verify", `${revision}^{commit}`]);
  const executable = join(outputDirectory, `midge-${commit}`);
  if (!existsSync(executable)) {
    // Inside the project, the test runner and the linter would find these sources too.
    const directory = mkdtempSync(join(tmpdir(), "midge-release-"));
    process.on("exit", () => rmSync(directory, { recursive: true }));
    const archive = join(directory, "source.tar");
    run([...git, "archive", "-o", archive, commit]);
    run(["tar", "-xf", archive, "-C", directory]);
    cpSync(compiled(directory, { MIDGE_COMMIT: commit.slice(0, 8) }), executable);
  }
  return executable;
}

/** The executable that MIDGE_PREVIOUS names, or else that of the previous release. */
export function previousRelease(): string {
  const named = process.env["MIDGE_PREVIOUS"];
  return named ? programAt(named) : compiledCommit(previousCommit);
}
