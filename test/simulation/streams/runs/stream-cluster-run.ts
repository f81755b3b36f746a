// One simulated run of a whole cluster: a workload, a few faults drawn from the seed, and the
// checks of the workload afterwards. A story says which workload and which faults belong together.

import { type DrawnLine, drawLine, lineOfSeed } from "../../host/drawn-line.ts";
import { hasLastingFailure } from "../../host/partial-failure.ts";
import { localReplicas } from "../support/replica-comparison.ts";
import { StreamCluster } from "../support/stream-cluster.ts";
import { Load, type Workload } from "../support/workload.ts";
import { BucketWorkload } from "./bucket-workload.ts";
import { ChurnWorkload } from "./churn-workload.ts";
import { ClusterFaults, type FaultName } from "./cluster-faults.ts";
import { checkBusyCatchUp, checkMirror, createMirror } from "./convergence.ts";
import { FairWorkload } from "./fair-workload.ts";
import { FairOrderWorkload, KeyOrderWorkload } from "./key-order-workload.ts";
import { LinearizableWorkload, UnreplicatedLinearizableWorkload } from "./linearizable-workload.ts";
import { LogWorkload } from "./log-workload.ts";
import { QueueWorkload } from "./queue-workload.ts";

/** With two clusters, the first has a quorum of the servers. */
const regions = ["east", "east", "east", "west", "west"];
const crossingMillis = 40;
const busyPauseMillis = 10;
const relaxedSyncMillis = 120_000;
const routine = /^(Error trying to connect|Plaintext passwords|JetStream API request)/;

export interface Plot {
  /** One of these is drawn for each run. */
  readonly workloads: readonly (new (
    load: Load,
  ) => Workload)[];
  readonly faults: readonly FaultName[];
  readonly faultCount: number;
  /** One server, three, four, or two clusters that are joined in this way. */
  readonly layout: "one" | "three" | "four" | "gateways" | "leafnodes";
  /** With three servers: some stream has only one replica, at least for a while. */
  readonly hasUnreplicated?: boolean;
  /**
   * Streams use write caching, about half of them in memory, and each fault waits until the cluster
   * has recovered from the previous one.
   */
  readonly cachesWrites?: boolean;
}

const either = [LogWorkload, LogWorkload, QueueWorkload];
const crossings: readonly FaultName[] = ["migrate", "splitClusters", "crash", "stepdown"];
const stalls: readonly FaultName[] = ["oneSidedReset", "freeze"];

export type Story =
  | "faults"
  | "damage"
  | "wipes"
  | "queues"
  | "buckets"
  | "busy"
  | "caching"
  | "caching-orders"
  | "churn"
  | "stalls"
  | "partial"
  | "balancing"
  | "keys"
  | "keys-standalone"
  | "fair"
  | "fair-standalone"
  | "reads"
  | "reads-unreplicated"
  | "orders"
  | "distance"
  | "regions"
  | "leafnodes";

export const plots: Readonly<Record<Story, Plot>> = {
  faults: {
    workloads: [LogWorkload],
    faults: ["crash", "blackout", "partition", "badLink", "stepdown", "clockJump", "fullDisk"],
    faultCount: 3,
    layout: "three",
  },
  damage: {
    workloads: either,
    faults: ["damageWhileLagging", "damageWhileLagging", "damageWhileLagging", "damage"],
    faultCount: 1,
    layout: "three",
  },
  wipes: {
    workloads: either,
    faults: ["wipe", "wipe", "rollingWipe"],
    faultCount: 1,
    layout: "three",
  },
  queues: {
    workloads: [QueueWorkload],
    faults: ["interruptedCatchUp", "fullDisk", "blackout", "crash", "partition"],
    faultCount: 2,
    layout: "three",
  },
  buckets: {
    workloads: [BucketWorkload],
    faults: ["crash", "blackout", "partition", "stepdown", "interruptedCatchUp", "wipe"],
    faultCount: 2,
    layout: "three",
  },
  busy: {
    workloads: [QueueWorkload, QueueWorkload, LogWorkload, BucketWorkload],
    faults: ["crash", "blackout", "partition", "stepdown"],
    faultCount: 2,
    layout: "three",
  },
  caching: {
    workloads: [LogWorkload, QueueWorkload, BucketWorkload],
    faults: [
      ...stalls,
      "crash",
      "leaderCrash",
      "leaderCrash",
      "rollingRestart",
      "isolatedRestart",
      "stepdown",
      "fullDisk",
    ],
    faultCount: 3,
    layout: "three",
    cachesWrites: true,
  },
  "caching-orders": {
    workloads: either,
    faults: ["scale", "scale", "move", "evacuate"],
    faultCount: 2,
    layout: "four",
    cachesWrites: true,
  },
  churn: {
    workloads: [ChurnWorkload],
    faults: ["metaStepdown", "metaStepdown", "stepdown", "crash", "partition"],
    faultCount: 2,
    layout: "three",
    hasUnreplicated: true,
  },
  stalls: {
    workloads: [LogWorkload, QueueWorkload, QueueWorkload, BucketWorkload],
    faults: [...stalls, ...stalls, "rollingRestart", "earlyReturn", "isolatedRestart"],
    faultCount: 2,
    layout: "three",
  },
  partial: {
    workloads: [LogWorkload, QueueWorkload, BucketWorkload, KeyOrderWorkload],
    faults: ["partialFailure"],
    faultCount: 2,
    layout: "three",
    hasUnreplicated: true,
  },
  balancing: {
    workloads: [LogWorkload, QueueWorkload, BucketWorkload],
    faults: ["automaticTransfer"],
    faultCount: 1,
    layout: "three",
  },
  keys: {
    workloads: [KeyOrderWorkload],
    faults: [...stalls, ...stalls, "leaderCrash", "leaderCrash", "stepdown", "scale"],
    faultCount: 3,
    layout: "three",
    hasUnreplicated: true,
  },
  "keys-standalone": {
    workloads: [KeyOrderWorkload],
    faults: ["leaderCrash"],
    faultCount: 6,
    layout: "one",
  },
  fair: {
    workloads: [FairWorkload, FairWorkload, FairWorkload, FairOrderWorkload],
    faults: [...stalls, "leaderCrash", "leaderCrash", "stepdown", "stepdown", "partition", "scale"],
    faultCount: 3,
    layout: "three",
    hasUnreplicated: true,
  },
  "fair-standalone": {
    workloads: [FairWorkload, FairWorkload, FairWorkload, FairOrderWorkload],
    faults: ["leaderCrash"],
    faultCount: 6,
    layout: "one",
  },
  reads: {
    workloads: [LinearizableWorkload],
    faults: [...stalls, "partition", "leaderCrash", "isolatedRestart", "damagedRemovals", "damage"],
    faultCount: 2,
    layout: "three",
    hasUnreplicated: true,
  },
  "reads-unreplicated": {
    workloads: [UnreplicatedLinearizableWorkload],
    faults: [...stalls, "recreate", "recreate", "isolatedRestart", "earlyReturn", "scale"],
    faultCount: 2,
    layout: "three",
    hasUnreplicated: true,
  },
  orders: {
    workloads: either,
    faults: ["scale", "scale", "move", "evacuate", "removeServer"],
    faultCount: 2,
    layout: "four",
  },
  distance: {
    workloads: [LogWorkload],
    faults: ["interruptedCatchUp", "crash", "partition", "oneSidedReset"],
    faultCount: 1,
    layout: "three",
  },
  regions: { workloads: either, faults: crossings, faultCount: 2, layout: "gateways" },
  leafnodes: { workloads: either, faults: crossings, faultCount: 2, layout: "leafnodes" },
};

export class ClusterRun {
  readonly #cluster: StreamCluster;
  readonly #plot: Plot;
  readonly #load: Load;
  readonly #workload: Workload;
  readonly #faults: ClusterFaults;
  readonly #story: Story;
  readonly #endsWithPartialFailure: boolean;
  readonly #line: DrawnLine | null;

  constructor(seed: number, story: Story, plot: Plot = plots[story]) {
    this.#plot = plot;
    const { layout, workloads } = this.#plot;
    // Three replicas must be durable whatever the sync interval is. The other stories have
    // unreplicated streams.
    const isRelaxed = layout === "three" && !plot.hasUnreplicated && seed % 3 === 0;
    const jetStream = {
      ...(isRelaxed && { syncIntervalMillis: relaxedSyncMillis }),
      ...(plot.cachesWrites && { cachesWrites: true }),
    };
    if (layout === "gateways" || layout === "leafnodes") {
      this.#cluster = new StreamCluster(seed, [...regions.keys()], {}, regions, layout);
      this.#cluster.delay(crossingMillis);
    } else if (layout === "one") {
      this.#cluster = StreamCluster.standalone(seed);
    } else {
      this.#cluster = new StreamCluster(seed, [0, 1, 2], jetStream);
    }
    this.#story = story;
    this.#endsWithPartialFailure =
      story === "partial" || (layout !== "one" && hasLastingFailure(seed));
    this.#line = this.#layLine(seed);
    this.#load = new Load(this.#cluster, this.#cluster.alive.length);
    this.#load.hasLine = this.#line !== null;
    if (plot.cachesWrites && (seed % 7) % 2 === 0) {
      this.#load.streamSettings = { storage: "memory" };
    }
    if (story === "busy") {
      this.#load.maxPauseMillis = busyPauseMillis;
    }
    this.#workload = new (this.#cluster.simulation.random.pick(workloads))(this.#load);
    this.#faults = new ClusterFaults(this.#load, this.#workload);
    const settings = JSON.stringify({ ...this.#workload.config, ...jetStream, line: this.#line });
    this.#faults.note(`${story}, seed ${seed}: ${settings}`);
  }

  #layLine(seed: number): DrawnLine | null {
    const { alive } = this.#cluster;
    const drawn = (this.#story === "distance" ? drawLine : lineOfSeed)(seed, alive.length);
    if (drawn === null) {
      return null;
    }
    const west = alive.filter((at) => regions[at] === "west");
    const line = {
      ...drawn,
      distant: west.length > 0 ? west : drawn.distant,
      // The balancer leaves a stream alone if the other servers are distant.
      roundTripMillis: this.#story === "balancing" ? 2 : drawn.roundTripMillis,
    };
    this.#cluster.moveAway(line.distant, line);
    return line;
  }

  /** The faults so far, and the last warnings and errors of each running server. */
  get history(): readonly string[] {
    const logs = this.#cluster.alive.flatMap((at) =>
      [...new Set(this.#cluster.complaintsOf(at))]
        .filter((line) => !routine.test(line))
        .slice(-4)
        .map((line) => `log of ${at}: ${line}`),
    );
    return [...this.#faults.history, ...logs];
  }

  run(): Promise<void> {
    return this.#cluster.play(async () => {
      const { name } = this.#workload.config;
      const hasMirror =
        this.#line !== null && this.#workload instanceof LogWorkload && this.#story !== "balancing";
      if (hasMirror) {
        await createMirror(this.#cluster, name);
      }
      await this.#workload.create();
      if (this.#plot.layout === "four") {
        this.#cluster.start(3);
      }
      await Promise.all([this.#workload.run(), this.#injectFaults()]);
      await this.#workload.check();
      if (hasMirror) {
        await checkMirror(this.#cluster, name);
      }
      if (this.#line !== null && this.#story === "distance") {
        await checkBusyCatchUp(this.#cluster, this.#line);
      }
      this.#checkOwnLiveness();
      const { size } = localReplicas(this.#cluster, name);
      if (this.#plot.layout === "three" && !this.#plot.faults.includes("scale") && size !== 3) {
        throw new Error(`the stream ends with ${size} replicas instead of 3`);
      }
    });
  }

  /** As the meta leader, a server that takes itself for down would retire its own replicas. */
  #checkOwnLiveness(): void {
    for (const at of this.#cluster.alive) {
      const server = this.#cluster.server(at);
      const members = server?.jetStream.engine?.context.cluster?.status.members() ?? [];
      const own = members.filter(({ name }) => name === server?.name);
      if (own.length > 0 && own.every(({ silentMillis }) => silentMillis !== null)) {
        throw new Error(`server ${at} takes itself for down`);
      }
    }
  }

  async #injectFaults(): Promise<void> {
    const { random } = this.#cluster.simulation;
    const { faults, faultCount, layout } = this.#plot;
    const isSmall = layout === "one" || layout === "three";
    await this.#faults.untilHealthy();
    for (let left = faultCount; left > 0; left--) {
      const millis = 200 + random.below(600);
      this.#load.burst(millis + 150);
      await this.#cluster.pause(millis);
      await this.#faults[random.pick(faults)]();
      await this.#cluster.pause(random.below(isSmall ? 1500 : 6000));
      if (this.#plot.cachesWrites) {
        await this.#faults.untilHealthy();
      }
    }
    if (this.#endsWithPartialFailure) {
      await this.#faults.lastingPartialFailure();
    }
    this.#load.end();
    if (isSmall) {
      await this.#faults.untilHealthy();
    }
  }
}
