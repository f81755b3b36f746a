// Runs one server or a cluster of three on fixed store directories, so that nats-server and Midge
// can take turns on the same configuration.

import { join } from "node:path";
import { freePorts } from "../held-ports.ts";
import { clusterBlock, untilHealthy } from "../server-cluster.ts";
import { ServerProcess } from "../server-process.ts";
import { waitUntil } from "../wait-until.ts";
import { ApiSession, type Json } from "./api-session.ts";

export const users: readonly string[] = ["a", "b"];

export interface Layout {
  readonly servers: 1 | 3;
  readonly cipher?: "chacha" | "aes";
}

export class Deployment implements AsyncDisposable {
  servers: ServerProcess[] = [];
  /** The interval at which the servers are asked whether they are ready. */
  readonly pollMillis: number;
  readonly #root: string;
  readonly #layout: Layout;
  readonly routePorts: readonly number[];

  constructor(root: string, layout: Layout) {
    this.pollMillis = layout.servers === 1 ? 10 : 250;
    this.#root = root;
    this.#layout = layout;
    this.routePorts = freePorts(layout.servers);
  }

  get url(): string {
    return this.servers[0]?.url ?? "";
  }

  storeOf(index: number): string {
    return join(this.#root, `s${index}`);
  }

  configOf(index: number): string {
    const { cipher, servers } = this.#layout;
    const key = cipher === undefined ? "" : `, key: "not a secret", cipher: ${cipher}`;
    return `
      server_name: s${index}
      max_payload: 4MB
      jetstream { store_dir: "${this.storeOf(index)}", max_file: 8GB, max_mem: 1GB${key} }
      accounts {
        A { jetstream: enabled, users: [{ user: a, password: a }] }
        "Bü" { jetstream: enabled, users: [{ user: b, password: b }] }
        SYS {}
      }
      system_account: SYS
      ${servers === 1 ? "" : clusterBlock(this.routePorts[index], this.routePorts)}
    `;
  }

  /** Without a command, it starts the program under test. */
  async startOne(index: number, command?: readonly string[]): Promise<ServerProcess> {
    const options = { config: this.configOf(index), monitoring: true, limitMillis: 60_000 };
    const server = await ServerProcess.start(command ? { ...options, command } : options);
    this.servers[index] = server;
    return server;
  }

  async start(command?: readonly string[]): Promise<void> {
    await Promise.all(this.routePorts.map((_, index) => this.startOne(index, command)));
    await this.healthy();
  }

  healthy(): Promise<void> {
    return untilHealthy(this.servers, 60_000);
  }

  /** Waits until every stream has as many current replicas as its configuration asks for. */
  async replicated(): Promise<void> {
    for (const user of users) {
      await using session = await ApiSession.open(this.url, user);
      const isComplete = ({ config, cluster }: Json): boolean =>
        (cluster?.replicas ?? []).filter(({ current }: Json) => current).length ===
        config.num_replicas - 1;
      const areComplete = async (): Promise<boolean> => {
        const { streams, missing } = await session.require("STREAM.LIST");
        return missing === undefined && streams.every(isComplete);
      };
      await waitUntil("all replicas", areComplete, 90_000, this.pollMillis);
    }
  }

  log(): string {
    return this.servers.map((server) => server.log()).join("");
  }

  async stop(signal: "SIGTERM" | "SIGKILL" = "SIGTERM"): Promise<void> {
    const servers = this.servers.splice(0).filter((server) => server !== undefined);
    for (const server of servers) {
      server.signal(signal);
    }
    await Promise.all(servers.map((server) => server.exited(30_000)));
    await Promise.all(servers.map((server) => server[Symbol.asyncDispose]()));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop("SIGKILL");
  }
}
