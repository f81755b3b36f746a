// Runs earlier releases of the server from the git history, for the tests of upgrades. They use the
// current node_modules, so the packages that they import must stay in package.json.

import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { previousCommit } from "../../bench/support/previous-commit.ts";

const root: string = resolve(import.meta.dir, "..", "..");
const executable: string = process.env["MIDGE_PREVIOUS"] ?? "";

/**
 * The release from which a rolling upgrade must work: the previous one, or the executable that
 * MIDGE_PREVIOUS names.
 */
export const previousRelease: string = executable || previousCommit;

export interface PreviousRelease extends Disposable {
  readonly command: readonly string[];
}

function hasPath(commit: string, path: string): boolean {
  return Bun.spawnSync(["git", "cat-file", "-e", `${commit}:${path}`], { cwd: root }).success;
}

/** Why the release cannot be run, or null if it can. */
export function previousReleaseProblem(release: string): string | null {
  const isInHistory = (): boolean => Bun.which("git") !== null && hasPath(release, "src");
  return release === executable || isInHistory()
    ? null
    : `commit ${release} is not in the git history`;
}

/** For a commit, extracts its sources from git into a temporary directory. */
export async function openPreviousRelease(release: string): Promise<PreviousRelease> {
  if (release === executable) {
    return { command: [resolve(executable)], [Symbol.dispose]: () => undefined };
  }
  const paths = ["src", "wasm", "frontend-bundle", "package.json"];
  const archive = Bun.spawnSync(["git", "archive", release, ...paths], { cwd: root });
  if (!archive.success) {
    throw new Error(`git archive ${release} failed: ${archive.stderr.toString()}`);
  }
  const directory = mkdtempSync(join(tmpdir(), "midge-previous-"));
  await new Bun.Archive(archive.stdout).extract(directory);
  symlinkSync(join(root, "node_modules"), join(directory, "node_modules"));
  return {
    command: [process.execPath, join(directory, "src", "cli", "main.ts")],
    [Symbol.dispose]: () => rmSync(directory, { recursive: true }),
  };
}
