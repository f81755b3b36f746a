// Downloads and unpacks Debian packages of any architecture, from the mirror that this machine
// uses. Nothing is installed.

import { mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";

/** The first Debian release with a kernel for 16 KiB pages. */
const suite = "trixie";

/** Returns the command's output. Throws if it fails. */
export function outputOf(command: readonly string[], cwd?: string): string {
  const done = Bun.spawnSync([...command], { stderr: "pipe", ...(cwd !== undefined && { cwd }) });
  if (!done.success) {
    throw new Error(`${command[0]} failed: ${done.stderr}`);
  }
  return done.stdout.toString();
}

export class DebianPackages {
  readonly #directory: string;
  readonly #options: readonly string[];

  /** Keeps its package lists and downloads in `directory`. */
  constructor(architecture: string, directory: string) {
    this.#directory = directory;
    const mirrors = outputOf([
      "apt-get",
      "indextargets",
      "--no-release-info",
      "--format",
      "$(REPO_URI)",
    ]);
    const mirror = mirrors.split("\n").find((uri) => uri !== "" && !uri.includes("security"));
    if (mirror === undefined) {
      throw new Error("no Debian mirror is configured");
    }
    mkdirSync(join(directory, "lists", "partial"), { recursive: true });
    writeFileSync(join(directory, "sources.list"), `deb ${mirror} ${suite} main\n`);
    this.#options = [
      `Dir::Etc::sourcelist=${directory}/sources.list`,
      "Dir::Etc::sourceparts=/dev/null",
      `Dir::State::lists=${directory}/lists`,
      "Dir::State::status=/dev/null",
      `Dir::Cache=${directory}`,
      `APT::Architecture=${architecture}`,
      `APT::Architectures::=${architecture}`,
    ].flatMap((option) => ["-o", option]);
    outputOf(["apt-get", ...this.#options, "-qq", "update"]);
  }

  /** Returns the package that a metapackage currently stands for. */
  dependencyOf(name: string): string {
    const listed = outputOf(["apt-cache", ...this.#options, "depends", name]);
    return /Depends: (\S+)/.exec(listed)?.[1] ?? name;
  }

  unpack(names: readonly string[], into: string): void {
    outputOf(["apt-get", ...this.#options, "-qq", "download", ...names], this.#directory);
    mkdirSync(into, { recursive: true });
    for (const file of readdirSync(this.#directory).filter((name) => name.endsWith(".deb"))) {
      outputOf(["dpkg", "-x", file, into], this.#directory);
      rmSync(join(this.#directory, file));
    }
  }
}
