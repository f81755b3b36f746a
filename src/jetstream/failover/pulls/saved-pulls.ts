// Keeps pull requests in a file while this server is down, if it stops and no other server has
// taken them. That happens when the whole cluster is restarted, or the stream is unreplicated.
// Their clients have disconnected by then, so a status would not reach them.

import { ServerError } from "../../../base/server-error.ts";
import { ReplacedFile } from "../../../storage/file/replaced-file.ts";
import type { OpenPull, ReceiverState, StreamStates } from "../../stream/receiver-state.ts";
import { maxOrphanMillis } from "../timing.ts";
import { decodeSavedStates, encodeSavedStates } from "./copies/receiver-report.ts";
import type { OrphanedPulls } from "./orphaned-pulls.ts";
import type { PullFileDeps } from "./pull-file-deps.ts";

const fileName = "pulls";

/** The receiver state of a stopping server's streams. */
export interface StoppingStreams {
  /** Only the state that no other replica is known to continue. */
  readonly replicated: readonly StreamStates[];
  /** Only the streams that outlast a restart. */
  readonly unreplicated: readonly StreamStates[];
}

export async function writeSavedPulls(
  { storage, directory, sealer }: PullFileDeps,
  orphans: Pick<OrphanedPulls, "all" | "isAway">,
  { replicated, unreplicated }: StoppingStreams,
): Promise<void> {
  const ofReplicated = replicated.map((stream) => ({ ...stream, states: pullsOf(stream.states) }));
  // The clients that are still connected to an unreplicated stream get a status instead.
  const ofUnreplicated = unreplicated.map((stream) => ({
    ...stream,
    states: pullsOf(stream.states).filter(({ reply }) => orphans.isAway(stream.account, reply)),
  }));
  const streams = [...orphans.all, ...ofReplicated, ...ofUnreplicated].filter(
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

/** Removes the file, and sends its requests to the next leaders of their streams. */
export function passOnSavedPulls(
  { storage, directory, sealer }: PullFileDeps,
  orphans: Pick<OrphanedPulls, "passOn">,
): void {
  try {
    const file = new ReplacedFile(storage, directory, fileName, () => new Uint8Array(0), sealer);
    const bytes = file.read();
    if (bytes === null) {
      return;
    }
    storage.disk.remove(`${directory}/${fileName}`);
    for (const { states, ...stream } of decodeSavedStates(bytes, storage.clock, maxOrphanMillis)) {
      orphans.passOn(stream, pullsOf(states));
    }
  } catch (error) {
    if (!(error instanceof ServerError)) {
      throw error;
    }
    storage.log.warn(`JetStream could not restore the waiting pull requests: ${error.message}`);
  }
}

function pullsOf(states: readonly ReceiverState[]): readonly OpenPull[] {
  return states.filter((state) => state.kind === "pull");
}
