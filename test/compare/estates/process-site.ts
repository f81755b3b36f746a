// Runs the servers of a hub or an edge as processes, which keep their ports and stores across
// restarts.

import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { required } from "../../../src/base/assert.ts";
import { freePorts } from "../../support/held-ports.ts";
import type { Listener, Site } from "../../support/procedures/procedure-run.ts";
import type { Address } from "../../support/procedures/session.ts";
import { untilHealthy } from "../../support/server-cluster.ts";
import { ServerProcess } from "../../support/server-process.ts";
import { waitMillis } from "./servers.ts";

export class ProcessSite implements Site, AsyncDisposable {
  /** The program for the next start. */
  command: readonly string[];
  readonly #name: string;
  readonly #directory: string = mkdtempSync(join(tmpdir(), "midge-site-"));
  readonly #stores: string = join(this.#directory, "stores");
  readonly #ports: Readonly<Record<Listener, readonly number[]>>;
  readonly #running: ServerProcess[] = [];
  #earlierLogs = "";

  constructor(name: string, size: number, command: readonly string[]) {
    this.#name = name;
    this.command = command;
    this.#ports = { client: freePorts(size), cluster: freePorts(size), leafnodes: freePorts(size) };
  }

  address(index: number, listener: Listener): Address {
    return { host: "127.0.0.1", port: required(this.#ports[listener][index], "no port") };
  }

  storeDirectory(index: number): string {
    return join(this.#stores, String(index));
  }

  log(): string {
    return this.#earlierLogs + this.#running.map((server) => server.log()).join("");
  }

  async start(configs: readonly string[]): Promise<void> {
    for (const [index, config] of configs.entries()) {
      const server = await ServerProcess.start({
        command: this.command,
        config: `server_name: ${this.#name}${index}\n${config}`,
        port: this.address(index, "client").port,
        monitoring: true,
        limitMillis: waitMillis,
      });
      this.#running.push(server);
    }
    await untilHealthy(this.#running, waitMillis);
  }

  async stop(how: "gracefully" | "kill"): Promise<void> {
    for (const server of this.#running) {
      server.signal(how === "kill" ? "SIGKILL" : "SIGTERM");
    }
    await Promise.all(this.#running.map((server) => server.exited(waitMillis)));
    this.#earlierLogs = this.log();
    await Promise.all(this.#running.splice(0).map((server) => server[Symbol.asyncDispose]()));
  }

  takeImage(): () => void {
    const image = join(this.#directory, "image");
    // The disk reserve is large and contains no data.
    cpSync(this.#stores, image, { recursive: true, filter: (path) => !path.endsWith(".reserve") });
    return () => {
      rmSync(this.#stores, { recursive: true });
      cpSync(image, this.#stores, { recursive: true });
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop("kill");
    rmSync(this.#directory, { recursive: true, force: true });
  }
}
