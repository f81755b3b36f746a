// Builds dist/midge, a single executable that contains Bun and the WASM modules. It runs from any directory and under any name.

import { mkdirSync, renameSync, rmSync, statSync } from "node:fs";
import { join, resolve } from "node:path";

const root: string = resolve(import.meta.dir, "..");
const target: string = join(root, "dist", "midge");
// Build under a temporary name and then rename, because a running executable cannot be overwritten.
const aside: string = join(root, "dist", `.aside-${process.pid}`);

mkdirSync(join(root, "dist"), { recursive: true });
const done = Bun.spawnSync(
  [
    process.execPath,
    "build",
    "--compile",
    "--minify",
    "--bytecode",
    "--format=esm",
    "--sourcemap",
    // Files in the working directory must not change the program's behaviour.
    "--no-compile-autoload-dotenv",
    "--no-compile-autoload-bunfig",
    "src/cli/main.ts",
    "--outfile",
    aside,
  ],
  { cwd: root, stdio: ["ignore", 2, 2] },
);
// The source map is embedded in the executable.
rmSync(`${aside}.map`, { force: true });
if (done.success) {
  renameSync(aside, target);
  const megabytes = (statSync(target).size / 1e6).toFixed(1);
  process.stdout.write(`compiled dist/midge (${megabytes} MB)\n`);
} else {
  rmSync(aside, { force: true });
  process.exitCode = 1;
}
