// Finds Node.js itself: `bun run` puts another `node` first in the path, which is Bun.

import { existsSync } from "node:fs";
import { join } from "node:path";

function findNode(): string | null {
  const found = (process.env["PATH"] ?? "")
    .split(":")
    .map((directory) => join(directory, "node"))
    .filter((path) => existsSync(path))
    .find((path) => {
      const { stdout } = Bun.spawnSync([path, "-p", "process.versions.bun"], { stderr: "ignore" });
      return stdout.toString() === "undefined\n";
    });
  return found ?? null;
}

/** Null on a machine that has only Bun: tests that need Node.js are left out there. */
export const foundNode: string | null = findNode();
/** The same for tests that are not. */
export const node: string = foundNode ?? "";
