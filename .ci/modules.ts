// The WASM modules that assembly/ gives. The release builds are kept in the repository, in wasm/, so that a user needs no
// compiler; the debug builds, for tests alone, are made in build/ on each machine.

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

/** Name, entry, and what differs from asconfig.json: two need only a few megabytes, and what they are given beyond. */
const modules: readonly (readonly [string, string, readonly string[]])[] = [
  ["fabric", "assembly/fabric.ts", []],
  ["checksum", "assembly/checksum.ts", ["--initialMemory", "32"]],
  ["compression", "assembly/compression.ts", ["--initialMemory", "132"]],
];

interface Build {
  readonly target: "release" | "debug";
  readonly directory: string;
  readonly files: readonly string[];
}

const release: Build = {
  target: "release",
  directory: join(root, "wasm"),
  files: modules.map(([name]) => `${name}.wasm`),
};

const debug: Build = {
  target: "debug",
  directory: join(root, "build"),
  files: modules.map(([name]) => `${name}.debug.wasm`),
};

/** Beside the modules: digests of what they were made from and of what they are. */
const sumsName = "sums.txt";

function digestOf(bytes: Uint8Array | string): string {
  return createHash("sha256").update(bytes).digest("hex");
}

/** Names and contents of all that the compiler reads, and which compiler: times would lie after a checkout or a copy. */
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
  const lines = build.files.map(
    (name) => `${name} ${digestOf(readFileSync(join(build.directory, name)))}\n`,
  );
  return `assembly ${sourcesDigest()}\n${lines.join("")}`;
}

function isCurrent(build: Build): boolean {
  const paths = [sumsName, ...build.files].map((name) => join(build.directory, name));
  return (
    paths.every((path) => existsSync(path)) &&
    readFileSync(join(build.directory, sumsName), "utf8") === sumsOf(build)
  );
}

/** Throws an Error when the compiler refuses. Its words go to stderr. */
function compile(build: Build, directory: string): void {
  const asc = join("node_modules", "assemblyscript", "bin", "asc.js");
  for (const [index, [, entry, more]] of modules.entries()) {
    const file = join(directory, build.files[index] ?? "");
    const args = [asc, entry, "--target", build.target, "--outFile", file, ...more];
    const done = Bun.spawnSync([process.execPath, ...args], {
      cwd: root,
      stdio: ["ignore", 2, 2],
      env: { ...process.env, BUN_BE_BUN: "1" },
    });
    if (!done.success) {
      throw new Error(`asc failed for ${entry} (${build.target})`);
    }
  }
}

/** Compiles into a folder of its own, which is gone when `use` returns. */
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

/** False when there was nothing to do. */
function make(build: Build): boolean {
  if (isCurrent(build)) {
    return false;
  }
  // Renamed in: a server or test starting meanwhile never reads half a module.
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

/** Makes the modules in wasm/ anew when assembly/ changed; false when there was nothing to do. */
export function makeModules(): boolean {
  return make(release);
}

/** The files in wasm/ that differ from what assembly/ gives, whatever the digests say. */
export function modulesThatDiffer(): readonly string[] {
  const different: string[] = [];
  compiledAside(release, (aside) => {
    for (const name of release.files) {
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

/** The folder that holds the debug builds, made before when assembly/ changed. */
export function debugModulesDirectory(): string {
  make(debug);
  return debug.directory;
}
