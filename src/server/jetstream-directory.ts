// Chooses and creates JetStream's store directory, and measures its free space. If another server
// has locked the default directory, this server uses a private one until JetStream stops.

import { DiskError, failureOf, messageOf, ServerError } from "../base/server-error.ts";
import type { Options } from "../config/options/options.ts";
import { natsServerStoreProblem } from "../jetstream/public/engine.ts";
import type { Host } from "../ports/host.ts";
import { Directories } from "../storage/file/directories.ts";
import { SyncGate } from "../storage/file/sync-gate.ts";
import { clusterEnding, ownDirectoryOf, storeDirectoryOf } from "./jetstream-settings.ts";

/**
 * Below this much free space, a failed write means that storage is full for all streams, not just
 * one.
 */
const minFreeBytes = 64 * 1024 * 1024;

/** JetStream cannot start. */
export class JetStreamError extends ServerError {}

export class StoreDirectory {
  readonly #host: Host;
  #path = "";
  /** The parent of a private store directory. */
  #ownDirectory: string | null = null;

  constructor(host: Host) {
    this.#host = host;
  }

  /** "" if JetStream runs in memory. */
  get path(): string {
    return this.#path;
  }

  get parent(): string {
    return this.#path.slice(0, this.#path.lastIndexOf("/"));
  }

  get clusterPath(): string {
    return `${this.#path}${clusterEnding}`;
  }

  get isPrivate(): boolean {
    return this.#ownDirectory !== null;
  }

  /**
   * Returns the configured path, and creates it unless JetStream runs in memory. Throws
   * JetStreamError.
   */
  prepare(options: Options["jetStream"]): string {
    const { disk, log } = this.#host;
    const { path, isTemporary } = storeDirectoryOf(options, this.#host);
    this.#path = options.isInMemory ? "" : path;
    if (options.isInMemory) {
      return path;
    }
    if (isTemporary) {
      log.warn("Temporary storage directory used, data could be lost on system reboot");
    }
    const problem = natsServerStoreProblem(disk, path);
    if (problem !== null) {
      throw new JetStreamError("storage", problem);
    }
    if (!disk.exists(path)) {
      makeDirectory(this.#host, path);
    } else if (!disk.isDirectory(path)) {
      throw new JetStreamError("storage", "storage directory is not a directory");
    }
    return path;
  }

  /**
   * Calls `openAt` with the prepared directory, and again with a private one if another server has
   * locked the default directory.
   */
  open<T>(options: Options["jetStream"], serverId: string, openAt: (path: string) => T): T {
    try {
      return openAt(this.#path);
    } catch (failure) {
      if (!isLocked(failure) || options.storeDir !== null) {
        throw failure;
      }
    }
    const shared = this.#path;
    const own = ownDirectoryOf(shared, serverId);
    this.#ownDirectory = own;
    this.#path = `${own}/jetstream`;
    this.#host.log.warn(
      `${shared} is in use by another server: streams are stored in ${this.#path} until this server stops`,
    );
    return openAt(this.#path);
  }

  removeIfPrivate(): void {
    const { disk, log } = this.#host;
    const directory = this.#ownDirectory;
    this.#ownDirectory = null;
    const failure = directory === null ? null : failureOf(() => disk.removeDirectory(directory));
    if (failure !== null) {
      log.warn(`JetStream: ${failure.message}`);
    }
  }

  /**
   * False means that a write failed because of a quota, or because a volume that contains only some
   * streams is full.
   */
  isFull(): boolean {
    try {
      return this.#host.disk.space(this.#path).free < minFreeBytes;
    } catch {
      return true;
    }
  }
}

/** Creates the directory and syncs its parent: files in it are only durable if its own entry is. */
function makeDirectory({ disk, clock }: Host, path: string): void {
  try {
    new Directories(disk, new SyncGate(clock, 1)).settleNow(path);
  } catch (failure) {
    throw noDirectory(failure);
  }
}

function noDirectory(cause: unknown): JetStreamError {
  return new JetStreamError(
    "storage",
    `could not create storage directory - ${messageOf(cause)}`,
    cause,
  );
}

export function isLocked(cause: unknown): boolean {
  return cause instanceof DiskError && cause.code === "EWOULDBLOCK";
}
