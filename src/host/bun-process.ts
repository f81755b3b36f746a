// What Bun knows of the process: memory, processor time, names.

import { availableParallelism, hostname, totalmem } from "node:os";
import { basename } from "node:path";
import { microsPerSecond } from "../base/time-units.ts";
import type { ProcessInfo } from "../ports/process.ts";

/** Over a shorter time the work of answering who asks would count as load. */
const minSampleMillis = 500;

/** A compiled program's main file stands in a file system that only it sees. */
function isCompiled(): boolean {
  return /^(?:\/\$bunfs\/|[A-Za-z]:[\\/]~BUN)/.test(Bun.main);
}

/** The name by which the compiled program was called, be it a file's or a link's, or of the script that Bun runs. */
function nameOfExecutable(nameFromSource: string | undefined): string {
  if (isCompiled()) {
    return basename(process.argv0);
  }
  return nameFromSource ?? basename(process.argv[1] ?? "bun").replace(/\.[cm]?[jt]sx?$/, "");
}

export class BunProcess implements ProcessInfo {
  readonly pid: number = process.pid;
  readonly executableName: string;
  readonly hostName: string = hostname();
  readonly cores: number = availableParallelism();
  readonly memoryBytes: number = memoryBytes();
  #usedMicros: number;
  #atMillis: number = performance.now();
  #cpuPercent = 0;
  #residentBytes = 0;

  /** `nameFromSource` is what the program is called while Bun runs it from source. */
  constructor(nameFromSource?: string) {
    this.executableName = nameOfExecutable(nameFromSource);
    this.#usedMicros = usedMicros();
  }

  /** As last known where the system does not tell: it needs a file descriptor for that, and may have none left. */
  residentBytes(): number {
    try {
      this.#residentBytes = process.memoryUsage.rss();
    } catch {
      // What was known still serves.
    }
    return this.#residentBytes;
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

  cpuSeconds(): number {
    return usedMicros() / microsPerSecond;
  }

  /** Other running processes of that name; null when they cannot be found out. */
  othersNamed(name: string): readonly number[] | null {
    try {
      const found = Bun.spawnSync(["pgrep", name], { stdin: "ignore", stderr: "ignore" });
      const pids = found.stdout.toString().split("\n").filter(Boolean).map(Number);
      return pids.filter((pid) => pid !== this.pid);
    } catch {
      return null;
    }
  }

  environment(name: string): string | undefined {
    return process.env[name];
  }
}

/** Without a limit the system names one beyond any machine. */
function memoryBytes(): number {
  const held = process.constrainedMemory();
  return held > 0 && held < totalmem() ? held : totalmem();
}

function usedMicros(): number {
  const usage = process.cpuUsage();
  return usage.user + usage.system;
}
