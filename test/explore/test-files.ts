// Makes a kind of seeded run from test files. Each seed runs one of the files.

import { resolve } from "node:path";
import type { Kind } from "./kind.ts";

const root: string = resolve(import.meta.dir, "..", "..");

export function testFilesKind(
  name: string,
  share: number,
  paths: readonly string[],
  variable: "MIDGE_FIRST_SEED" | "MIDGE_SEED" = "MIDGE_FIRST_SEED",
): Kind {
  // In this order, a short exploration samples many directories.
  const files = paths.toSorted((one, other) => Bun.hash.crc32(one) - Bun.hash.crc32(other));
  const fileOf = (seed: number): string => `./${files[seed % files.length]}`;
  const scale = process.env["MIDGE_SCALE"] || "0.1";
  return {
    name,
    share,
    files: files.length,
    command: (seed) => `MIDGE_SCALE=${scale} ${variable}=${seed} bun run test ${fileOf(seed)}`,
    run: async (seed) => {
      const flags = ["--no-orphans", "--only-failures", "--timeout=180000"];
      const child = Bun.spawn([process.execPath, "test", ...flags, fileOf(seed)], {
        cwd: root,
        env: { ...process.env, MIDGE_SCALE: scale, [variable]: String(seed) },
        stdio: ["ignore", "pipe", "pipe"],
      });
      const output = await Promise.all([child.stdout.text(), child.stderr.text()]);
      if ((await child.exited) !== 0) {
        throw new Error(output.join(""));
      }
    },
  };
}
