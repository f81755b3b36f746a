// Assigns the test files to tiers. The full tier has every file. The fast tier has a sample of the
// directories that run real processes or simulations, and every other file that is not listed here
// as slow.

import { readFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { join, posix, resolve } from "node:path";

/** CI runs the fast tier, and then the last three, which divide the remaining work. */
export const tiers = ["fast", "full", "processes", "compiled", "rest"] as const;
export type Tier = (typeof tiers)[number];

/** The share of the seeds and rounds that the fast tier runs. */
export const fastScale = 0.05;

/** Each worker needs up to about a gigabyte of memory. */
export const workerCount: number = Math.min(availableParallelism(), 4);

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
  "test/explore/explore.test.ts",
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
  "test/unit/jetstream/stream/publish/admission.test.ts",
  "test/unit/jetstream/stream/publish/duplicate-window.test.ts",
  "test/unit/jetstream/stream/removal/gradual-changes.test.ts",
  "test/unit/links/link-listener.test.ts",
  "test/unit/links/route/routes.test.ts",
  "test/unit/subjects/pattern-trie.test.ts",
  "test/unit/subjects/subject-tree.test.ts",
  "test/unit/host/wasm-s2.test.ts",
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
  "test/simulation/backup/commands.test.ts",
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
  "test/simulation/reloads/every-setting.test.ts",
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

/** Simulations that measure the JIT compiler's code, so that CI must not compile them. */
export const jitFiles: readonly string[] = ["test/simulation/streams/costs/publish-path.test.ts"];

const root: string = resolve(import.meta.dir, "..", "..");
const transpiler = new Bun.Transpiler({ loader: "ts" });

export function isTier(name: string): name is Tier {
  return tiers.some((tier) => tier === name);
}

export function usesRealProcesses(path: string): boolean {
  return /^test\/(?:acceptance|compare|examples|faults|manual)\//.test(path);
}

/** CI compiles these tests ahead of time, together with the code that they test. */
function isCompiled(path: string): boolean {
  return (
    (/^test\/(?:simulation|unit\/(?:storage|raft|subjects|jetstream\/(?:store|stream|replica)))\//.test(
      path,
    ) ||
      /^test\/contract\/message-store\/(?:file|memory)-store/.test(path)) &&
    !jitFiles.includes(path)
  );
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

/** Returns the test code that a file imports, directly or through other test code. */
function dependenciesOf(path: string): ReadonlySet<string> {
  const reached = new Set([path]);
  for (const file of reached) {
    for (const imported of importsOf(file)) {
      reached.add(imported);
    }
  }
  return reached;
}

/** Whether the fast tier runs only a part of the file's seeds and rounds. */
function isScaled(path: string): boolean {
  return dependenciesOf(path).has("test/support/seeds.ts");
}

/** Whether MIDGE_FIRST_SEED varies the file. Property tests get their seed from a preload. */
export function isSeeded(path: string): boolean {
  return (
    dependenciesOf(path).has("test/support/seed-settings.ts") ||
    readFileSync(join(root, path), "utf8").includes('from "fast-check"')
  );
}

/** Returns paths relative to the repository's root. */
export function filesOfTier(tier: Tier): readonly string[] {
  const all = [...new Bun.Glob("test/**/*.test.ts").scanSync(root)]
    .map((path) => path.replaceAll("\\", "/"))
    .sort();
  const filters: Record<Tier, (path: string) => boolean> = {
    fast: isFast,
    full: () => true,
    processes: usesRealProcesses,
    compiled: isCompiled,
    rest: (path) =>
      !usesRealProcesses(path) && !isCompiled(path) && (!isFast(path) || isScaled(path)),
  };
  return all.filter(filters[tier]);
}
