// Recognises a store directory written by nats-server. Both servers use
// `<store_dir>/jetstream/<account>/streams/<stream>`, but their file formats differ, so Midge
// imports such a directory and never writes to it.

import { failureOf } from "../../../base/server-error.ts";
import type { Disk } from "../../../ports/disk.ts";

type ReadOnlyDisk = Pick<Disk, "list">;

/** The directories of an account in which nats-server keeps streams and Raft groups. */
const assetParents: readonly string[] = ["streams", "_js_"];
/** Only nats-server creates these inside the directory of a stream or Raft group. */
const signatureFileNames: readonly string[] = ["meta.inf", "meta.sum", "msgs", "obs"];

export function isNatsServerStore(disk: ReadOnlyDisk, directory: string): boolean {
  return findSignatureFile(disk, directory) !== null;
}

/**
 * Explains why the `jetstream` directory cannot be used, or returns null if nats-server has no data
 * in it. Writes nothing.
 */
export function natsServerStoreProblem(disk: ReadOnlyDisk, directory: string): string | null {
  // A store_dir that already ends in "jetstream" would put our store inside that of nats-server.
  const parent = parentOf(directory);
  for (const candidate of parent.endsWith("/jetstream") ? [directory, parent] : [directory]) {
    const found = findSignatureFile(disk, candidate);
    if (found !== null) {
      return (
        `"${candidate}" contains a nats-server store (found "${found}"). Nothing in it was changed. ` +
        `To import it, start the server with JetStream enabled and the store_dir "${parentOf(candidate)}"; ` +
        "to inspect it, use the command import --check"
      );
    }
  }
  return null;
}

function parentOf(path: string): string {
  return path.slice(0, Math.max(path.lastIndexOf("/"), 0));
}

function findSignatureFile(disk: ReadOnlyDisk, directory: string): string | null {
  const parents = pathsIn(disk, directory).flatMap((account) =>
    assetParents.map((name) => `${account}/${name}`),
  );
  for (const asset of parents.flatMap((parent) => pathsIn(disk, parent))) {
    const found = pathsIn(disk, asset, signatureFileNames)[0];
    if (found !== undefined) {
      return found;
    }
  }
  return null;
}

/**
 * Returns nothing for a path that is missing, unreadable or not a directory: opening the store
 * reports those.
 */
function pathsIn(disk: ReadOnlyDisk, directory: string, only?: readonly string[]): string[] {
  let names: readonly string[] = [];
  failureOf(() => {
    names = disk.list(directory);
  });
  return (only?.filter((name) => names.includes(name)) ?? names).map(
    (name) => `${directory}/${name}`,
  );
}
