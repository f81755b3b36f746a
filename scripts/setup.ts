// Prepares a fresh clone by installing the dependencies from bun.lock. It also rejects WASM modules
// that are older than assembly/. It is silent and fast when there is nothing to do, and otherwise
// writes to stderr.

import { createHash } from "node:crypto";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { areModulesCurrent } from "./modules.ts";

const root: string = resolve(import.meta.dir, "..");
const installedStamp: string = join(root, "node_modules", ".midge-installed");

function say(text: string): void {
  process.stderr.write(`setup: ${text}\n`);
}

/** Exits the process if the dependencies cannot be installed. */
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

/** Exits the process if the clone cannot run. */
export function setUp(): void {
  installDependencies();
  if (!areModulesCurrent()) {
    say(`wasm/ is not what assembly/ gives: run "bun run build", then commit wasm/`);
    process.exit(1);
  }
}

if (import.meta.main) {
  setUp();
}
