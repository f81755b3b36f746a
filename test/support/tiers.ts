// Assigns the test files to tiers. The full tier has every file. The fast tier has a sample of the
// directories that run real processes or simulations, and every other file that is not listed here
// as slow.

import { readFileSync } from "node:fs";
import { join, posix, resolve } from "node:path";

/** "rest" is what the full tier adds to the fast tier. */
export type Tier = "fast" | "full" | "rest";

/** The share of the seeds and rounds that the fast tier runs. */
export const fastScale = 0.05;

/** Files that need more than about two seconds of CPU in the fast tier. */
export const slowFiles: readonly string[] = [
  "test/architecture/examples.test.ts",
  "test/architecture/regular-expressions.test.ts",
  "test/contract/admission/admission.test.ts",
  "test/contract/admission/links.test.ts",
  "test/contract/admission/oidc.test.ts",
  "test/contract/fabric/advertised-interest.test.ts",
  "test/contract/fabric/large-messages.test.ts",
  "test/contract/fabric/outbox.test.ts",
  "test/contract/fabric/scale.test.ts",
  "test/contract/message-store/memory-store.test.ts",
  "test/contract/message-store/tiered-store.test.ts",
  "test/fuzz/delivery.test.ts",
  "test/fuzz/nats-store.test.ts",
  "test/fuzz/readers.test.ts",
  "test/fuzz/trade.test.ts",
  "test/unit/broker/connection/outbox-budget.test.ts",
  "test/unit/broker/connection/slow-consumer.test.ts",
  "test/unit/broker/memory-manager.test.ts",
  "test/unit/broker/rate/rate-limiter.test.ts",
  "test/unit/cli/main.test.ts",
  "test/unit/config/key-effects/program-probes.test.ts",
  "test/unit/config/key-effects/simulated-probes.test.ts",
  "test/unit/host/bun-memory.test.ts",
  "test/unit/jetstream/api/streams.test.ts",
  "test/unit/jetstream/consumer/batches.test.ts",
  "test/unit/jetstream/consumer/bounds.test.ts",
  "test/unit/jetstream/consumer/changing-backlog.test.ts",
  "test/unit/jetstream/consumer/order/key-order.test.ts",
  "test/unit/jetstream/replica/work-per-turn.test.ts",
  "test/unit/jetstream/store/index/gradual-searches.test.ts",
  "test/unit/jetstream/store/index/range-totals.test.ts",
  "test/unit/jetstream/stream/gradual-changes.test.ts",
  "test/unit/jetstream/stream/publish/admission.test.ts",
  "test/unit/jetstream/stream/publish/duplicate-window.test.ts",
  "test/unit/links/link-listener.test.ts",
  "test/unit/links/route/routes.test.ts",
  "test/unit/subjects/pattern-trie.test.ts",
  "test/unit/subjects/subject-tree.test.ts",
  "test/unit/wasm/s2-chunks.test.ts",
];

/**
 * The fast tier's sample of the directories in which most files are slow. Its real servers reserve
 * no ports.
 */
export const sampleFiles: readonly string[] = [
  "test/acceptance/core.test.ts",
  "test/acceptance/jetstream-kv.test.ts",
  "test/acceptance/jetstream-streams.test.ts",
  "test/faults/malformed-input.test.ts",
  "test/simulation/api/imported-writes.test.ts",
  "test/simulation/cluster/access.test.ts",
  "test/simulation/cluster/monitoring.test.ts",
  "test/simulation/cluster/silent-peers.test.ts",
  "test/simulation/host/simulation.test.ts",
  "test/simulation/jetstream/dead-letters.test.ts",
  "test/simulation/leafnodes/leafnode-runs.test.ts",
  "test/simulation/lines/backups.test.ts",
  "test/simulation/meta/meta-runs.test.ts",
  "test/simulation/mqtt/fast-path.test.ts",
  "test/simulation/mqtt/users.test.ts",
  "test/simulation/raft/raft-runs.test.ts",
  "test/simulation/raft/scenarios.test.ts",
  "test/simulation/replication/replicated-runs.test.ts",
  "test/simulation/replication/replicator.test.ts",
  "test/simulation/storage/disk-faults.test.ts",
  "test/simulation/storage/invariants.test.ts",
  "test/simulation/storage/journal.test.ts",
  "test/simulation/storage/redo-log.test.ts",
  "test/simulation/streams/replica/as-with-one-replica.test.ts",
  "test/simulation/streams/replica/stream-cluster.test.ts",
  "test/simulation/tier/content-search.test.ts",
  "test/simulation/tier/release-archives.test.ts",
  "test/simulation/topology/topology-runs.test.ts",
];

const root: string = resolve(import.meta.dir, "..", "..");
const seedsPath = "test/support/seeds.ts";
const transpiler = new Bun.Transpiler({ loader: "ts" });

export function isTier(name: string): name is Tier {
  return name === "fast" || name === "full" || name === "rest";
}

export function usesRealProcesses(path: string): boolean {
  return /^test\/(?:acceptance|compare|examples|faults|manual)\//.test(path);
}

function isFast(path: string): boolean {
  const isSampled = usesRealProcesses(path) || path.startsWith("test/simulation/");
  return isSampled ? sampleFiles.includes(path) : !slowFiles.includes(path);
}

const knownImports = new Map<string, readonly string[]>();

/** Returns the test code that a file imports. */
function importsOf(path: string): readonly string[] {
  return knownImports.getOrInsertComputed(path, () =>
    transpiler
      .scanImports(readFileSync(join(root, path)))
      .filter(({ path: name }) => name.startsWith(".") && name.endsWith(".ts"))
      .map(({ path: name }) => posix.join(posix.dirname(path), name))
      .filter((imported) => imported.startsWith("test/")),
  );
}

/**
 * Whether the file imports seeds.ts, directly or through other test code, so that the fast tier
 * runs only a part of it.
 */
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
  const all = [...new Bun.Glob("test/**/*.test.ts").scanSync(root)]
    .map((path) => path.replaceAll("\\", "/"))
    .sort();
  if (tier === "full") {
    return all;
  }
  return all.filter(tier === "fast" ? isFast : (path) => !isFast(path) || isScaled(path));
}
