// Builds the files of a release in dist/release: an archive for each platform, the npm package, and
// SHA256SUMS. Arguments select platforms; the default is all of them. It publishes nothing.

import { createHash } from "node:crypto";
import { copyFileSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { version } from "../package.json";
import { compile } from "./compile.ts";
import { executableName, targetNamed, targets } from "./targets.ts";

const root: string = resolve(import.meta.dir, "..");
const directory: string = join(root, "dist", "release");
const enclosed: readonly string[] = [
  "LICENSE",
  "README.md",
  "CHANGELOG.md",
  "deploy/midge.service",
];

function run(cwd: string, ...command: string[]): void {
  if (!Bun.spawnSync(command, { cwd, stdio: ["ignore", 2, 2] }).success) {
    throw new Error(`${command.join(" ")} failed`);
  }
}

function buildArchive(target: string): void {
  const name = `midge-${version}-${target}`;
  compile(target, join(directory, name, executableName("midge", target)), { ordered: true });
  for (const path of enclosed) {
    copyFileSync(join(root, path), join(directory, name, basename(path)));
  }
  run(directory, "tar", "-czf", `${name}.tar.gz`, name);
  rmSync(join(directory, name), { recursive: true });
}

function checksumLine(name: string): string {
  const bytes = readFileSync(join(directory, name));
  return `${createHash("sha256").update(bytes).digest("hex")}  ${name}\n`;
}

try {
  const wanted = process.argv.slice(2).map(targetNamed);
  if (!readFileSync(join(root, "CHANGELOG.md"), "utf8").includes(`\n## ${version}\n`)) {
    throw new Error(`CHANGELOG.md has no section "## ${version}"`);
  }
  rmSync(directory, { recursive: true, force: true });
  for (const target of wanted.length === 0 ? targets : wanted) {
    buildArchive(target);
  }
  run(root, process.execPath, "pm", "pack", "--quiet", "--destination", directory);
  const sums = readdirSync(directory).sort().map(checksumLine).join("");
  writeFileSync(join(directory, "SHA256SUMS"), sums);
  process.stdout.write(`${sums}built dist/release\n`);
} catch (failure) {
  process.stderr.write(`release: ${failure instanceof Error ? failure.message : failure}\n`);
  process.exitCode = 1;
}
