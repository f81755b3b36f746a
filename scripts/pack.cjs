// Builds the package's bundles before packing (`prepare`) or while npm installs it from Git
// (`git`), and removes them after packing (`clean`). It runs on Node.js. On a machine without the
// project's version of Bun, it gets Bun through npx.
"use strict";

const { execSync, spawnSync } = require("node:child_process");
const { rmSync } = require("node:fs");
const { bun: version } = require("../package.json").dependencies;

function runWithBun(...scripts) {
  const found = spawnSync("bun --version", { shell: true, encoding: "utf8" }).stdout.trim();
  const bun = found === version ? "bun" : `npx -y bun@${version}`;
  // npm passes its flags on in the environment. With `npm pack --dry-run`, npx would install
  // nothing.
  const env = { ...process.env, npm_config_dry_run: undefined, npm_config_json: undefined };
  for (const script of scripts) {
    execSync(`${bun} ${script}`, { env, stdio: "inherit" });
  }
}

if (process.argv[2] === "clean") {
  rmSync("dist/package", { recursive: true, force: true });
} else if (process.argv[2] === "prepare") {
  runWithBun("scripts/setup.ts", "scripts/bundle.ts");
} else if (process.env._PACOTE_NO_PREPARE_ !== undefined) {
  // For a Git dependency, npm runs no `prepack`, but `npm install` in a temporary clone, with this
  // variable. An ordinary clone must get no bundles, which would hide later changes of its sources.
  // The hook is `postprepare`, because pnpm refuses a Git dependency that has a `prepare` script.
  runWithBun("scripts/bundle.ts");
}
