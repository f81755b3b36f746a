// Keeps pull requests in a file while this server is down, if it stops and no other server has taken them. That happens when the whole
// cluster is restarted, or the stream is unreplicated. Their clients have disconnected by then, so a status would not reach them.

import { ServerError } from "../../../base/server-error.ts";
import { ReplacedFile } from "../../../storage/file/replaced-file.ts";
import type { AccountStream } from "../../assets/account-stream.ts";
import type { LocalReplica } from "../../assets/local-replica.ts";
import {
  decodeSavedStates,
  encodeSavedStates,
} from "../../failover/pulls/copies/receiver-report.ts";
import { maxOrphanMillis } from "../../failover/timing.ts";
import { statesOf } from "../../stream/receiver-state.ts";
import { nameOf } from "../../stream/stream-name.ts";
import type { ClusteredEngineDeps } from "../cluster-deps.ts";

const fileName = "pulls";

type Deps = Pick<ClusteredEngineDeps, "storage" | "directory" | "sealer" | "holding">;

/** Takes the requests at once. Call it before the replicas stop leading. */
export async function savePulls(
  { storage, directory, sealer, holding }: Deps,
  replicas: readonly LocalReplica[],
  unreplicated: readonly AccountStream[],
): Promise<void> {
  const ofReplicas = replicas.map(({ local, replicated: { stream } }) => ({
    ...nameOf(stream),
    states: local.leaderConsumers?.untakenStates.filter(({ kind }) => kind === "pull") ?? [],
  }));
  const { orphanedPulls } = holding;
  const ofUnreplicated = unreplicated.flatMap(({ stream, consumerSet }) => {
    if (stream?.config.storage !== "file") {
      return [];
    }
    const states = statesOf([...consumerSet.reportables()]).filter(
      (state) => state.kind === "pull" && orphanedPulls.isAway(stream.account, state.reply),
    );
    return { ...nameOf(stream), states };
  });
  const streams = [...orphanedPulls.all, ...ofReplicas, ...ofUnreplicated].filter(
    ({ states }) => states.length > 0,
  );
  if (streams.length === 0) {
    return;
  }
  const bytes = encodeSavedStates(streams, storage.clock);
  const file = new ReplacedFile(storage, directory, fileName, () => bytes, sealer);
  const failure = await new Promise<string | null>((resolve) => file.replace(resolve));
  if (failure !== null) {
    storage.log.warn(`JetStream could not save the waiting pull requests: ${failure}`);
  }
}

/** Sends the saved requests to the next leaders of their streams. */
export function restorePulls({ storage, directory, sealer, holding }: Deps): void {
  try {
    const bytes = new ReplacedFile(
      storage,
      directory,
      fileName,
      () => new Uint8Array(0),
      sealer,
    ).read();
    if (bytes === null) {
      return;
    }
    storage.disk.remove(`${directory}/${fileName}`);
    for (const { states, ...stream } of decodeSavedStates(bytes, storage.clock, maxOrphanMillis)) {
      holding.orphanedPulls.passOn(
        stream,
        states.filter((state) => state.kind === "pull"),
      );
    }
  } catch (error) {
    if (!(error instanceof ServerError)) {
      throw error;
    }
    storage.log.warn(`JetStream could not restore the waiting pull requests: ${error.message}`);
  }
}
