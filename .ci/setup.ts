// Everything a fresh clone needs before it can run: the dependencies from bun.lock. It also refuses WASM modules that are
// older than assembly/. Says nothing and costs little when there is nothing to do; what it says goes to stderr.

import { createHash } from "node:crypto";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { areModulesCurrent } from "./modules.ts";

const root: string = resolve(import.meta.dir, "..");
const installedStamp: string = join(root, "node_modules", ".midge-installed");

function say(text: string): void {
  process.stderr.write(`setup: ${text}\n`);
}

/** Ends the process when they cannot be had. */
export function installDependencies(): void {
  const digest = createHash("sha256")
    .update(readFileSync(join(root, "bun.lock")))
    .digest("hex");
  if (existsSync(installedStamp) && readFileSync(installedStamp, "utf8") === digest) {
    return;
  }
  say("installing dependencies from bun.lock");
  const done = Bun.spawnSync([process.execPath, "install", "--frozen-lockfile"], {
    cwd: root,
    stdio: ["ignore", 2, 2],
    env: { ...process.env, BUN_BE_BUN: "1" },
  });
  if (!done.success) {
    say("bun install failed");
    process.exit(1);
  }
  // The file may be a hard link that another checkout shares.
  rmSync(installedStamp, { force: true });
  writeFileSync(installedStamp, digest);
}

if (import.meta.main) {
  installDependencies();
  if (!areModulesCurrent()) {
    say(`wasm/ is not what assembly/ gives: run "bun run build", then commit wasm/`);
    process.exitCode = 1;
  }
}
