// Connects this server's streams to the file in which failover keeps their pull requests across a
// restart.

import type { AccountStream } from "../../assets/account-stream.ts";
import type { LocalReplica } from "../../assets/local-replica.ts";
import { passOnSavedPulls, writeSavedPulls } from "../../failover/pulls/saved-pulls.ts";
import { statesOf } from "../../stream/receiver-state.ts";
import { nameOf } from "../../stream/stream-name.ts";
import type { ClusteredEngineDeps } from "../cluster-deps.ts";

/** Takes the requests at once. Call it before the replicas stop leading. */
export function savePulls(
  deps: ClusteredEngineDeps,
  replicas: readonly LocalReplica[],
  unreplicated: readonly AccountStream[],
): Promise<void> {
  return writeSavedPulls(deps, deps.holding.orphanedPulls, {
    replicated: replicas.map(({ local, replicated }) => ({
      ...nameOf(replicated.stream),
      states: local.leaderConsumers?.untakenStates ?? [],
    })),
    unreplicated: unreplicated.flatMap(({ stream, consumerSet }) =>
      stream?.config.storage === "file"
        ? { ...nameOf(stream), states: statesOf([...consumerSet.running.reportables()]) }
        : [],
    ),
  });
}

export function restorePulls(deps: ClusteredEngineDeps): void {
  passOnSavedPulls(deps, deps.holding.orphanedPulls);
}
