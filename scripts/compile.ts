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
  installRuntime,
  ownTarget,
  targetNamed,
} from "./targets.ts";

const root: string = resolve(import.meta.dir, "..");

/**
 * The parts of Bun that Midge never uses. Bun finds none of them itself: it cannot see what
 * bun:ffi and the inspector will run, and analyses only code that it compiles ahead of time.
 */
const unusedFeatures: Bun.Build.TrimFeature[] = [
  "archive",
  "bundler",
  "color",
  "cron",
  "csrf",
  "diff",
  "fs-router",
  "html-rewriter",
  "http3",
  "image",
  "intl-segmenter",
  "json5",
  "macros",
  "markdown",
  "redis",
  "s3",
  "secrets",
  "shell",
  "sql",
  "sqlite",
  "terminal",
  "test",
  "toml",
  "webview",
  "yaml",
];

/** The settings of `Bun.build` that differ between the kinds of executable. */
interface Build extends Omit<Bun.BuildConfig, "entrypoints"> {
  readonly compile: Bun.CompileBuildOptions;
}

const aheadOfTimeBuild: Build = {
  define: { midgeIsAheadOfTime: "true" },
  compile: {
    aot: true,
    // The server parses untrusted input, so it keeps the bounds checks that the compiler believes
    // unnecessary.
    aotHarden: ["bounds-checks"],
    // Keeps the debugger, and the runtime's modules that only the source text of a worker uses.
    inspector: true,
    // Using another locale would end the process. On Linux, Bun's default is always en-US.
    trim: { remove: unusedFeatures, locales: ["en", "en-GB", "en-US"] },
  },
};

function jitBuild(target: string | null): Build {
  const platform = target !== null && {
    target: `bun-${target}` as Bun.Build.CompileTarget,
    executablePath: installRuntime(target),
  };
  return {
    minify: true,
    bytecode: true,
    // Code behind import() or require() is then linked only when it is used.
    splitting: true,
    format: "esm",
    sourcemap: "linked",
    compile: { ...platform, trim: { remove: unusedFeatures } },
  };
}

function withOptions(settings: Build, options: Bun.CompileBuildOptions): Build {
  return { ...settings, compile: { ...settings.compile, ...options } };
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
  if (jit || !canCompileAheadOfTime(platform, emulator !== undefined)) {
    build([process.execPath], jitBuild(target), platform, path);
    return;
  }
  const bun = emulator === undefined ? [process.execPath] : [emulator, installRuntime(platform)];
  if (ordered && platform === ownTarget()) {
    buildOrdered(bun, platform, path);
  } else {
    build(bun, aheadOfTimeBuild, platform, path);
  }
}

function buildOrdered(bun: readonly string[], platform: string, path: string): void {
  mkdirSync(join(root, "build"), { recursive: true });
  const directory = mkdtempSync(join(root, "build", "order-"));
  try {
    const recording = join(directory, "midge");
    build(bun, withOptions(aheadOfTimeBuild, { aotRecordOrder: true }), platform, recording);
    const run = Bun.spawnSync([process.execPath, "scripts/record-order.ts", recording, directory], {
      cwd: root,
      stdio: ["ignore", "pipe", 2],
    });
    if (!run.success) {
      throw new Error("recording the order of the code failed");
    }
    const aotOrder = run.stdout.toString().split(",");
    build(bun, withOptions(aheadOfTimeBuild, { aotOrder }), platform, path);
  } finally {
    rmSync(directory, { recursive: true });
  }
}

/** `bun` is the command that runs the compiler. */
function build(bun: readonly string[], settings: Build, platform: string, path: string): void {
  // Build in a temporary directory and then rename, because a running executable cannot be
  // overwritten.
  const directory = join(dirname(path), `.aside-${process.pid}`);
  const aside = join(directory, executableName("midge", platform));
  mkdirSync(directory, { recursive: true });
  const config: Bun.BuildConfig = {
    // Files in the working directory must not change the program's behaviour.
    ...withOptions(settings, { outfile: aside, autoloadDotenv: false, autoloadBunfig: false }),
    entrypoints: ["src/cli/executable.ts"],
    define: { ...settings.define, ...commitDefinition() },
  };
  // The list of removed features has no command-line flag.
  const script = `await Bun.build(${JSON.stringify(config)})`;
  const done = Bun.spawnSync([...bun, "--eval", script], { cwd: root, stdio: ["ignore", 2, 2] });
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
