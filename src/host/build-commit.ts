// Finds the commit that the running code was built from.

import { existsSync, readFileSync } from "node:fs";
import { basename, resolve } from "node:path";

/** Defined by the bundler in an executable and in a package. */
declare const midgeCommit: string | undefined;

const shownLength = 8;
const gitTimeoutMillis = 5000;

let known: string | undefined;

/** Returns the abbreviated hash, or "" if it is unknown. */
export function buildCommit(): string {
  known ??=
    typeof midgeCommit === "string"
      ? midgeCommit
      : commitOfSources(resolve(import.meta.dir, "../.."));
  return known;
}

/**
 * The `define` option that stamps a bundle. MIDGE_COMMIT serves a build without the repository,
 * such as that of an image.
 */
export function commitDefinition(): { readonly midgeCommit: string } {
  return {
    midgeCommit: JSON.stringify(abbreviated(process.env["MIDGE_COMMIT"] ?? "") || buildCommit()),
  };
}

/** `root` is a clone, or a package that Bun or npm has installed from a git URL. */
export function commitOfSources(root: string): string {
  try {
    if (existsSync(`${root}/.git`)) {
      const git = Bun.spawnSync(["git", "--git-dir", `${root}/.git`, "rev-parse", "HEAD"], {
        timeout: gitTimeoutMillis,
      });
      return abbreviated(git.stdout.toString());
    }
    if (existsSync(`${root}/.bun-tag`)) {
      return abbreviated(readFileSync(`${root}/.bun-tag`, "utf8"));
    }
    const { packages } = JSON.parse(readFileSync(resolve(root, "../.package-lock.json"), "utf8"));
    return abbreviated(packages[`node_modules/${basename(root)}`].resolved);
  } catch {
    return "";
  }
}

/** The hash may follow a URL or a repository's name. */
function abbreviated(text: string): string {
  const hash = text.trim().split(/[#-]/).at(-1) ?? "";
  return /^[0-9a-f]{7,64}$/.test(hash) ? hash.slice(0, shownLength) : "";
}
