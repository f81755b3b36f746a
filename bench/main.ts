// Implements `bun run bench [NAME] [ARGUMENTS]`, which starts a benchmark. Without arguments it
// lists the benchmarks, and options without a name go to the benchmark "core".

import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { type Benchmark, benchmarks } from "./catalog.ts";
import { exitWith, root, usage } from "./support/arguments.ts";
import { generator, isGenerator } from "./support/generators.ts";

function help(): string {
  const list = benchmarks.map((one) => `  ${one.name} ${one.usage}\n      ${one.summary}`);
  const paths = "SERVER, HUB and EDGE are paths of server executables.";
  return `usage: bun run bench NAME [ARGUMENTS]\n\n${list.join("\n")}\n\n${paths}\n${usage}\n`;
}

function start({ name, path }: Benchmark, args: readonly string[]): Bun.Subprocess {
  const output = { stdout: "inherit", stderr: "inherit" } as const;
  if (path.endsWith(".ts")) {
    return Bun.spawn([process.execPath, join(root, path), ...args], output);
  }
  const program = isGenerator(name) ? generator(name) : exitWith(`cannot build ${name}`);
  // A Go program runs in its own directory, so it needs absolute paths.
  const absolute = args.map((arg) => (arg.includes("/") && existsSync(arg) ? resolve(arg) : arg));
  return Bun.spawn([program, ...absolute], { ...output, cwd: join(root, path) });
}

function run(name: string, args: readonly string[]): Promise<number> {
  const benchmark =
    benchmarks.find((one) => one.name === name) ??
    exitWith(`there is no benchmark "${name}"; \`bun run bench\` lists them`);
  const child = start(benchmark, args);
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    process.on(signal, () => child.kill(signal));
  }
  return child.exited;
}

const [first = "--help", ...rest] = process.argv.slice(2);
if (first === "--help" || first === "-h") {
  process.stdout.write(help());
} else {
  process.exitCode = await (first.startsWith("-")
    ? run("core", [first, ...rest])
    : run(first, rest));
}
