// Parses and validates the arguments that the benchmarks share.

import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import type { Contestant } from "./harness.ts";

export interface BenchArguments {
  readonly isQuick: boolean;
  readonly runs: number;
  readonly millis: number;
  /** Multiplies the numbers of messages, streams and so on. */
  readonly scale: number;
  /** The command line of Midge. */
  readonly midge: readonly string[];
  /** A `nats-server` to compare with, or null. */
  readonly reference: string | null;
  /** Midge, and nats-server if there is one. */
  readonly contestants: readonly Contestant[];
  readonly hasMicro: boolean;
  readonly hasServer: boolean;
  readonly group: string | null;
  readonly only: string;
  readonly isSelected: (name: string) => boolean;
}

export const usage = `options:
  --reference PATH   the nats-server to compare with; default MIDGE_REFERENCE, else nats-server on the PATH
  --server PATH      the Midge executable; default dist/midge if it is built, else the source
  --runs N           runs of each row, of which the median counts (3)
  --only TEXT,...    only rows whose names contain one of these
  --millis N         the length of a timed run (1000); the sizes of other runs change in proportion
  --scale X          multiplies the sizes instead
  --quick            one run of a tenth of the length, to check that the benchmark works
  --micro            core: only the microbenchmarks; --no-micro omits them
  --group NAME       scale: filters, memory, curves, start, tls or width`;

export const root: string = resolve(import.meta.dir, "..", "..");

export function exitWith(message: string): never {
  process.stderr.write(`${message}\n`);
  process.exit(2);
}

export function defaultMidge(): readonly string[] {
  const built = join(root, "dist", "midge");
  return existsSync(built) ? [built] : [process.execPath, join(root, "src", "cli", "main.ts")];
}

/** Returns the absolute path of a program, because servers run in directories of their own. */
export function programAt(path: string): string {
  return existsSync(path) ? resolve(path) : (Bun.which(path) ?? exitWith(`${path} was not found`));
}

/** For benchmarks whose arguments are the command line of a server. */
export function commandInArguments(): readonly string[] {
  const words = process.argv.slice(2).map((word) => (existsSync(word) ? resolve(word) : word));
  return words.length > 0 ? words : defaultMidge();
}

const text = { type: "string" } as const;
const flag = { type: "boolean", default: false } as const;
const options = {
  ...{ reference: text, server: text, runs: text, only: text, millis: text, scale: text },
  ...{ group: text, quick: flag, micro: flag, "no-micro": flag },
};

function parse(args: string[]): ReturnType<typeof parseArgs<{ options: typeof options }>> {
  try {
    return parseArgs({ args, options });
  } catch (failure) {
    return exitWith(`${failure instanceof Error ? failure.message : failure}\n${usage}`);
  }
}

/** Exits with a message if an argument is invalid. */
export function readArguments(words: string[] = process.argv.slice(2)): BenchArguments {
  const { values } = parse(words);
  const { quick: isQuick, only = "", group = null } = values;
  const runs = Number(values.runs ?? (isQuick ? 1 : 3));
  const millis = Number(values.millis ?? (isQuick ? 100 : 1000));
  const scale = Number(values.scale ?? millis / 1000);
  if (!(Number.isInteger(runs) && runs > 0 && millis > 0 && scale > 0)) {
    exitWith("--runs needs a whole number from 1, and --millis and --scale a positive number");
  }
  const midge = values.server === undefined ? defaultMidge() : [programAt(values.server)];
  const named = values.reference ?? process.env["MIDGE_REFERENCE"] ?? Bun.which("nats-server");
  const reference = named ? programAt(named) : null;
  const others = reference === null ? [] : [{ name: "nats-server", command: [reference] }];
  return {
    ...{ isQuick, runs, millis, scale, midge, reference, group, only },
    contestants: [{ name: "Midge", command: midge }, ...others],
    hasMicro: !values["no-micro"],
    hasServer: !values.micro,
    // A comma before a space or a group of thousands is part of a name.
    isSelected: (name) => only.split(/,(?! |000)/).some((part) => name.includes(part)),
  };
}
