// Names the directories in which a server keeps the data of diverged replicas, and lists those that
// this process has filled. The server deletes one only when a user deletes its stream.

import { failureOf } from "../../base/server-error.ts";
import type { ReplicaId } from "../../replication/replica-id.ts";
import { DirectoryRemoval } from "../../storage/file/directory-removal.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";
import { AsideUsage } from "./aside-usage.ts";

/** Further directories appear only in the log. */
const maxListedDirectories = 100;

/** A standalone server that has opened a directory holds a lock on this file. */
const lockName = ".lock";

export interface AsideData {
  /** The stream or the meta state, as log lines name it. */
  readonly subject: string;
  /** The stream's account. */
  readonly account?: string;
  readonly directory: string;
}

export class DivergedData {
  readonly usage: AsideUsage;
  readonly #storage: LogDeps;
  readonly #removal: DirectoryRemoval;
  #listed: readonly AsideData[] = [];

  constructor(storage: LogDeps, clusterDirectory: string) {
    this.#storage = storage;
    this.usage = new AsideUsage(storage, clusterDirectory);
    this.#removal = new DirectoryRemoval(storage.disk, storage.timers);
    failureOf(() => this.#removal.sweep(this.usage.directory));
    this.usage.refresh();
  }

  /** The name includes the time, because one replica can be set aside several times. */
  newDirectory(name: string): string {
    return `${this.usage.directory}/${name}-${Math.floor(this.#storage.clock.wallMillis())}`;
  }

  /** The name includes the Raft group, because the stream may later leave this server. */
  newDirectoryOf(replica: ReplicaId, group: string): string {
    return this.newDirectory(`${replica}-${group}`);
  }

  /**
   * Deletes the diverged replicas of a stream that a user has deleted. The directories of 1.11 name
   * only the replica. Those of unlisted replicas and of name conflicts never match, because they
   * may be the only copy of their messages.
   */
  erase(group: string, replica: ReplicaId | null, onDone: () => void = (): void => {}): void {
    const { directory } = this.usage;
    const { disk } = this.#storage;
    let names: readonly string[] = [];
    failureOf(() => {
      names = disk.exists(directory) ? disk.list(directory) : [];
    });
    const matching = names.filter(
      (name) => name.includes(`-${group}-`) || (replica !== null && name.startsWith(`${replica}-`)),
    );
    let left = matching.length;
    for (const name of matching) {
      this.#remove(name, () => {
        if (--left === 0) {
          onDone();
        }
      });
    }
    if (matching.length === 0) {
      onDone();
    }
  }

  /** An operator may have deleted the stream in order to restore it from this directory. */
  #remove(name: string, onDone: () => void): void {
    const { disk, log } = this.#storage;
    const path = `${this.usage.directory}/${name}`;
    const onEnded = (failure: string | null): void => {
      if (failure === null) {
        log.notice(`JetStream: ${path} was deleted with its stream`);
      } else {
        log.warn(`JetStream: ${path} has data of a deleted stream, and was kept: ${failure}`);
      }
      onDone();
    };
    const lock = `${path}/jetstream/${lockName}`;
    const inUse = failureOf(() => (disk.exists(lock) ? disk.lock(lock)[Symbol.dispose]() : null));
    if (inUse === null) {
      this.#removal.remove(this.usage.directory, name, onEnded);
    } else {
      onEnded(inUse.message);
    }
  }

  report(data: AsideData): void {
    this.#storage.log.error(
      `JetStream ${data.subject}: its diverged data was set aside in ${data.directory}; it is rebuilt from the leader`,
    );
    this.#listed = [...this.#listed, data].slice(0, maxListedDirectories);
  }

  /** Omits the directories that the operator has deleted. */
  list(): readonly AsideData[] {
    this.#listed = this.#listed.filter(({ directory }) => this.#storage.disk.exists(directory));
    return this.#listed;
  }
}
