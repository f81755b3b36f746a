// Lists the platforms that the executable is built for, and installs Bun's runtime for
// each from the configured npm registry.

import { copyFileSync, existsSync, mkdirSync, readFileSync } from "node:fs";
import { basename, join, resolve } from "node:path";

const root: string = resolve(import.meta.dir, "..");

export const targets: readonly string[] = [
  "linux-x64",
  "linux-arm64",
  "linux-x64-musl",
  "linux-arm64-musl",
  "darwin-x64",
  "darwin-arm64",
  "windows-x64",
];

/** The platforms on which the tests run against an executable that was compiled ahead of time. */
const aheadOfTimeTargets: readonly string[] = ["linux-x64", "linux-arm64"];

/**
 * The ahead-of-time compiler cannot cross-compile, so it runs on the target itself or in an
 * emulator.
 */
export function canCompileAheadOfTime(target: string, hasEmulator: boolean): boolean {
  return aheadOfTimeTargets.includes(target) && (hasEmulator || target === ownTarget());
}

/** The target of this machine. */
export function ownTarget(): string {
  const isMusl =
    process.platform === "linux" && readFileSync("/proc/self/maps", "latin1").includes("/ld-musl-");
  return `${process.platform.replace("win32", "windows")}-${process.arch}${isMusl ? "-musl" : ""}`;
}

/** Appends the extension that an executable needs on the target. */
export function executableName(name: string, target: string = ownTarget()): string {
  return target.startsWith("windows-") ? `${name}.exe` : name;
}

/**
 * Also accepts the spellings of Bun (`bun-linux-x64`), Docker (`amd64`) and uname (`aarch64`).
 * Throws for an unknown target.
 */
export function targetNamed(text: string): string {
  const name = text.replace(/^bun-/, "").replace("amd64", "x64").replace("aarch64", "arm64");
  if (!targets.includes(name)) {
    throw new Error(`unknown target ${JSON.stringify(text)}: choose from ${targets.join(", ")}`);
  }
  return name;
}

/**
 * Returns the path of the target's Bun runtime. `bun build` would download it from a fixed address.
 * Installing the project's dependencies for that platform instead uses the configured registry, and
 * verifies the checksum in bun.lock.
 */
export function installRuntime(target: string): string {
  const directory = join(root, "build", "runtimes", target);
  mkdirSync(directory, { recursive: true });
  const files = ["package.json", "bun.lock", "bunfig.toml", ".npmrc"].map((file) =>
    join(root, file),
  );
  for (const path of files.filter(existsSync)) {
    copyFileSync(path, join(directory, basename(path)));
  }
  const [os, cpu, libc = "glibc"] = target.split("-");
  const options = ["--frozen-lockfile", "--production", "--ignore-scripts", "--no-summary"];
  const platform = [`--os=${os === "windows" ? "win32" : os}`, `--cpu=${cpu}`, `--libc=${libc}`];
  const done = Bun.spawnSync([process.execPath, "install", ...options, ...platform], {
    cwd: directory,
    stdio: ["ignore", 2, 2],
  });
  const name = `@oven/bun-${target.replace("arm64", "aarch64")}`;
  const runtime = join(directory, "node_modules", name, "bin", executableName("bun", target));
  if (!done.success || !existsSync(runtime)) {
    throw new Error(`could not install ${name} from the npm registry`);
  }
  return runtime;
}
