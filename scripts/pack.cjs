// Builds the package's bundles before packing (`prepare`), and removes them afterwards (`clean`).
// It runs on Node.js. On a machine without the project's version of Bun, it gets Bun through npx.
"use strict";

const { execSync, spawnSync } = require("node:child_process");
const { rmSync } = require("node:fs");
const { bun: version } = require("../package.json").dependencies;

if (process.argv[2] === "clean") {
  rmSync("dist/package", { recursive: true, force: true });
} else {
  const found = spawnSync("bun --version", { shell: true, encoding: "utf8" }).stdout.trim();
  const bun = found === version ? "bun" : `npx -y bun@${version}`;
  // npm passes its flags on in the environment. With `npm pack --dry-run`, npx would install
  // nothing.
  const env = { ...process.env, npm_config_dry_run: undefined, npm_config_json: undefined };
  execSync(`${bun} scripts/setup.ts && ${bun} scripts/bundle.ts`, { env, stdio: "inherit" });
}
