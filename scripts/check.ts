// Runs the checks asc, tsc, browser, examples, biome, comments and tests (the fast tier) in turn,
// and prints a summary line for each. It exits with code 1 if any failed.

import { join, resolve } from "node:path";

const root: string = resolve(import.meta.dir, "..");

interface Step {
  readonly name: string;
  readonly command: readonly string[];
}

const bun: string = process.execPath;
const bin = (...parts: string[]): string => join("node_modules", ...parts);

const steps: readonly Step[] = [
  // Compiles assembly/ and verifies that the committed modules match the result.
  { name: "asc", command: [bun, "scripts/build.ts", "--check"] },
  { name: "tsc", command: [bun, bin("typescript", "bin", "tsc"), "--noEmit", "-p", "."] },
  // Browser code is checked separately because it has different globals.
  {
    name: "browser",
    command: [bun, bin("typescript", "bin", "tsc"), "--noEmit", "-p", "frontend"],
  },
  // Most examples are JavaScript without annotations, so their settings are not strict.
  { name: "examples", command: [bun, bin("typescript", "bin", "tsc"), "-p", "examples"] },
  {
    name: "biome",
    command: [bun, bin("@biomejs", "biome", "bin", "biome"), "check", "--error-on-warnings", "."],
  },
  { name: "comments", command: [bun, "scripts/comments.ts"] },
  { name: "tests", command: [bun, "run", "test"] },
];

const wanted: readonly string[] = process.argv.slice(2);
const results: string[] = [];
let failed = 0;
for (const step of steps) {
  if (wanted.length > 0 && !wanted.includes(step.name)) {
    continue;
  }
  process.stdout.write(`check: ${step.name}\n`);
  const start = performance.now();
  const done = Bun.spawnSync([...step.command], {
    cwd: root,
    stdio: ["ignore", "inherit", "inherit"],
  });
  const seconds = ((performance.now() - start) / 1000).toFixed(1);
  results.push(`check: ${step.name} ${done.success ? "passed" : "FAILED"} (${seconds} s)`);
  failed += done.success ? 0 : 1;
}
process.stdout.write(`${results.join("\n")}\n`);
process.exit(failed === 0 ? 0 : 1);
