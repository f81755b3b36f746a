// Builds the load generators that are written in Go and C, and reads the arguments of the benchmarks that use them.

import { existsSync, mkdirSync } from "node:fs";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";

const root: string = resolve(import.meta.dir, "..");
const outputDirectory: string = join(root, "build", "bench");

export interface ComparisonArguments {
  readonly midge: string;
  readonly reference: string;
  readonly runs: number;
  readonly isQuick: boolean;
  /** Whether a row with this name was selected. */
  readonly isSelected: (name: string) => boolean;
}

const usage = `options:
  --reference PATH   the nats-server to compare with; default MIDGE_REFERENCE, else nats-server on the PATH
  --server PATH      the Midge executable; default dist/midge
  --runs N           runs of each row, of which the median counts (3; 1 with --quick)
  --only TEXT,...    only rows whose names contain one of these
  --quick            shorter runs that include more of the warm-up`;

function exitWith(message: string): never {
  process.stderr.write(`${message}\n`);
  process.exit(2);
}

/** Exits with a message if an argument is invalid or something is missing. `tools` are the compilers that the caller needs. */
export function readComparisonArguments(tools: readonly ("go" | "cc")[]): ComparisonArguments {
  const values = parsedArguments();
  const isQuick = values.quick === true;
  const runs = Number(values.runs ?? (isQuick ? 1 : 3));
  const midge = resolve(values.server ?? join(root, "dist", "midge"));
  const reference = values.reference ?? process.env["MIDGE_REFERENCE"] ?? Bun.which("nats-server");
  const problems = [
    process.platform !== "linux" && "this benchmark needs Linux",
    !(Number.isInteger(runs) && runs > 0) && "--runs needs a number from 1",
    !existsSync(midge) && `${midge} does not exist: run \`bun run compile\`, or pass --server`,
    (reference === null || !existsSync(reference)) &&
      "nats-server was not found: pass its path with --reference",
    ...tools.map((tool) => Bun.which(tool) === null && `${tool} was not found on the PATH`),
  ].filter((problem) => problem !== false);
  if (problems.length > 0 || reference === null) {
    exitWith(problems.join("\n"));
  }
  const selected = (values.only ?? "").split(",");
  const isSelected = (name: string): boolean => selected.some((text) => name.includes(text));
  return { midge, reference: resolve(reference), runs, isQuick, isSelected };
}

function parsedArguments(): Partial<Record<"reference" | "server" | "runs" | "only", string>> & {
  quick?: boolean;
} {
  const text = { type: "string" } as const;
  try {
    const options = { reference: text, server: text, runs: text, only: text };
    return parseArgs({ options: { ...options, quick: { type: "boolean" } } }).values;
  } catch (failure) {
    return exitWith(`${failure instanceof Error ? failure.message : failure}\n${usage}`);
  }
}

/** Returns the path of the program in bench/go-client. The first build downloads the official client. */
export function buildGoClient(): string {
  return build("go-client", "go-client", (output) => ["go", "build", "-o", output, "."]);
}

/** Returns the path of the program in bench/go-client/growth. */
export function buildGrowth(): string {
  return build("growth", "go-client", (output) => ["go", "build", "-o", output, "./growth"]);
}

/** Returns the path of a program in bench/native. */
export function buildNative(name: "natsload" | "durable-floor"): string {
  return build(name, "native", (output) => ["cc", "-O2", "-pthread", `${name}.c`, "-o", output]);
}

function build(name: string, directory: string, command: (output: string) => string[]): string {
  const output = join(outputDirectory, name);
  mkdirSync(outputDirectory, { recursive: true });
  const cwd = join(import.meta.dir, directory);
  if (!Bun.spawnSync(command(output), { cwd, stdio: ["ignore", 2, 2] }).success) {
    exitWith(`cannot build ${name}`);
  }
  return output;
}
