// Finds the real Node.js. `bun run` puts its own `node`, which is Bun, first in the PATH.

import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";

function findNode(): string | null {
  const found = (process.env["PATH"] ?? "")
    .split(delimiter)
    .map((directory) => join(directory, process.platform === "win32" ? "node.exe" : "node"))
    .filter((path) => existsSync(path))
    .find((path) => {
      const { stdout } = Bun.spawnSync([path, "-p", "process.versions.bun"], { stderr: "ignore" });
      return stdout.toString() === "undefined\n";
    });
  return found ?? null;
}

/** Null if Node.js is not installed. Tests that need it are then skipped. */
export const foundNode: string | null = findNode();
/** The same path as a plain string, for use in tests that are skipped without Node.js. */
export const node: string = foundNode ?? "";
