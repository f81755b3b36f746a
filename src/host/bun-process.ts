// Implements the process information port on Bun: memory use, CPU time, names, and the other
// running servers.

import { existsSync, readdirSync, readFileSync, realpathSync } from "node:fs";
import { availableParallelism, hostname, totalmem } from "node:os";
import { basename, resolve } from "node:path";
import { microsPerSecond, nanosPerMilli } from "../base/time-units.ts";
import type { ProcessInfo } from "../ports/host.ts";
import { buildCommit } from "./build-commit.ts";
import { isAheadOfTime } from "./build-kind.ts";
import { ownCgroup } from "./cgroup.ts";
import { localOffsetMinutes } from "./logging/local-time.ts";
import { kernelText } from "./system/kernel-files.ts";
import { readResidentBytes } from "./system/resident-memory.ts";
import { system } from "./system/system.ts";

/**
 * Over a shorter interval, the work of serving the monitoring request itself would distort the CPU
 * percentage.
 */
const minSampleMillis = 500;

interface ListedProcess {
  readonly pid: number;
  /** The program and its arguments. */
  readonly words: readonly string[];
}

const bunPattern = /^bun(?:\.exe)?$/;

/** The main file of a compiled executable is in Bun's virtual file system. */
export function isCompiled(): boolean {
  return /^(?:\/\$bunfs\/|[A-Za-z]:[\\/]~BUN)/.test(Bun.main);
}

/**
 * Returns the name by which the compiled executable was invoked (possibly a link), or the name of
 * the script that Bun runs.
 */
function nameOfExecutable(nameFromSource: string | undefined): string {
  if (isCompiled()) {
    return basename(process.argv0);
  }
  return nameFromSource ?? basename(process.argv[1] ?? "bun").replace(/\.[cm]?[jt]sx?$/, "");
}

export class BunProcess implements ProcessInfo {
  readonly pid: number = process.pid;
  readonly executableName: string;
  readonly commit: string = buildCommit();
  readonly runtime: string = `bun${Bun.version}`;
  readonly hostName: string = hostname();
  readonly cores: number = availableParallelism();
  readonly memoryBytes: number = memoryBytes();
  readonly localOffsetMinutes: typeof localOffsetMinutes = localOffsetMinutes;
  #usedMicros: number;
  #atMillis: number = performance.now();
  #bootId: string | null = null;
  #cpuPercent = 0;
  #residentBytes = 0;
  #heapBytes = 0;
  #memoryUse: ReturnType<BunProcess["memoryUse"]> = null;

  /**
   * `nameFromSource` is the program name to use when Bun runs the sources rather than the compiled
   * executable.
   */
  constructor(nameFromSource?: string) {
    this.executableName = nameOfExecutable(nameFromSource);
    this.#usedMicros = usedMicros();
  }

  /**
   * Falls back to the last known value, because reading it may need a file descriptor and there may
   * be none left.
   */
  residentBytes(): number {
    try {
      this.#residentBytes = readResidentBytes();
    } catch {
      // Keep the last known value.
    }
    return this.#residentBytes;
  }

  /** Falls back to the last known value, like `residentBytes`. */
  heapBytes(): number {
    try {
      // `heapUsed` would include the address space of the WASM memories.
      this.#heapBytes = process.memoryUsage().heapTotal;
    } catch {
      // Keep the last known value.
    }
    return this.#heapBytes;
  }

  /** Falls back to the last known value, like `residentBytes`. */
  memoryUse(): { readonly privateBytes: number; readonly socketBytes: number } | null {
    const privateBytes = sizeInProc("self/status", /^RssAnon:\s+(\d+)/m);
    if (privateBytes > 0) {
      this.#memoryUse = { privateBytes, socketBytes: ownCgroup().socketBytes() };
    }
    return this.#memoryUse;
  }

  cpuPercent(): number {
    const now = performance.now();
    const elapsedMillis = now - this.#atMillis;
    if (elapsedMillis >= minSampleMillis) {
      const used = usedMicros();
      this.#cpuPercent = (used - this.#usedMicros) / (elapsedMillis * 10);
      this.#usedMicros = used;
      this.#atMillis = now;
    }
    return this.#cpuPercent;
  }

  async profileCpu(millis: number): Promise<Uint8Array> {
    const { recordCpuProfile } = await import("./cpu-profile.ts");
    return await recordCpuProfile(millis);
  }

  get bootId(): string {
    this.#bootId ??= kernelText("/proc/sys/kernel/random/boot_id").trim();
    return this.#bootId;
  }

  cpuSeconds(): number {
    return usedMicros() / microsPerSecond;
  }

  starvedMillis(): number {
    const [, waitedNanos = "0"] = kernelText("/proc/thread-self/schedstat").split(" ");
    return Number(waitedNanos) / nanosPerMilli;
  }

  /**
   * Returns the IDs of other running processes with this name or this script, or null if they
   * cannot be listed. If there are none, it looks for servers that run this executable under
   * another name.
   */
  othersNamed(name: string): readonly number[] | null {
    try {
      const pids = findProcesses(name, isCompiled() ? null : Bun.main);
      const isOther = (pid: number): boolean => pid !== this.pid;
      const isFinal = pids.some(isOther) || !isCompiled();
      return (isFinal ? pids : findServersOf(process.execPath)).filter(isOther);
    } catch {
      return null;
    }
  }

  addressSpaceLimit(): number | null {
    const soft = /^Max address space +(\d+)/m.exec(kernelText("/proc/self/limits"));
    return soft === null ? null : Number(soft[1]);
  }

  environment(name: string): string | undefined {
    return system.environment(name);
  }
}

/**
 * A sandbox may deny sysinfo, and the runtime also knows cgroups that are mounted elsewhere.
 * Unknown sizes are zero.
 */
function memoryBytes(): number {
  const total = totalmem() || sizeInProc("meminfo", /^MemTotal:\s+(\d+)/m);
  const limits = [total, process.constrainedMemory(), ownCgroup().limitBytes];
  return Math.min(...limits.filter((bytes) => bytes > 0), Number.MAX_SAFE_INTEGER);
}

/**
 * Reads a size in KiB from a file in /proc, and returns it in bytes. Returns 0 if it is missing.
 */
function sizeInProc(name: string, pattern: RegExp): number {
  return Number(pattern.exec(kernelText(`/proc/${name}`))?.[1] ?? 0) * 1024;
}

/** Returns a warning if the system denies the runtime memory for generated machine code. */
export function jitWarning(): string | null {
  if (isAheadOfTime) {
    return null;
  }
  const maps = kernelText("/proc/self/maps");
  return maps === "" || maps.includes(" rwxp ")
    ? null
    : "The JIT compiler is disabled, so the server is many times slower, cannot lock its store and cannot release idle buffers: allow executable memory (MemoryDenyWriteExecute=no in systemd, execmem in SELinux)";
}

function usedMicros(): number {
  const usage = process.cpuUsage();
  return usage.user + usage.system;
}

/**
 * Finds the running servers that `-sl` can signal. It reads /proc, so it needs no tools in a
 * container, and runs `ps` on systems without /proc. Returns the IDs of the processes that run an
 * executable called `name`, or in which Bun runs the file `script`. Wrappers that only have the
 * name among their arguments, such as `npm exec midge`, do not match. Throws if processes cannot be
 * listed.
 */
export function findProcesses(name: string, script: string | null): number[] {
  return listProcesses()
    .filter(({ pid, words: [program = "", ...args] }) => {
      // npm replaces its whole command line with one word, which may end in a path: "npm exec midge
      // -sd /var/lib/midge".
      if (program.startsWith("npm ")) {
        return false;
      }
      if (!bunPattern.test(basename(program))) {
        return basename(program) === name;
      }
      const file = args.find((word) => word !== "run" && !word.startsWith("-"));
      return file !== undefined && script !== null && realPathIn(pid, file) === script;
    })
    .map(({ pid }) => pid);
}

/**
 * Finds the servers that were started as `executable` or through a link to it, but no commands such
 * as `migrate`. The name also counts, because /proc does not resolve the executable of another
 * user's process, or one that an upgrade has replaced.
 */
export function findServersOf(executable: string): number[] {
  return listProcesses()
    .filter(
      ({ pid, words: [program = "", first = ""] }) =>
        (first === "" || first.startsWith("-")) &&
        (basename(program) === basename(executable) ||
          realPathIn(pid, `/proc/${pid}/exe`) === executable),
    )
    .map(({ pid }) => pid);
}

function listProcesses(): ListedProcess[] {
  return system.isLinux && existsSync("/proc/self/cmdline") ? listFromProc() : listFromPs();
}

/**
 * Resolves a path as the process does. Returns null if the file does not exist or the process
 * belongs to another user.
 */
function realPathIn(pid: number, path: string): string | null {
  try {
    return realpathSync(
      path.startsWith("/") ? path : resolve(realpathSync(`/proc/${pid}/cwd`), path),
    );
  } catch {
    return null;
  }
}

function listFromProc(): ListedProcess[] {
  return readdirSync("/proc")
    .filter((entry) => /^\d+$/.test(entry))
    .flatMap((pid) => {
      try {
        return {
          pid: Number(pid),
          words: readFileSync(`/proc/${pid}/cmdline`, "utf8").split("\0"),
        };
      } catch {
        // The process has ended since the directory was read.
        return [];
      }
    });
}

/** `ps` separates arguments with spaces, so a program whose path contains a space is not found. */
function listFromPs(): ListedProcess[] {
  const { stdout } = Bun.spawnSync(["ps", "-A", "-ww", "-o", "pid=", "-o", "args="], {
    stdin: "ignore",
    stderr: "ignore",
  });
  return stdout
    .toString()
    .split("\n")
    .map((line) => {
      const [pid, ...words] = line.trim().split(" ");
      return { pid: Number(pid), words };
    });
}
