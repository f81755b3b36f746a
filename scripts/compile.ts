// Builds a single executable that contains Bun and the WASM modules, and runs from any directory
// and under any name. The result is dist/midge for this machine, or dist/midge-TARGET with
// --target. --outfile sets another path. Where possible, the code is compiled ahead of time
// (decision 0102). With --jit, it is always compiled at run time. --emulator names a program that
// runs the compiler of another architecture, such as qemu-aarch64. --ordered compiles twice, and
// places the code together that a recorded run has used. That saves resident memory. It affects
// only an executable that is compiled ahead of time for this machine.

import { mkdirSync, mkdtempSync, renameSync, rmSync, statSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";
import { parseArgs } from "node:util";
import { commitDefinition } from "../src/host/build-commit.ts";
import {
  canCompileAheadOfTime,
  executableName,
  installCompiler,
  installRuntime,
  ownTarget,
  targetNamed,
} from "./targets.ts";

const root: string = resolve(import.meta.dir, "..");

function aheadOfTimeCommand(target: string, emulator: string | undefined): readonly string[] {
  return [
    ...(emulator === undefined ? [] : [emulator]),
    installCompiler(target),
    "build",
    "--aot",
    // The server parses untrusted input, so it keeps the bounds checks that the compiler believes
    // unnecessary.
    "--aot-harden=bounds-checks",
    // Keeps BUN_OPTIONS=--preload working, and the runtime's modules that only the source text of a
    // worker uses.
    "--compile-inspector",
    "--define=midgeIsAheadOfTime=true",
  ];
}

function jitCommand(target: string | null): readonly string[] {
  const platform =
    target === null
      ? []
      : [`--target=bun-${target}`, `--compile-executable-path=${installRuntime(target)}`];
  return [
    process.execPath,
    "build",
    ...platform,
    "--minify",
    "--bytecode",
    // Code behind import() or require() is then linked only when it is used.
    "--splitting",
    "--format=esm",
    "--sourcemap",
  ];
}

interface CompileOptions {
  readonly jit?: boolean | undefined;
  readonly ordered?: boolean | undefined;
  readonly emulator?: string | undefined;
}

/** A null target builds for this machine. Throws if the build fails. */
export function compile(
  target: string | null,
  path: string,
  { jit, ordered, emulator }: CompileOptions = {},
): void {
  const platform = target ?? ownTarget();
  const isAheadOfTime = !jit && canCompileAheadOfTime(platform, emulator !== undefined);
  const command = isAheadOfTime ? aheadOfTimeCommand(platform, emulator) : jitCommand(target);
  if (ordered && isAheadOfTime && platform === ownTarget()) {
    buildOrdered(command, platform, path);
  } else {
    build(command, platform, path);
  }
}

function buildOrdered(command: readonly string[], platform: string, path: string): void {
  const directory = mkdtempSync(join(root, "build", "order-"));
  try {
    const recording = join(directory, "midge");
    build([...command, "--aot-record-order"], platform, recording);
    const run = Bun.spawnSync([process.execPath, "scripts/record-order.ts", recording, directory], {
      cwd: root,
      stdio: ["ignore", "pipe", 2],
    });
    if (!run.success) {
      throw new Error("recording the order of the code failed");
    }
    build([...command, `--aot-order=${run.stdout.toString()}`], platform, path);
  } finally {
    rmSync(directory, { recursive: true });
  }
}

function build(command: readonly string[], platform: string, path: string): void {
  // Build in a temporary directory and then rename, because a running executable cannot be
  // overwritten.
  const directory = join(dirname(path), `.aside-${process.pid}`);
  const aside = join(directory, executableName("midge", platform));
  mkdirSync(directory, { recursive: true });
  const done = Bun.spawnSync(
    [
      ...command,
      "--compile",
      `--define=midgeCommit=${commitDefinition().midgeCommit}`,
      // Files in the working directory must not change the program's behaviour.
      "--no-compile-autoload-dotenv",
      "--no-compile-autoload-bunfig",
      "src/cli/executable.ts",
      "--outfile",
      aside,
    ],
    { cwd: root, stdio: ["ignore", 2, 2] },
  );
  if (done.success) {
    renameSync(aside, path);
  }
  // The source maps are embedded in the executable.
  rmSync(directory, { recursive: true });
  if (!done.success) {
    throw new Error("bun build failed");
  }
}

if (import.meta.main) {
  try {
    const { values } = parseArgs({
      options: {
        target: { type: "string" },
        outfile: { type: "string" },
        emulator: { type: "string" },
        jit: { type: "boolean" },
        ordered: { type: "boolean" },
      },
    });
    const target = values.target === undefined ? null : targetNamed(values.target);
    const name =
      target === null ? executableName("midge") : executableName(`midge-${target}`, target);
    const path = resolve(values.outfile ?? join(root, "dist", name));
    compile(target, path, values);
    const megabytes = (statSync(path).size / 1e6).toFixed(1);
    process.stdout.write(`compiled ${relative(root, path)} (${megabytes} MB)\n`);
  } catch (failure) {
    process.stderr.write(`compile: ${failure instanceof Error ? failure.message : failure}\n`);
    process.exitCode = 1;
  }
}
