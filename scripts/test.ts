// Runs one tier of the tests: bun scripts/test.ts TIER [arguments of bun test]. If the
// arguments select tests by path or by name, it runs those tests instead, in one process and with
// all of their seeds.

import { mkdirSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import {
  fastScale,
  filesOfTier,
  isTier,
  tiers,
  usesRealProcesses,
  workerCount,
} from "../test/support/tiers.ts";
import { debugModulesDirectory } from "./modules.ts";

const root: string = resolve(import.meta.dir, "..");

const bunTest: readonly string[] = [process.execPath, "test", "--timeout=180000"];
const env: Record<string, string | undefined> = {
  BUN_JSC_maxNumWasmFastMemories: "256",
  ...process.env,
};
// The tests' own HTTP clients would send their requests for loopback to a proxy.
const unproxied: string = env["no_proxy"] || env["NO_PROXY"] || "";
for (const name of unproxied === "*" ? [] : ["no_proxy", "NO_PROXY"]) {
  env[name] = `localhost,127.0.0.1,127.0.0.0/8,0.0.0.0,::1,${unproxied}`;
}

/**
 * Returns the command that runs the files in several workers, and records their times in
 * build/timings. The files are not isolated, because each would then load and JIT-compile the
 * server again. The tests of the fabric start first: they cause many garbage collections, which are
 * three times cheaper while a worker's heap is small.
 */
function inParallel(name: string, paths: readonly string[], flags: readonly string[]): string[] {
  const isEarly = (path: string): boolean =>
    /^test\/(?:contract\/fabric\/|fuzz\/delivery)/.test(path) ||
    // No long simulation may start last, when the other workers are about to become idle.
    /(?:-runs|-pulls|linked-restarts|turn-lengths|maintenance|balance|api-gate)\.test/.test(path);
  const files = Object.fromEntries(paths.map((path) => [path, isEarly(path) ? 2 : 1]));
  const directory = join(root, "build", "timings");
  const timings = join(directory, `${name}.json`);
  mkdirSync(directory, { recursive: true });
  writeFileSync(timings, JSON.stringify({ version: 1, files }));
  return [
    ...bunTest,
    `--parallel=${workerCount}`,
    "--no-isolate",
    `--timings=${timings}`,
    "--update-timings",
    ...flags,
    ...paths.map((path) => `./${path}`),
  ];
}

/** Copies whole lines, so that the output of two commands is never mixed within a line. */
async function copyLines(from: ReadableStream<Uint8Array>, to: NodeJS.WriteStream): Promise<void> {
  const decoder = new TextDecoder();
  let rest = "";
  for await (const chunk of from) {
    const text = rest + decoder.decode(chunk, { stream: true });
    const end = text.lastIndexOf("\n") + 1;
    to.write(text.slice(0, end));
    rest = text.slice(end);
  }
  to.write(rest);
}

/** Runs the commands at the same time, and returns whether all of them succeeded. */
async function runAll(commands: readonly string[][]): Promise<boolean> {
  const output = commands.length > 1 ? "pipe" : "inherit";
  const results = commands.map(async (command) => {
    const child = Bun.spawn(command, { cwd: root, env, stdio: ["ignore", output, output] });
    for (const signal of ["SIGINT", "SIGTERM"] as const) {
      process.on(signal, () => child.kill(signal));
    }
    if (child.stdout !== undefined && child.stderr !== undefined) {
      await Promise.all([
        copyLines(child.stdout, process.stdout),
        copyLines(child.stderr, process.stderr),
      ]);
    }
    return (await child.exited) === 0;
  });
  return (await Promise.all(results)).every(Boolean);
}

function commandsFor([tier = "", ...flags]: readonly string[]): string[][] {
  if (!isTier(tier)) {
    throw new Error(`the tier must be one of ${tiers.join(", ")}, but it is "${tier}"`);
  }
  if (flags.some((flag) => /^(?:[^-]|-t|--test-name-pattern)/.test(flag))) {
    return [[...bunTest, ...flags]];
  }
  // Otherwise every worker would compile the debug builds.
  debugModulesDirectory();
  const files = filesOfTier(tier);
  if (tier === "fast") {
    env["MIDGE_SCALE"] ??= String(fastScale);
  }
  if (tier !== "full") {
    return [inParallel(tier, files, flags)];
  }
  // Real servers wait in real time and need much more CPU from source, so their tests run one at a
  // time. The other tests use the remaining CPU time, at a lower priority.
  const nice = Bun.which("nice") === null ? [] : ["nice", "-n", "5"];
  const others = files.filter((path) => !usesRealProcesses(path));
  return [
    [...bunTest, ...flags, ...files.filter(usesRealProcesses).map((path) => `./${path}`)],
    [...nice, ...inParallel(tier, others, flags)],
  ];
}

const isPassed: boolean = await runAll(commandsFor(process.argv.slice(2)));
process.stderr.write(
  `tests ${isPassed ? "passed" : "FAILED"} in ${Math.round(process.uptime())} s\n`,
);
process.exitCode = isPassed ? 0 : 1;
