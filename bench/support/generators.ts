// Builds and runs the load generators, which are written in Go and C, and parses their output.

import { mkdirSync } from "node:fs";
import { delimiter, dirname, join } from "node:path";
import { exitWith, root } from "./arguments.ts";
import { type Contestant, type Figures, failed } from "./harness.ts";

export const outputDirectory: string = join(root, "build", "bench");
const sources = {
  "go-client": "./go-client",
  "back-pressure": "./back-pressure",
  costs: "./costs",
  growth: "./go-client/growth",
  maintenance: "./maintenance",
  power: "./power",
  natsload: "native/natsload.c",
  "durable-floor": "native/durable-floor.c",
} as const;
const built = new Set<string>();

export function isGenerator(name: string): name is keyof typeof sources {
  return name in sources;
}

/**
 * Builds a program once and returns its path. The first build of a Go program downloads the
 * official client.
 */
export function generator(name: keyof typeof sources): string {
  const path = join(outputDirectory, name);
  if (!built.has(name)) {
    const [tool, ...flags] = sources[name].endsWith(".c")
      ? ["cc", "-O2", "-pthread"]
      : ["go", "build"];
    if (process.platform !== "linux" || Bun.which(tool) === null) {
      exitWith(`this benchmark needs Linux, and ${tool} on the PATH`);
    }
    mkdirSync(outputDirectory, { recursive: true });
    const command = [tool, ...flags, "-o", path, sources[name]];
    if (!Bun.spawnSync(command, { cwd: join(root, "bench"), stdio: ["ignore", 2, 2] }).success) {
      exitWith(`cannot build ${name}`);
    }
    built.add(name);
  }
  return path;
}

/** The Go programs start the servers themselves, and cannot run Midge from source. */
export function executableOf({ command: [path = "", ...more] }: Contestant): string {
  return more.length === 0
    ? path
    : exitWith("this benchmark needs an executable: run `bun run compile`, or pass --server");
}

/** Runs a program with this Bun on its PATH. */
export function outputOf(
  command: readonly string[],
  variables: Readonly<Record<string, string | undefined>> = {},
): { readonly text: string; readonly isSuccess: boolean } {
  const path = `${dirname(process.execPath)}${delimiter}${process.env["PATH"]}`;
  const env = { ...process.env, ...variables, PATH: path };
  const { stdout, success } = Bun.spawnSync([...command], { env, stderr: "inherit" });
  return { text: `${stdout}`, isSuccess: success };
}

/**
 * Returns a lookup of natsload's figures. Throws if a message was lost, repeated, corrupted or
 * reordered.
 */
export function natsload(line: string, server: readonly string[] = []): (name: string) => number {
  const { text, isSuccess } = outputOf([
    generator("natsload"),
    ...line.split(" "),
    "--json",
    "--quiet",
    "--",
    ...server,
  ]);
  const figures: Figures = JSON.parse(text.match(/^\{.*/gm)?.at(-1) ?? "{}");
  if (!isSuccess || ["lost", "dup", "corrupt", "order"].some((fault) => figures[fault])) {
    throw new Error(`natsload ${line}: ${text}`);
  }
  return (name) => figures[name] ?? Number.NaN;
}

/** Returns the words that run a command with simulated volumes, or none if `speed` is omitted. */
export function onVolumes(speed: string | undefined, count: number): string[] {
  return speed ? [join(root, "bench", "volumes", "with-volumes"), speed, `${count}`] : [];
}

/** Measures one row of bench/costs on fresh servers, in so many rounds after the cold one. */
export function costsRow(server: Contestant, row: string, rounds: number): Figures {
  const flags = ["-only", row, "-warm", "0", "-rounds", `${rounds}`];
  const { text, isSuccess } = outputOf([generator("costs"), ...flags, executableOf(server)]);
  // The columns are the name, two CPU times, three ratios and the elapsed time, in microseconds.
  const [, cpu, , , , , elapsed] = text.split("\n")[1]?.split(/ +/) ?? [];
  return isSuccess ? { "rate, /s": 1e6 / Number(elapsed), "cpu, µs": Number(cpu) } : failed(text);
}

export interface GoWorkload {
  readonly workload: "everyday" | "paced" | "disk" | "cold";
  readonly replicas: number;
  /** Seconds, except for the messages per second of "paced" and the MiB of "cold". */
  readonly size: number;
  readonly rows?: readonly string[];
  /** The speed of a simulated volume for each server, as bench/volumes/with-volumes takes it. */
  readonly volume?: string;
  /** A duration such as "3s". The default is as long as the measurement. */
  readonly warmUp?: string;
  readonly maxSeconds?: number;
  /** How the clients connect; see bench/go-client/transport.go. The default is TCP. */
  readonly transport?: string;
}

/**
 * Returns figures with names such as "job p50, µs". A run that fails still has those of its earlier
 * rows.
 */
export function goClient(server: Contestant, load: GoWorkload): Figures {
  const { workload, replicas, size, rows = [], volume, maxSeconds = 900 } = load;
  const { text, isSuccess } = outputOf(
    [
      ...onVolumes(volume, replicas),
      ...["timeout", "--foreground", `${maxSeconds}`, generator("go-client")],
      ...[executableOf(server), workload, `${replicas}`, `${size}`],
    ],
    {
      WARM_UP: load.warmUp,
      ...(load.transport && { TRANSPORT: load.transport }),
      ROWS: rows.join(","),
      JETSTREAM: server.jetstream ?? "",
    },
  );
  const figures: Record<string, number> = {};
  for (const [, row, line = ""] of text.matchAll(/^([a-z]\S*): (.*)/gm)) {
    for (const [name, value, unit] of line.split(", ").map((part) => part.split(" "))) {
      figures[`${row} ${name}${unit ? `, ${unit.replace("us", "µs")}` : ""}`] = Number(value);
    }
  }
  return isSuccess ? figures : { ...figures, ...failed(text) };
}
