// Names the stories of the whole-server seeds, and decides which one a seed plays in a mixed run.

import { RestartOracle } from "../../api/restart-oracle.ts";
import { CacheLossRun } from "./cache-loss-run.ts";
import { PlannedRun } from "./planned-run.ts";
import { ClusterRun, type Story } from "./stream-cluster-run.ts";

export type AnyStory = Story | "restarts" | "planned" | "cache-loss";

export interface StoryRun {
  readonly history: readonly string[];
  run(): Promise<void>;
}

const common: readonly AnyStory[] = [
  "faults",
  "damage",
  "wipes",
  "queues",
  "restarts",
  "churn",
  "buckets",
  "busy",
  "stalls",
  "keys",
  "reads",
  "orders",
];
/** Stories with more servers cost more, and come up less often. */
const cycle: readonly AnyStory[] = [
  ...common,
  "keys-standalone",
  "damage",
  "distance",
  "regions",
  "balancing",
  ...common,
  "reads-unreplicated",
  "restarts",
  "leafnodes",
  "planned",
  "caching",
  "caching-orders",
  "cache-loss",
  "partial",
  "fair",
  "fair-standalone",
];

export function storyOf(seed: number): AnyStory {
  return cycle[seed % cycle.length] ?? "faults";
}

export function runOf(seed: number, story: AnyStory = storyOf(seed)): StoryRun {
  if (story === "cache-loss") {
    return new CacheLossRun(seed);
  }
  if (story === "planned") {
    return new PlannedRun(seed);
  }
  return story === "restarts" ? new RestartOracle(seed) : new ClusterRun(seed, story);
}

/** For tests: a failure includes the history of the run. */
export async function runWithHistory(run: StoryRun): Promise<void> {
  try {
    await run.run();
  } catch (failure) {
    throw new Error(`${String(failure)}\n${run.history.join("\n")}`, { cause: failure });
  }
}
