// Reports a server that has used much of its memory budget, and what the memory is used for.

import type { MemoryStatus } from "../../base/memory-budget.ts";
import { describeMemory } from "../../broker/memory-watch.ts";
import type { Diagnostic, Finding } from "./diagnostic.ts";

/** Above this fraction of the limit, the buffers have a third of their usual size. */
const warnedShare = 0.8;

export function* checkMemory(status: MemoryStatus): Iterable<Finding> {
  if (status.usedBytes > status.limitBytes * warnedShare) {
    const effect = status.isExhausted ? "streams reject messages" : "publishers are slowed earlier";
    yield {
      check: "memory_limit",
      severity: status.isExhausted ? "error" : "warning",
      subject: "memory",
      problem: `${describeMemory(status)}, so ${effect}`,
      advice:
        "raise the container's memory limit or memory_budget, or store less: purge memory streams, and reduce the subjects, consumers and duplicate windows, which count as other",
    };
  }
}

/** Describes the memory of a server from the text of its metrics. */
export function* memoryNote(metrics: string): Iterable<Diagnostic> {
  const uses: { use: string; bytes: number }[] = [];
  let limitBytes = 0;
  for (const line of metrics.split("\n")) {
    const bytes = Number(line.slice(line.lastIndexOf(" ")));
    if (line.startsWith("midge_memory_limit_bytes{")) {
      limitBytes = bytes;
    } else if (line.startsWith("midge_memory_used_bytes{")) {
      uses.push({ use: /use="([a-z_]{1,32})"/.exec(line)?.[1] ?? "other", bytes });
    }
  }
  if (limitBytes > 0) {
    const usedBytes = uses.reduce((sum, { bytes }) => sum + bytes, 0);
    const problem = describeMemory({ limitBytes, usedBytes, uses });
    yield { severity: "note", subject: "memory", problem, advice: "" };
  }
}
