// Reads which meta group this server belongs to. The journal is a second source, used when the bootstrap file (`founding`) is
// damaged or missing.

import type { Replicator } from "../../replication/replicator.ts";
import type { ReplacedFile } from "../../storage/file/replaced-file.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";
import { notBootstrapped, type SavedBootstrap } from "./bootstrap.ts";
import { readSavedBootstrap } from "./meta-message.ts";

/** The prefix of meta group names. No other group has it. */
export const groupMark = "M-";
export const fileName = "founding";

export function isMetaGroup(name: string): boolean {
  return name.startsWith(groupMark);
}

export interface BootstrapFile {
  readonly storage: LogDeps;
  readonly directory: string;
  readonly replicator: Replicator;
}

/** Throws DiskError. */
export function savedBootstrap(
  { storage, directory, replicator }: BootstrapFile,
  file: ReplacedFile,
): SavedBootstrap {
  const path = `${directory}/${fileName}`;
  const groups = replicator.names.filter(isMetaGroup);
  const read = readSavedBootstrap(file.read() ?? new Uint8Array(0));
  if (read !== null) {
    // A server that lost its replica of the meta group looks for a group as a new server does.
    const isLost = read.saved.group !== "" && groups.length === 0;
    return read.owner === replicator.peer && !isLost ? read.saved : notBootstrapped;
  }
  if (storage.disk.exists(path)) {
    storage.log.warn(
      `JetStream cluster: ${path} is damaged; it is restored from the journal and from the other servers`,
    );
  }
  // A group with entries has had a leader, so its bootstrap is complete.
  const group = groups.find(
    (name) => replicator.snapshotIndex(name) > 0 || replicator.entriesOf(name).length > 0,
  );
  return { ...notBootstrapped, group: group ?? "" };
}
