// Finds earlier releases of the server, for the tests of mixed clusters and rolling upgrades.

import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";

const root: string = resolve(import.meta.dir, "..", "..");
const executable: string = process.env["MIDGE_PREVIOUS"] ?? "";

/**
 * The releases from which a rolling upgrade must work: commits, or only the executable that
 * MIDGE_PREVIOUS names.
 */
export const previousReleases: readonly string[] =
  executable === ""
    ? [
        "6f5ed1f",
        "8ef10403",
        "350c2c8a",
        "562eb900",
        "22491272",
        "0d51ce99",
        "41ff6c01",
        "7b1b5277",
      ]
    : [executable];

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
  // Older releases have the dashboard's bundle in web/.
  const bundle = hasPath(release, "web") ? "web" : "frontend-bundle";
  const paths = ["src", "wasm", bundle, "package.json"];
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
