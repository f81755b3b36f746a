// Returns the memory of unused cache blocks to the system: periodically, and more often while the
// server's memory is tight.

import type { Memory } from "../../ports/memory.ts";
import type { LogDeps } from "../log/log-deps.ts";

export function releaseIdleBlocks(
  { cache, timers, budget }: Pick<LogDeps, "cache" | "timers" | "budget">,
  pages: Pick<Memory, "release">,
  intervalMillis: number,
): Disposable {
  const release = (): void => {
    cache.evictIdle();
    cache.buffers.releaseIdle(pages);
  };
  const resources = new DisposableStack();
  resources.use(timers.every(intervalMillis, release, "shared"));
  resources.use(budget.report("caches", () => cache.bytes + cache.heads.bytes));
  budget.onTight.add(release);
  resources.defer(() => budget.onTight.delete(release));
  return resources;
}
