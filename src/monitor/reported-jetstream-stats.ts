// Adjusts JetStream's stats for the monitoring endpoints, which show the store directory as configured, not as an absolute path.

import type { JetStreamStats } from "../system/jetstream-stats.ts";
import type { ServerView } from "./server-view.ts";

/** Returns null if JetStream is disabled. */
export function reportedJetStreamStats(view: ServerView): JetStreamStats | null {
  const stats = view.jetStreamStats();
  const { storeDir } = view.options().jetStream;
  if (stats === null || stats.storeDirectory === "" || storeDir === null) {
    return stats;
  }
  return storeDir.startsWith("/")
    ? stats
    : { ...stats, storeDirectory: shortest(`${storeDir}/jetstream`) };
}

/** Normalises the path by resolving `.`, `..` and empty segments. */
function shortest(relativePath: string): string {
  const steps: string[] = [];
  for (const step of relativePath.split("/")) {
    if (step === ".." && steps.length > 0 && steps.at(-1) !== "..") {
      steps.pop();
    } else if (step !== "" && step !== ".") {
      steps.push(step);
    }
  }
  return steps.join("/");
}
