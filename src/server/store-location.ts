// Decides where a server's JetStream store is, with or without `store_dir`. It only looks at the
// disk, so that a check of the configuration creates nothing.

import { failureOf } from "../base/server-error.ts";
import { isStrayName } from "../base/stray-names.ts";
import { trimEnd } from "../base/trim.ts";
import type { Options } from "../config/options/options.ts";
import type { Disk } from "../ports/disk.ts";
import type { Host } from "../ports/host.ts";

/**
 * The directory within `store_dir` into which a nats-server store is imported. It has the layout of
 * a `store_dir` itself.
 */
export const importedName = "midge-data";
/** The values of TMPDIR that Linux, macOS and Windows have without the user's choice. */
const systemTemporary = /^\/tmp$|^(?:\/private)?\/var\/folders\/|\/AppData\/Local\/Temp$/;
/** The files that a store has even without streams. Any other file may hold data. */
const housekeepingFile = /^\.(?:lock|clean|reserve|scrub|\d+\.spare)$/;

export interface Store {
  /** The absolute `store_dir`, or the directory that takes its place. */
  readonly parent: string;
  readonly path: string;
}

export interface StoreLocation extends Store {
  /** Whether this is the default in the temporary directory, which the system may clear. */
  readonly isTemporary: boolean;
  /**
   * The `store_dir` that this server uses if another one has the default store, and afterwards as
   * long as it has data there. Null if `store_dir` is set, or if the server takes any free port.
   */
  readonly ofAddress: string | null;
}

export function storeIn(disk: Disk, storeDir: string): Store {
  const parent = trimEnd(disk.absolute(storeDir), "/");
  const imported = `${parent}/${importedName}/jetstream`;
  return { parent, path: disk.exists(imported) ? imported : `${parent}/jetstream` };
}

export function isImported({ parent, path }: Store): boolean {
  return path.startsWith(`${parent}/${importedName}/`);
}

/**
 * Whether a `store_dir` may contain streams, cluster state or pending deletions. An unknown or
 * unreadable entry counts as data. The list of deletions stays when it is empty, so the caller says
 * if it knows that they are complete.
 */
export function mayHaveData(disk: Disk, storeDir: string, areDeletionsComplete = false): boolean {
  const hasOnly = (
    path: string,
    isUnusedDirectory: (name: string, path: string) => boolean,
  ): boolean =>
    disk.list(path).every((name) => {
      const entry = `${path}/${name}`;
      return disk.isDirectory(entry) ? isUnusedDirectory(name, entry) : isUnusedFile(name);
    });
  const isUnusedFile = (name: string): boolean =>
    housekeepingFile.test(name) ||
    isStrayName(name) ||
    (areDeletionsComplete && name === ".deletions");
  const isUnusedAccount = (_: string, account: string): boolean =>
    hasOnly(account, (name, streams) => name === "streams" && hasOnly(streams, isDeleted));
  let isUnused = !disk.exists(storeDir);
  failureOf(() => {
    isUnused ||= hasOnly(
      storeDir,
      (name, path) => name === "jetstream" && hasOnly(path, isUnusedAccount),
    );
  });
  return !isUnused;
}

function isDeleted(streamDirectory: string): boolean {
  return streamDirectory.startsWith(".gone-");
}

export function storeLocationOf({ jetStream, client }: Options, host: Host): StoreLocation {
  const { disk, process } = host;
  if (jetStream.storeDir !== null) {
    return { ...storeIn(disk, jetStream.storeDir), isTemporary: false, ofAddress: null };
  }
  const temporary = trimEnd(process.environment("TMPDIR") || "/tmp", "/");
  const durable = systemTemporary.test(temporary) ? durableDefault(host, temporary) : null;
  const shared = storeIn(disk, durable ?? `${temporary}/nats`);
  const name = `server-${client.host.replace(/[^\w.-]/g, "_")}-${client.port}`;
  const ofAddress = client.port === 0 ? null : `${shared.parent}/${name}`;
  const store =
    ofAddress !== null && mayHaveData(disk, ofAddress) ? storeIn(disk, ofAddress) : shared;
  return { ...store, isTemporary: durable === null, ofAddress };
}

/**
 * Returns the state directory, or null if the store stays in the temporary directory. That may
 * have the user's data, or be the only volume of a container.
 */
function durableDefault({ disk, process, stateDirectory }: Host, temporary: string): string | null {
  const state = stateDirectory?.() ?? null;
  if (state === null) {
    return null;
  }
  const hasStore = (parent: string): boolean => disk.exists(storeIn(disk, parent).path);
  const former = `${temporary}/nats`;
  const stays =
    hasStore(former) ||
    (disk.isDirectory(former) && disk.volumeOf(former) !== disk.volumeOf(temporary)) ||
    Boolean(process.environment("KUBERNETES_SERVICE_HOST"));
  return hasStore(state.path) || (state.isWritable && !stays) ? state.path : null;
}
