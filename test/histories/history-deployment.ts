// Runs the servers of a history, whose names, encryption and system account change between
// restarts.

import { ApiSession } from "../support/nats-stores/api-session.ts";
import { Deployment } from "../support/nats-stores/deployment.ts";
import { clusterBlock } from "../support/server-cluster.ts";

export interface Settings {
  /** The server names, in the order of their store directories. */
  readonly names: readonly string[];
  readonly systemAccount: "$SYS" | "SYS" | "OPS";
  readonly cipher?: "chacha" | "aes";
  readonly key?: string;
  readonly previousKey?: string;
}

export class HistoryDeployment extends Deployment {
  settings: Settings;

  constructor(root: string, settings: Settings) {
    super(root, { servers: settings.names.length === 1 ? 1 : 3 });
    this.settings = settings;
  }

  /**
   * User a has the streams of the history, user b the restored backups, and user s the system
   * account.
   */
  session(user: "a" | "b" | "s", server = 0): Promise<ApiSession> {
    return ApiSession.open(this.servers[server]?.url ?? "", user);
  }

  /**
   * Does not wait until the servers are healthy. A failure is thrown only after every start has
   * ended, so that all can be stopped.
   */
  async launch(command?: readonly string[]): Promise<void> {
    const starts = this.routePorts.map((_, index) => this.startOne(index, command));
    await Promise.allSettled(starts);
    await Promise.all(starts);
  }

  override configOf(index: number): string {
    const { names, systemAccount, cipher, key, previousKey } = this.settings;
    const cluster = clusterBlock(
      this.routePorts[index],
      this.routePorts,
      "authorization { timeout: 30 }",
    );
    const system = `${systemAccount} { users: [{ user: s, password: s }] }`;
    return `
      server_name: ${names[index]}
      jetstream {
        store_dir: "${this.storeOf(index)}", max_file: 8GB, max_mem: 1GB
        ${key === undefined ? "" : `key: "${key}", cipher: ${cipher}`}
        ${previousKey === undefined ? "" : `prev_key: "${previousKey}"`}
      }
      authorization { timeout: 30 }
      accounts {
        A { jetstream: enabled, users: [{ user: a, password: a }] }
        B { jetstream: enabled, users: [{ user: b, password: b }] }
        ${systemAccount === "$SYS" ? "" : system}
      }
      ${systemAccount === "$SYS" ? "" : `system_account: ${systemAccount}`}
      ${names.length === 1 ? "" : cluster}
    `;
  }
}
