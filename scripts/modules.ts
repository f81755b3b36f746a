// Compiles assembly/ into the WASM modules. The release builds are committed in wasm/, so that
// users need no compiler. The debug builds are only for tests, and are created in build/ on each
// machine.

import { createHash } from "node:crypto";
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { join, resolve } from "node:path";

const root: string = resolve(import.meta.dir, "..");

/**
 * The name, entry file and overrides of asconfig.json for each module. Only the fabric starts with
 * much memory.
 */
const modules: readonly (readonly [string, string, readonly string[]])[] = [
  ["fabric", "assembly/fabric.ts", []],
  ["checksum", "assembly/checksum.ts", ["--initialMemory", "32"]],
  ["compression", "assembly/compression.ts", ["--initialMemory", "132"]],
  ["cipher", "assembly/cipher.ts", ["--initialMemory", "1"]],
  ["masking", "assembly/masking.ts", ["--initialMemory", "1"]],
];

/** A file of a build, and the compiler's arguments for it. */
type Output = readonly [string, readonly string[]];

interface Build {
  readonly target: "release" | "debug";
  readonly directory: string;
  readonly outputs: readonly Output[];
}

function outputsOf(suffix: string, ...options: readonly string[]): Output[] {
  return modules.map(([name, entry, more]) => [`${name}${suffix}`, [entry, ...more, ...options]]);
}

/** The scalar modules are for CPUs on which the runtime has no SIMD. */
const release: Build = {
  target: "release",
  directory: join(root, "wasm"),
  outputs: [...outputsOf(".wasm", "--enable", "simd"), ...outputsOf(".scalar.wasm")],
};

const debug: Build = {
  target: "debug",
  directory: join(root, "build"),
  outputs: outputsOf(".debug.wasm", "--enable", "simd"),
};

/** The file next to the modules that contains the digests of their sources and their contents. */
const sumsName = "sums.txt";

function digestOf(bytes: Uint8Array | string): string {
  return createHash("sha256").update(bytes).digest("hex");
}

/**
 * Hashes the compiler version and the names and contents of its inputs. Modification times are
 * unreliable after a checkout or copy.
 */
function sourcesDigest(): string {
  const { devDependencies } = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as {
    readonly devDependencies: Readonly<Record<string, string>>;
  };
  const names = readdirSync(join(root, "assembly"), { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".ts"))
    .map((name) => `assembly/${name.replaceAll("\\", "/")}`)
    .sort();
  const lines = ["asconfig.json", ...names].map(
    (name) => `${digestOf(readFileSync(join(root, name)))} ${name}`,
  );
  const compiler = `assemblyscript ${devDependencies["assemblyscript"]} ${JSON.stringify(modules)}`;
  return digestOf([compiler, ...lines].join("\n"));
}

function sumsOf(build: Build): string {
  const lines = build.outputs.map(
    ([name]) => `${name} ${digestOf(readFileSync(join(build.directory, name)))}\n`,
  );
  return `assembly ${sourcesDigest()}\n${lines.join("")}`;
}

function isCurrent(build: Build): boolean {
  const paths = [sumsName, ...build.outputs.map(([name]) => name)].map((name) =>
    join(build.directory, name),
  );
  return (
    paths.every((path) => existsSync(path)) &&
    readFileSync(join(build.directory, sumsName), "utf8") === sumsOf(build)
  );
}

/** Throws if compilation fails. The compiler's output goes to stderr. */
function compile(build: Build, directory: string): void {
  const asc = join("node_modules", "assemblyscript", "bin", "asc.js");
  for (const [name, options] of build.outputs) {
    const args = [asc, ...options, "--target", build.target, "--outFile", join(directory, name)];
    const done = Bun.spawnSync([process.execPath, ...args], {
      cwd: root,
      stdio: ["ignore", 2, 2],
      env: { ...process.env, BUN_BE_BUN: "1" },
    });
    if (!done.success) {
      throw new Error(`asc failed for ${name}`);
    }
  }
}

/** Compiles into a temporary directory, which is deleted when `use` returns. */
function compiledAside(build: Build, use: (directory: string) => void): void {
  const aside = join(root, "build", `aside-${process.pid}`);
  mkdirSync(aside, { recursive: true });
  try {
    compile(build, aside);
    use(aside);
  } finally {
    rmSync(aside, { recursive: true, force: true });
  }
}

/** Returns false if the build was already up to date. */
function make(build: Build): boolean {
  if (isCurrent(build)) {
    return false;
  }
  // Rename the files into place, so that a server or test that starts meanwhile never reads a
  // partial module.
  compiledAside(build, (aside) => {
    mkdirSync(build.directory, { recursive: true });
    for (const name of readdirSync(aside)) {
      renameSync(join(aside, name), join(build.directory, name));
    }
  });
  writeFileSync(join(build.directory, sumsName), sumsOf(build));
  return true;
}

export function areModulesCurrent(): boolean {
  return isCurrent(release);
}

/**
 * Rebuilds the modules in wasm/ if assembly/ has changed. Returns false if they were up to date.
 */
export function makeModules(): boolean {
  return make(release);
}

/**
 * Returns the files in wasm/ that differ from a fresh build, regardless of the recorded digests.
 */
export function modulesThatDiffer(): readonly string[] {
  const different: string[] = [];
  compiledAside(release, (aside) => {
    for (const [name] of release.outputs) {
      const shipped = join(release.directory, name);
      const isSame =
        existsSync(shipped) && readFileSync(shipped).equals(readFileSync(join(aside, name)));
      if (!isSame) {
        different.push(name);
      }
    }
  });
  return different;
}

/** Returns the directory of the debug builds, after rebuilding them if assembly/ has changed. */
export function debugModulesDirectory(): string {
  make(debug);
  return debug.directory;
}
