// Runs the simulations that draw a whole history from a seed, with one seed after another. It takes
// the options of `bun run test:explore`: bun test/simulation/long.ts --minutes 60 [--only raft]

import { explore } from "../explore/explore.ts";
import type { Kind } from "../explore/kind.ts";
import { testFilesKind } from "../explore/test-files.ts";
import { runSequence } from "./api/simulated-sequences.ts";
import { runCluster } from "./cluster/cluster-run.ts";
import { ClusterWorld } from "./cluster/cluster-world.ts";
import { DrainRun } from "./cluster/drain-run.ts";
import { SuperclusterWorld } from "./cluster/supercluster-world.ts";
import { LeafnodeWorld } from "./leafnodes/leafnode-world.ts";
import { MetaRun } from "./meta/meta-run.ts";
import { MqttRun } from "./mqtt/mqtt-run.ts";
import { RaftRun } from "./raft/raft-run.ts";
import { ReplicatedRun } from "./replication/replicated-run.ts";
import { DeadlineRun } from "./streams/runs/deadline-run.ts";
import { runOf, runWithHistory } from "./streams/runs/stories.ts";
import { VolumeRun } from "./streams/runs/volume-run.ts";
import { TierRun } from "./tier/tier-run.ts";
import { FlowRun } from "./topology/flow-run.ts";
import { TopologyRun } from "./topology/topology-run.ts";

function play(run: { readonly history: readonly string[]; play(): unknown }): Promise<void> {
  return runWithHistory({
    get history(): readonly string[] {
      return run.history;
    },
    run: async () => {
      await run.play();
    },
  });
}

export const simulations: readonly Kind[] = [
  { name: "raft", share: 10, run: (seed) => play(new RaftRun(seed)) },
  { name: "replication", share: 8, run: (seed) => play(new ReplicatedRun(seed)) },
  { name: "meta", share: 3, run: (seed) => play(new MetaRun(seed)) },
  { name: "streams", share: 15, run: (seed) => runWithHistory(runOf(seed)) },
  { name: "cache-loss", share: 1, run: (seed) => runWithHistory(runOf(seed, "cache-loss")) },
  { name: "deadlines", share: 2, run: (seed) => runWithHistory(new DeadlineRun(seed)) },
  { name: "sequences", share: 8, run: runSequence },
  { name: "volumes", share: 3, run: (seed) => runWithHistory(new VolumeRun(seed)) },
  testFilesKind(
    "filled-volumes",
    3,
    ["test/simulation/streams/store/filled-volumes.test.ts"],
    "MIDGE_SEED",
  ),
  { name: "tier", share: 5, run: (seed) => runWithHistory(new TierRun(seed)) },
  { name: "mqtt", share: 5, run: (seed) => play(new MqttRun(seed)) },
  { name: "topology", share: 3, run: (seed) => play(new TopologyRun(seed)) },
  { name: "flow", share: 3, run: (seed) => play(new FlowRun(seed)) },
  { name: "drain", share: 2, run: (seed) => runWithHistory(new DrainRun(seed)) },
  { name: "cluster", share: 1, run: (seed) => runCluster(seed, new ClusterWorld(seed)) },
  { name: "supercluster", share: 1, run: (seed) => runCluster(seed, new SuperclusterWorld(seed)) },
  { name: "leafnodes", share: 1, run: (seed) => runCluster(seed, new LeafnodeWorld(seed)) },
];

if (import.meta.main) {
  await explore(simulations);
}
