// Assigns the test files to tiers. The full tier has every file. The fast tier has a sample of the directories that run real
// processes or whole simulated clusters, and every other file that is not listed here as slow.

import { readFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";

/** "rest" is what the full tier adds to the fast tier. */
export type Tier = "fast" | "full" | "rest";

/** The share of the seeds and rounds that the fast tier runs. */
export const fastScale = 0.05;

/** Files that need more than about three seconds of CPU in the fast tier. */
export const slowFiles: readonly string[] = [
  "test/architecture/examples.test.ts",
  "test/architecture/regular-expressions.test.ts",
  "test/contract/admission/admission.test.ts",
  "test/contract/admission/oidc.test.ts",
  "test/contract/fabric/scale.test.ts",
  "test/fuzz/readers.test.ts",
  "test/unit/**/bun-memory.test.ts",
  "test/unit/**/consumer/batches.test.ts",
  "test/unit/**/consumer/bounds.test.ts",
  "test/unit/**/program-probes.test.ts",
  "test/unit/cli/main.test.ts",
  "test/unit/**/simulated-probes.test.ts",
  "test/unit/**/slow-consumer.test.ts",
  "test/simulation/tier/accounting.test.ts",
  "test/simulation/api/confined-user.test.ts",
  "test/simulation/api/across-links.test.ts",
  "test/simulation/api/restart-oracle.test.ts",
  "test/simulation/cluster/drain.test.ts",
  "test/simulation/cluster/link-move.test.ts",
  "test/simulation/cluster/linked-restarts.test.ts",
  "test/simulation/cluster/mesh-healing.test.ts",
  "test/simulation/leafnodes/extension.test.ts",
  "test/simulation/leafnodes/flapping-mirror.test.ts",
  "test/simulation/lines/busy-links.test.ts",
  "test/simulation/lines/mirrors.test.ts",
  "test/simulation/mqtt/acknowledgements.test.ts",
  "test/simulation/mqtt/partitions.test.ts",
  "test/simulation/mqtt/presence.test.ts",
  "test/simulation/mqtt/queues.test.ts",
  "test/simulation/mqtt/storage.test.ts",
  "test/simulation/mqtt/version-3.test.ts",
  "test/simulation/storage/compaction.test.ts",
  "test/simulation/storage/damage.test.ts",
  "test/simulation/storage/overlapping-writes.test.ts",
  "test/simulation/storage/segment-damage.test.ts",
  "test/simulation/tier/replicas.test.ts",
  "test/simulation/tier/uploads.test.ts",
  "test/simulation/tier/tier-runs.test.ts",
  "test/simulation/tier/bucket-upkeep.test.ts",
  "test/simulation/tier/restore.test.ts",
  "test/simulation/tier/disaster-recovery.test.ts",
  "test/simulation/tier/key-rotation.test.ts",
  "test/simulation/tier/procedures.test.ts",
  "test/simulation/storage/tier.test.ts",
  "test/simulation/storage/tier-subjects.test.ts",
  "test/simulation/storage/tier-property.test.ts",
  "test/simulation/topology/across-links.test.ts",
];

/** The fast tier's sample of the directories in which nearly every file is slow. Its real servers reserve no ports. */
export const sampleFiles: readonly string[] = [
  "test/acceptance/core.test.ts",
  "test/acceptance/jetstream-kv.test.ts",
  "test/acceptance/jetstream-streams.test.ts",
  "test/faults/malformed-input.test.ts",
  "test/simulation/streams/as-with-one-replica.test.ts",
  "test/simulation/streams/features.test.ts",
  "test/simulation/streams/key-order.test.ts",
  "test/simulation/streams/release-stores.test.ts",
  "test/simulation/streams/stream-cluster.test.ts",
  "test/simulation/streams/stream-cluster-runs.test.ts",
  "test/simulation/tier/reads.test.ts",
];

const root: string = resolve(import.meta.dir, "..", "..");
const seedsPath = "test/support/seeds.ts";
const transpiler = new Bun.Transpiler({ loader: "ts" });

export function isTier(name: string): name is Tier {
  return name === "fast" || name === "full" || name === "rest";
}

export function usesRealProcesses(path: string): boolean {
  return /^test\/(?:acceptance|compare|faults|manual)\//.test(path);
}

export function matchesAny(patterns: readonly string[], path: string): boolean {
  return patterns.some((pattern) => new Bun.Glob(pattern).match(path));
}

function isFast(path: string): boolean {
  const isSampled = usesRealProcesses(path) || path.startsWith("test/simulation/streams/");
  return isSampled ? matchesAny(sampleFiles, path) : !matchesAny(slowFiles, path);
}

const knownImports = new Map<string, readonly string[]>();

/** Returns the test code that a file imports. */
function importsOf(path: string): readonly string[] {
  return knownImports.getOrInsertComputed(path, () =>
    transpiler
      .scanImports(readFileSync(join(root, path)))
      .filter(({ path: name }) => name.startsWith(".") && name.endsWith(".ts"))
      .map(({ path: name }) => join(dirname(path), name))
      .filter((imported) => imported.startsWith("test/")),
  );
}

/** Whether the file imports seeds.ts, directly or through other test code, so that the fast tier runs only a part of it. */
function isScaled(path: string): boolean {
  const reached = new Set([path]);
  for (const file of reached) {
    for (const imported of importsOf(file)) {
      reached.add(imported);
    }
  }
  return reached.has(seedsPath);
}

/** Returns paths relative to the repository's root. */
export function filesOfTier(tier: Tier): readonly string[] {
  const all = [...new Bun.Glob("test/**/*.test.ts").scanSync(root)].sort();
  if (tier === "full") {
    return all;
  }
  return all.filter(tier === "fast" ? isFast : (path) => !isFast(path) || isScaled(path));
}
