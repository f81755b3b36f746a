// Runs the real server as a child process on a free port, for black-box tests. It runs from source
// unless MIDGE_SERVER names another executable, such as dist/midge or nats-server.

import {
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { runtimeSettings } from "../../src/host/runtime-settings.ts";
import { waitUntil, within } from "./wait-until.ts";

const root: string = resolve(import.meta.dir, "..", "..");
const startLimitMillis = 15_000;

export const sourceCommand: readonly string[] = [
  process.execPath,
  join(root, "src", "cli", "main.ts"),
];

/** The command line of the program under test. */
export function serverCommand(): readonly string[] {
  const other = process.env["MIDGE_SERVER"];
  return other === undefined || other === "" ? sourceCommand : [resolve(other)];
}

export interface StartOptions {
  /** The text of the configuration file. If omitted, the server starts without one. */
  readonly config?: string;
  /** Files to create in the server's working directory, by name. */
  readonly files?: Readonly<Record<string, string>>;
  /** Flags in addition to `-p`, `-a` and `--ports_file_dir`. */
  readonly flags?: readonly string[];
  /** A fixed port instead of a free one. */
  readonly port?: number;
  /** Also serves the monitoring endpoints, on a free port. */
  readonly monitoring?: boolean;
  /** Soft and hard limit of open files. */
  readonly fileLimit?: number;
  /** A command line to use instead of `serverCommand()`. */
  readonly command?: readonly string[];
  /** The timeout for startup. */
  readonly limitMillis?: number;
}

interface PortsFile {
  readonly nats?: readonly string[];
  readonly monitoring?: readonly string[];
  readonly websocket?: readonly string[];
  readonly cluster?: readonly string[];
}

export class ServerProcess implements AsyncDisposable {
  readonly port: number;
  readonly monitoringPort: number;
  readonly websocketPort: number;
  readonly clusterPort: number;
  readonly directory: string;
  readonly #child: Bun.Subprocess;

  private constructor(child: Bun.Subprocess, directory: string, ports: PortsFile) {
    this.#child = child;
    this.directory = directory;
    this.port = portOf(ports.nats?.[0]);
    this.monitoringPort = portOf(ports.monitoring?.[0]);
    this.websocketPort = portOf(ports.websocket?.[0]);
    this.clusterPort = portOf(ports.cluster?.[0]);
  }

  static async start(options: StartOptions = {}): Promise<ServerProcess> {
    const directory = mkdtempSync(join(tmpdir(), "midge-test-"));
    const child = spawn(options, directory);
    try {
      const ports = await waitUntil(
        "the ports file",
        () => {
          if (child.exitCode !== null) {
            throw new Error(`the server ended with ${child.exitCode}: ${readLog(directory)}`);
          }
          return readPorts(directory);
        },
        options.limitMillis ?? startLimitMillis,
      );
      return new ServerProcess(child, directory, ports);
    } catch (cause) {
      child.kill("SIGKILL");
      await child.exited;
      const text = readLog(directory);
      rmSync(directory, { recursive: true, force: true });
      throw new Error(`the server did not start: ${text}`, { cause });
    }
  }

  get pid(): number {
    return this.#child.pid;
  }

  get url(): string {
    return `nats://127.0.0.1:${this.port}`;
  }

  get websocketUrl(): string {
    return `ws://127.0.0.1:${this.websocketPort}`;
  }

  get isRunning(): boolean {
    return this.#child.exitCode === null && this.#child.signalCode === null;
  }

  /** Everything that the server has written to stderr and stdout. */
  log(): string {
    return readLog(this.directory);
  }

  signal(name: NodeJS.Signals): void {
    this.#child.kill(name);
  }

  /** Waits for the process to end and returns its exit code. */
  exited(limitMillis = 5000): Promise<number> {
    return within("the end of the server", this.#child.exited, limitMillis);
  }

  /** Resident memory. */
  memoryBytes(): number {
    const status = readFileSync(`/proc/${this.pid}/status`, "utf8");
    const kibibytes = /^VmRSS:\s+(\d+) kB/m.exec(status)?.[1] ?? "0";
    return Number(kibibytes) * 1024;
  }

  /** How many of its file descriptors are sockets. */
  openSockets(): number {
    const directory = `/proc/${this.pid}/fd`;
    return readdirSync(directory).filter((name) => {
      try {
        return readlinkSync(join(directory, name)).startsWith("socket:");
      } catch {
        return false;
      }
    }).length;
  }

  /** Fetches a monitoring endpoint and decodes its JSON. */
  async page(path: string): Promise<Record<string, unknown>> {
    const answer = await fetch(`http://127.0.0.1:${this.monitoringPort}${path}`);
    return (await answer.json()) as Record<string, unknown>;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.isRunning) {
      this.#child.kill("SIGTERM");
      try {
        await this.exited(10_000);
      } catch {
        this.#child.kill("SIGKILL");
        await this.#child.exited;
      }
    }
    rmSync(this.directory, { recursive: true, force: true });
  }
}

export interface ProgramResult {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs the program until it exits, and kills it if the timeout expires first. */
export async function runProgram(
  flags: readonly string[],
  cwd: string,
  limitMillis = 8000,
  variables: Readonly<Record<string, string>> = {},
): Promise<ProgramResult> {
  const child = Bun.spawn([...serverCommand(), ...flags], {
    cwd,
    env: { ...process.env, ...variables },
    stdio: ["ignore", "pipe", "pipe"],
    timeout: limitMillis,
    killSignal: "SIGKILL",
  });
  const [stdout, stderr, code] = await Promise.all([
    new Response(child.stdout).text(),
    new Response(child.stderr).text(),
    child.exited,
  ]);
  return { code, stdout, stderr };
}

function spawn(options: StartOptions, directory: string): Bun.Subprocess {
  const flags = [
    "-a",
    "127.0.0.1",
    "-p",
    String(options.port ?? -1),
    "--ports_file_dir",
    directory,
  ];
  if (options.monitoring === true) {
    flags.push("-m", "-1");
  }
  for (const [name, text] of Object.entries(options.files ?? {})) {
    writeFileSync(join(directory, name), text);
  }
  if (options.config !== undefined) {
    const path = join(directory, "server.conf");
    writeFileSync(path, options.config);
    flags.push("-c", path);
  }
  const command = [...(options.command ?? serverCommand()), ...flags, ...(options.flags ?? [])];
  const limited =
    options.fileLimit === undefined
      ? command
      : ["/bin/sh", "-c", `ulimit -n ${options.fileLimit}; exec "$@"`, "sh", ...command];
  const log = Bun.file(join(directory, "server.log"));
  return Bun.spawn(limited, {
    stdio: ["ignore", log, log],
    cwd: directory,
    env: {
      // The executable and the commands that run the sources set these too.
      ...Object.fromEntries(runtimeSettings),
      ...usersEnvironment(),
      // A server without a store directory must not use that of the user.
      TMPDIR: directory,
    },
  });
}

/** Returns the environment without the variable that `bun run test` sets for its own process. */
export function usersEnvironment(): Record<string, string | undefined> {
  const { BUN_JSC_maxNumWasmFastMemories: _, ...environment } = process.env;
  return environment;
}

function readPorts(directory: string): PortsFile | null {
  const name = readdirSync(directory).find((entry) => entry.endsWith(".ports"));
  if (name === undefined) {
    return null;
  }
  try {
    return JSON.parse(readFileSync(join(directory, name), "utf8")) as PortsFile;
  } catch {
    return null;
  }
}

function readLog(directory: string): string {
  try {
    return readFileSync(join(directory, "server.log"), "utf8");
  } catch {
    return "";
  }
}

function portOf(address: string | undefined): number {
  return Number(address?.split(":").at(-1) ?? 0);
}
