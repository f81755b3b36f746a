// Runs two servers that share the JetStream of a cluster: one across a gateway, and one as a leaf
// node. They keep their ports and stores, so each can be restarted with another executable.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePorts } from "../support/held-ports.ts";
import { untilHealthy } from "../support/server-cluster.ts";
import { ServerProcess } from "../support/server-process.ts";

const limitMillis = 60_000;
const systemAccount =
  "system_account: SYS, accounts { SYS { users: [{ user: sys, password: sys }] } }";

export class RemoteServers implements AsyncDisposable {
  readonly names: readonly string[] = ["far", "leaf"];
  /** For clients, in the order of `names`. */
  readonly ports: readonly number[] = freePorts(2);
  /** Those of the cluster's three servers, and then that of the far server. */
  readonly #gatewayPorts: readonly number[] = freePorts(4);
  readonly #leafPorts: readonly number[] = freePorts(3);
  readonly #directory: string = mkdtempSync(join(tmpdir(), "midge-test-"));
  readonly #servers: ServerProcess[] = [];

  /** The lines that a server of the cluster needs in its configuration. */
  hubConfig(at: number): string {
    const leafnodes = `leafnodes { listen: "127.0.0.1:${this.#leafPorts[at]}" }`;
    return [systemAccount, this.#gatewayBlock("c", at), leafnodes].join("\n");
  }

  /** Stops the server first if it is running. */
  async start(at: number, command: readonly string[]): Promise<void> {
    await this.#servers[at]?.[Symbol.asyncDispose]();
    const name = this.names[at] ?? "";
    const hint = name === "leaf" ? "extension_hint: will_extend" : "";
    const config = `server_name: ${name}
      jetstream { store_dir: ${JSON.stringify(join(this.#directory, name))}, ${hint} }
      ${systemAccount}
      ${name === "far" ? this.#farConfig : this.#leafConfig}`;
    const port = this.ports[at] ?? 0;
    const options = { command, config, port, limitMillis, monitoring: true };
    this.#servers[at] = await ServerProcess.start(options);
  }

  untilHealthy(): Promise<void> {
    return untilHealthy(this.#servers, limitMillis);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const server of this.#servers) {
      server.signal("SIGKILL");
      await server[Symbol.asyncDispose]();
    }
    rmSync(this.#directory, { recursive: true, force: true });
  }

  get #farConfig(): string {
    return `cluster { name: far, listen: "127.0.0.1:-1" }\n${this.#gatewayBlock("far", 3)}`;
  }

  get #leafConfig(): string {
    return `leafnodes { remotes: [
      { urls: ${urlsOf(this.#leafPorts)} }
      { urls: ${urlsOf(this.#leafPorts, "sys:sys@")}, account: "SYS" }
    ] }`;
  }

  #gatewayBlock(name: string, at: number): string {
    const ports = this.#gatewayPorts;
    return `gateway { name: ${name}, listen: "127.0.0.1:${ports[at]}", gateways: [
      { name: c, urls: ${urlsOf(ports.slice(0, 3))} }
      { name: far, urls: ${urlsOf(ports.slice(3))} }
    ] }`;
  }
}

function urlsOf(ports: readonly number[], login = ""): string {
  return JSON.stringify(ports.map((port) => `nats://${login}127.0.0.1:${port}`));
}
