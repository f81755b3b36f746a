// Runs simulations for a given time:
//
//   bun test/simulation/long.ts --minutes 60 [--runs 10000] [--seed 1] [--only raft,replication]
//
// Each kind of simulation gets a share of the time. A failure is reported with its seed, the
// remaining runs continue, and the exit code is 1.

import { runCluster } from "./cluster/cluster-run.ts";
import { ClusterWorld, type World } from "./cluster/cluster-world.ts";
import { DrainRun } from "./cluster/drain-run.ts";
import { SuperclusterWorld } from "./cluster/supercluster-world.ts";
import { LeafnodeWorld } from "./leafnodes/leafnode-world.ts";
import { MetaRun } from "./meta/meta-run.ts";
import { MqttRun } from "./mqtt/mqtt-run.ts";
import { RaftRun } from "./raft/raft-run.ts";
import { ReplicatedRun } from "./replication/replicated-run.ts";
import type { SeededRun } from "./run-seeds.ts";
import { runOf } from "./streams/runs/stories.ts";
import { TierRun } from "./tier/tier-run.ts";
import { TopologyRun } from "./topology/topology-run.ts";

const reportMillis = 60_000;
const grownBytes = 512 * 1024 * 1024;

interface Run {
  readonly history: readonly string[];
  play(): Promise<void> | void;
}

interface Kind {
  readonly name: string;
  /** This kind's share of the time, relative to the others. */
  readonly share: number;
  readonly make: (seed: number) => Run;
}

const kinds: readonly Kind[] = [
  { name: "raft", share: 10, make: (seed) => new RaftRun(seed) },
  { name: "replication", share: 8, make: (seed) => new ReplicatedRun(seed) },
  { name: "meta", share: 3, make: (seed) => new MetaRun(seed) },
  { name: "streams", share: 15, make: (seed) => playable(runOf(seed)) },
  { name: "cache-loss", share: 1, make: (seed) => playable(runOf(seed, "cache-loss")) },
  { name: "tier", share: 5, make: (seed) => playable(new TierRun(seed)) },
  { name: "mqtt", share: 3, make: (seed) => new MqttRun(seed) },
  { name: "topology", share: 3, make: (seed) => new TopologyRun(seed) },
  { name: "drain", share: 2, make: (seed) => playable(new DrainRun(seed)) },
  { name: "cluster", share: 1, make: (seed) => coreRun(seed, new ClusterWorld(seed)) },
  { name: "supercluster", share: 1, make: (seed) => coreRun(seed, new SuperclusterWorld(seed)) },
  { name: "leafnodes", share: 1, make: (seed) => coreRun(seed, new LeafnodeWorld(seed)) },
];

function coreRun(seed: number, world: World): Run {
  return { history: [], play: () => runCluster(seed, world) };
}

function playable(run: SeededRun): Run {
  return {
    get history(): readonly string[] {
      return run.history;
    },
    play: () => run.run(),
  };
}

function argument(name: string): string | undefined {
  const place = process.argv.indexOf(`--${name}`);
  return place < 0 ? undefined : process.argv[place + 1];
}

function tell(line: string): void {
  process.stdout.write(`${line}\n`);
}

class Played {
  readonly kind: Kind;
  readonly #first: number;
  count = 0;
  failed = 0;
  #millis = 0;

  constructor(kind: Kind, first: number) {
    this.kind = kind;
    this.#first = first;
  }

  /** The kind that has used the least of its share runs next. */
  get spent(): number {
    return this.#millis / this.kind.share;
  }

  get told(): string {
    const last = this.#first + this.count - 1;
    const cost = (this.#millis / Math.max(1, this.count)).toFixed(1);
    return `${this.kind.name}: ${this.count} (${this.#first} to ${last}), ${this.failed} failed, ${cost} ms each`;
  }

  async next(): Promise<void> {
    const began = performance.now();
    const seed = this.#first + this.count;
    this.count++;
    const run = this.kind.make(seed);
    try {
      await run.play();
    } catch (failure) {
      this.failed++;
      const text = failure instanceof Error ? failure.stack : String(failure);
      tell(`\n${this.kind.name}, seed ${seed}: ${text}\n${run.history.join("\n")}\n`);
    }
    this.#millis += performance.now() - began;
  }
}

const end: number = performance.now() + Number(argument("minutes") ?? 10) * 60_000;
const maxRuns: number = Number(argument("runs") ?? Number.POSITIVE_INFINITY);
const firstSeed: number = Number(argument("seed") ?? 1);
const only: readonly string[] | undefined = argument("only")?.split(",");
const played: readonly Played[] = kinds
  .filter(({ name }) => only?.includes(name) ?? true)
  .map((kind) => new Played(kind, firstSeed));
let reported: number = performance.now();
let minBytes: number = process.memoryUsage.rss();

function report(): void {
  tell(played.map(({ told }) => told).join("\n"));
}

for (let runs = 0; runs < maxRuns && performance.now() < end; runs++) {
  await played.toSorted((one, other) => one.spent - other.spent)[0]?.next();
  if (performance.now() > reported + reportMillis) {
    reported = performance.now();
    report();
  }
  // The garbage collector counts the space reserved by WASM memories as used, and would run too
  // late.
  if (process.memoryUsage.rss() > minBytes + grownBytes) {
    Bun.gc(true);
    minBytes = process.memoryUsage.rss();
  }
}
report();
process.exit(played.some(({ failed }) => failed > 0) ? 1 : 0);
