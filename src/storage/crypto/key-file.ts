// Stores a wrapped key twice, because a single damaged key file would make everything that it
// encrypts unreadable.

import { equalBytes } from "../../base/bytes.ts";
import { failureOf } from "../../base/server-error.ts";
import { readWhole, replaceUnsynced } from "../file/atomic-file.ts";
import type { LogDeps } from "../log/log-deps.ts";
import { SealError } from "./sealing.ts";

export const keyName = "key";
const copyName = "key.copy";

/**
 * Reads the key of a directory, and restores whichever of the two files is damaged or missing.
 * Returns null if there is no key. Throws SealError if both files are unreadable: a new key must
 * not overwrite them. Throws DiskError.
 */
export function readKeyFile(deps: LogDeps, directory: string): Uint8Array | null {
  const [path, copyPath] = [`${directory}/${keyName}`, `${directory}/${copyName}`];
  const [primary, copy] = [readWhole(deps, path), readWhole(deps, copyPath)];
  if (primary !== null) {
    if (copy === null || !equalBytes(copy, primary)) {
      writeKeyCopy(deps, directory, primary);
    }
    return primary;
  }
  if (copy !== null) {
    deps.log.warn(`JetStream: ${path} is damaged or missing; it is restored from ${copyName}`);
    writeIfPossible(deps, path, copy);
  } else if (deps.disk.exists(path)) {
    throw new SealError("DAMAGED", `${path} and its copy are damaged`);
  }
  return copy;
}

export function writeKeyCopy(deps: LogDeps, directory: string, key: Uint8Array): void {
  writeIfPossible(deps, `${directory}/${copyName}`, key);
}

/** The other file is intact and the next read tries again, so this needs no sync and may fail. */
function writeIfPossible(deps: LogDeps, path: string, key: Uint8Array): void {
  const failure = failureOf(() => replaceUnsynced(deps, path, key));
  if (failure !== null) {
    deps.log.warn(`JetStream: ${failure.message}`);
  }
}
