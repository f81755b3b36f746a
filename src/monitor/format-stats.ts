// JetStream's figures as the pages show them: its folder under the name that was configured, not where that led.

import type { JetStreamStats } from "../system/jetstream-stats.ts";
import type { ServerView } from "./server-view.ts";

/** Null: JetStream is off. */
export function formatStats(view: ServerView): JetStreamStats | null {
  const stats = view.jetStreamStats();
  const { storeDir } = view.options().jetStream;
  if (stats === null || stats.storeDirectory === "" || storeDir === null) {
    return stats;
  }
  return storeDir.startsWith("/")
    ? stats
    : { ...stats, storeDirectory: shortest(`${storeDir}/jetstream`) };
}

/** Without steps that lead nowhere. */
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
