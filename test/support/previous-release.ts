// Finds the previous release of the server, for the rolling upgrade test.

import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";

const commit = "6f5ed1f";
const root: string = resolve(import.meta.dir, "..", "..");
const executable: string = process.env["MIDGE_PREVIOUS"] ?? "";

export interface PreviousRelease extends Disposable {
  readonly command: readonly string[];
}

/** Why the previous release cannot be run, or null if it can. */
export function previousReleaseProblem(): string | null {
  const isInHistory = (): boolean =>
    Bun.which("git") !== null &&
    Bun.spawnSync(["git", "cat-file", "-e", `${commit}:src`], { cwd: root }).success;
  return executable !== "" || isInHistory()
    ? null
    : `MIDGE_PREVIOUS is not set, and commit ${commit} is not in the git history`;
}

/** The executable that MIDGE_PREVIOUS names, or else the sources of the release, extracted from git into a temporary directory. */
export async function openPreviousRelease(): Promise<PreviousRelease> {
  if (executable !== "") {
    return { command: [resolve(executable)], [Symbol.dispose]: () => undefined };
  }
  const paths = ["src", "wasm", "web", "package.json"];
  const archive = Bun.spawnSync(["git", "archive", commit, ...paths], { cwd: root });
  if (!archive.success) {
    throw new Error(`git archive ${commit} failed: ${archive.stderr.toString()}`);
  }
  const directory = mkdtempSync(join(tmpdir(), "midge-previous-"));
  await new Bun.Archive(archive.stdout).extract(directory);
  symlinkSync(join(root, "node_modules"), join(directory, "node_modules"));
  return {
    command: [process.execPath, join(directory, "src", "cli", "main.ts")],
    [Symbol.dispose]: () => rmSync(directory, { recursive: true }),
  };
}
