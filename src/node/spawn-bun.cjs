// Starts the program, or the child process of midge/node, from Node.js. It uses bun.sh, except on
// Windows and under Yarn's Plug'n'Play, which has no node_modules for that script to search.
"use strict";

const { spawn } = require("node:child_process");
const { existsSync, readFileSync, statSync } = require("node:fs");
const { createRequire } = require("node:module");
const { dirname, join } = require("node:path");

const sources = { main: "../cli/main.ts", child: "child.ts" };
/** If install scripts were not run, the package's bun.exe is only a small stub. */
const maxStubBytes = 100_000;
const isWindows = process.platform === "win32";

/** Returns the Bun that the `bun` package has installed, or else the machine's Bun. */
function findBun() {
  const name = isWindows ? "bun.exe" : "bun";
  try {
    const manifest = require.resolve("bun/package.json");
    const installed = join(dirname(manifest), "bin", "bun.exe");
    return statSync(installed).size > maxStubBytes
      ? installed
      : createRequire(manifest).resolve(`@oven/bun-${platformName()}/bin/${name}`);
  } catch {
    return name;
  }
}

function platformName() {
  const system = isWindows ? "windows" : process.platform;
  const isMusl = system === "linux" && !process.report.getReport().header.glibcVersionRuntime;
  return `${system}-${process.arch.replace("arm64", "aarch64")}${isMusl ? "-musl" : ""}`;
}

function environment() {
  const env = { ...process.env, BUN_BE_BUN: "1" };
  const settings = readFileSync(join(__dirname, "../host/runtime-settings.sh"), "utf8");
  for (const [, name, value] of settings.matchAll(/^export (\w+)="\$\{\w+:-(\d+)\}"$/gm)) {
    env[name] ||= value;
  }
  return env;
}

/** `entry` is "main" or "child". A packed package has a bundle for each. */
exports.spawnBun = (entry, args, stdio) => {
  if (!isWindows && process.versions.pnp === undefined) {
    return spawn("/bin/sh", [join(__dirname, "bun.sh"), entry, ...args], { stdio });
  }
  const bundle = join(__dirname, `../../dist/package/${entry}.js`);
  const script = existsSync(bundle) ? bundle : join(__dirname, sources[entry]);
  // Files in the working directory (.env, bunfig.toml) must not change the program's behaviour.
  const flags = ["--no-env-file", `--config=${join(__dirname, "empty.toml")}`];
  return spawn(findBun(), [...flags, script, ...args], { stdio, env: environment() });
};
