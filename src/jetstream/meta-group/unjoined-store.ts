// Discards the peer ID of a store that has never been in a cluster with another server. Machines
// that were created from one image of such a store then start with IDs of their own. Its streams
// stay, and join the cluster as those of a standalone server do.

import { recoverJournal } from "../../replication/journal/journal-recovery.ts";
import { watermarkPath } from "../../replication/journal/watermark.ts";
import { dataEntriesOf } from "../../replication/recovered-log.ts";
import { ReplacedFile } from "../../storage/file/replaced-file.ts";
import { notBootstrapped } from "./bootstrap.ts";
import { bootstrapFileName } from "./meta-group.ts";
import type { MetaGroupDeps } from "./meta-group-deps.ts";
import { readSavedBootstrap } from "./meta-message.ts";
import { MetaReplica, metaHistory } from "./meta-replica.ts";
import type { MetaState } from "./meta-state.ts";

export interface UnjoinedStoreDeps extends Pick<MetaGroupDeps, "storage" | "directory" | "sealer"> {
  readonly serverName: string;
  readonly serverId: string;
}

const ignore = (): void => undefined;
const noListener = {
  changed: ignore,
  leads: ignore,
  halted: ignore,
  settled: ignore,
  dismissed: ignore,
};

/**
 * Call before the journal is opened, and before any link has advertised the ID. Throws ServerError.
 */
export function discardUnjoinedIdentity(deps: UnjoinedStoreDeps): void {
  const { directory } = deps;
  const { disk, log } = deps.storage;
  const journal = `${directory}/journal`;
  const discarded = `${journal}.discarded`;
  if (disk.exists(journal) && isUnjoined(deps, journal)) {
    log.notice(
      "JetStream cluster: this store has never joined other servers, so it gets a new peer ID; its streams are kept",
    );
    // A journal is valid without its watermark, so the rename is the one step that changes the
    // identity.
    if (disk.exists(watermarkPath(journal))) {
      disk.remove(watermarkPath(journal));
      disk.syncDirectoryNow(directory);
    }
    disk.rename(journal, discarded);
    disk.syncDirectoryNow(directory);
  }
  if (disk.exists(discarded)) {
    if (!disk.exists(journal)) {
      disk.removeDirectory(`${directory}/meta`);
    }
    disk.removeDirectory(discarded);
    disk.syncDirectoryNow(directory);
  }
}

/**
 * The small files are checked first, so that a member of a cluster does not read a large journal
 * twice.
 */
function isUnjoined(deps: UnjoinedStoreDeps, journal: string): boolean {
  const { storage, directory, sealer } = deps;
  const file = new ReplacedFile(
    storage,
    `${directory}/meta`,
    bootstrapFileName,
    () => new Uint8Array(0),
  );
  const saved = storage.disk.exists(`${directory}/meta`)
    ? readSavedBootstrap(file.read() ?? new Uint8Array(0))?.saved
    : notBootstrapped;
  if (saved === notBootstrapped) {
    const { groups, hasLost } = recoverJournal(storage, journal, sealer);
    return groups.size === 0 && !hasLost;
  }
  if (saved?.begun?.peers.length !== 1) {
    return false;
  }
  const { id } = saved.begun;
  const snapshot = new MetaReplica(storage, `${directory}/meta/${id}`, noListener, sealer);
  if (snapshot.state.knowsOthers) {
    return false;
  }
  const { groups, hasLost } = recoverJournal(storage, journal, sealer);
  const log = groups.get(id)?.restore()?.log;
  if (
    log === undefined ||
    groups.size > 1 ||
    hasLost ||
    log.damaged > 0 ||
    snapshot.index < log.snapshotPoint.index
  ) {
    return false;
  }
  const { voters, learners, leaving } = log.members;
  const entries = dataEntriesOf(log).filter(({ index }) => index > snapshot.index);
  const { state } = metaHistory(snapshot.state, entries);
  return voters.length + learners.length + leaving.length === 1 && isDispensable(state, deps);
}

/**
 * Whether a meta group of one may be given up. The server that created it keeps it while it has
 * streams, so that it need not wait for its routes.
 */
function isDispensable(state: MetaState, { serverName, serverId }: UnjoinedStoreDeps): boolean {
  const streams = [...state.streams.values()];
  // Only the meta state records memory streams and unfinished deletions.
  if (
    state.knowsOthers ||
    state.erasing.size > 0 ||
    streams.some(({ stream }) => stream.isInMemory)
  ) {
    return false;
  }
  const isRenamed =
    serverName !== serverId && [...state.servers.values()].some(({ name }) => name !== serverName);
  return streams.length === 0 || isRenamed;
}
