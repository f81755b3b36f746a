// Names the directories in which a server keeps the data of diverged replicas, and lists those that
// this process has filled. The server never deletes them.

import type { LogDeps } from "../../storage/log/log-deps.ts";
import { AsideUsage } from "./aside-usage.ts";

/** Further directories appear only in the log. */
const maxListedDirectories = 100;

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
  #listed: readonly AsideData[] = [];

  constructor(storage: LogDeps, clusterDirectory: string) {
    this.#storage = storage;
    this.usage = new AsideUsage(storage, clusterDirectory);
    this.usage.refresh();
  }

  /** The name includes the time, because one replica can be set aside several times. */
  newDirectory(name: string): string {
    return `${this.usage.directory}/${name}-${Math.floor(this.#storage.clock.wallMillis())}`;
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
