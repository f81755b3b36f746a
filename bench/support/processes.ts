// Reads the CPU time and memory of a server process, and waits for it to respond.

import { readdirSync, readFileSync } from "node:fs";
import { waitUntil } from "../../test/support/wait-until.ts";

const timeoutMillis = 300_000;

export function residentBytes(pid: number): number {
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  return Number(/^VmRSS:\s+(\d+) kB/m.exec(status)?.[1] ?? 0) * 1024;
}

/**
 * Returns the CPU time of a process's threads, or NaN without /proc or if a thread exits meanwhile.
 */
export function processMicros(pid: number): number {
  try {
    const nanos = readdirSync(`/proc/${pid}/task`).map((thread) =>
      Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, "utf8"), 10),
    );
    return nanos.reduce((sum, one) => sum + one, 0) / 1000;
  } catch {
    return Number.NaN;
  }
}

/** Retries `attempt` while it rejects or returns null. */
export function until<T>(attempt: () => Promise<T | null>): Promise<T> {
  return waitUntil<T>("a response", () => attempt().catch(() => null), timeoutMillis);
}
