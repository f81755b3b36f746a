// Runs a JetStream cluster of real servers on loopback, for tests and benchmarks. The servers keep
// their ports and stores, so each can be stopped and started again, also with another executable. A
// cluster of one is a standalone server.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { required } from "../../src/base/assert.ts";
import { freePorts } from "./held-ports.ts";
import { ServerProcess, serverCommand } from "./server-process.ts";
import { waitUntil } from "./wait-until.ts";

export interface ClusterOptions {
  /** The default is the program under test. */
  readonly command?: readonly string[];
  /** The default is `serverNames`. */
  readonly names?: readonly string[];
  /** Returns further lines for a server's configuration file. */
  readonly config?: (at: number) => string;
  /** Further settings for each server's `jetstream` block. */
  readonly jetstream?: string;
  /** The timeout for a server to start, to become healthy and to exit. */
  readonly limitMillis?: number;
}

export const serverNames: readonly string[] = ["n0", "n1", "n2"];
const pollMillis = 100;

/** Returns the `cluster` block of a server with routes to these ports. */
export function clusterBlock(
  port: number | undefined,
  routes: readonly number[],
  more = "",
): string {
  const urls = routes.map((route) => `"nats://127.0.0.1:${route}"`);
  return `cluster { name: c, listen: "127.0.0.1:${required(port, "no route port")}", routes: [${urls}]\n${more} }`;
}

export async function untilHealthy(
  servers: readonly ServerProcess[],
  limitMillis: number,
): Promise<void> {
  for (const server of servers) {
    const isHealthy = async (): Promise<boolean> =>
      (await server.page("/healthz"))["status"] === "ok";
    await waitUntil("a healthy server", isHealthy, limitMillis, pollMillis).catch(
      (cause: unknown) => {
        throw new Error(`a server did not become healthy: ${server.log()}`, { cause });
      },
    );
  }
}

export class ServerCluster implements AsyncDisposable {
  /** Contains each server's store, under the server's name. */
  readonly directory: string = mkdtempSync(join(tmpdir(), "midge-cluster-"));
  /** The latest process of each server, which may have exited. */
  readonly servers: ServerProcess[] = [];
  readonly ports: readonly number[];
  readonly routePorts: readonly number[];
  readonly #options: Required<ClusterOptions>;
  #proxyPorts: readonly number[] | null = null;

  constructor(options: ClusterOptions = {}) {
    this.#options = {
      command: serverCommand(),
      names: serverNames,
      config: () => "",
      limitMillis: 60_000,
      jetstream: "",
      ...options,
    };
    this.ports = freePorts(this.#options.names.length);
    this.routePorts = freePorts(this.ports.length);
  }

  get urls(): string[] {
    return this.ports.map((port) => `127.0.0.1:${port}`);
  }

  get pids(): readonly number[] {
    return this.servers.map(({ pid }) => pid);
  }

  /**
   * Makes servers that start later reach each other only through these proxies, one for each of the
   * `routePorts`.
   */
  routeThrough(proxies: readonly { readonly port: number }[]): void {
    this.#proxyPorts = proxies.map(({ port }) => port);
  }

  /** Starts a server unless it is running. It may not be healthy yet. */
  async start(
    at: number,
    command: readonly string[] = this.#options.command,
  ): Promise<ServerProcess> {
    const earlier = this.servers[at];
    if (earlier?.isRunning === true) {
      return earlier;
    }
    await earlier?.[Symbol.asyncDispose]();
    const { limitMillis } = this.#options;
    const port = required(this.ports[at], "no such server");
    const server = await ServerProcess.start({
      command,
      port,
      limitMillis,
      monitoring: true,
      config: this.#configOf(at),
    });
    this.servers[at] = server;
    return server;
  }

  /** A failure is thrown only after every start has ended, so that disposal stops all servers. */
  async startAll(command?: readonly string[]): Promise<void> {
    const starts = this.ports.map((_, at) => this.start(at, command));
    await Promise.allSettled(starts);
    await Promise.all(starts);
  }

  untilHealthy(): Promise<void> {
    return untilHealthy(this.servers, this.#options.limitMillis);
  }

  async stop(at: number, signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    const server = this.servers[at];
    server?.signal(signal);
    await server?.exited(this.#options.limitMillis);
    await server?.[Symbol.asyncDispose]();
  }

  async stopAll(signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    await Promise.all(this.ports.map((_, at) => this.stop(at, signal)));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stopAll("SIGKILL");
    rmSync(this.directory, { recursive: true, force: true });
  }

  #configOf(at: number): string {
    const { names, config, jetstream } = this.#options;
    const proxies = this.#proxyPorts;
    const routes = proxies?.filter((_, other) => other !== at) ?? this.routePorts;
    const advertise = proxies === null ? "" : `advertise: "127.0.0.1:${proxies[at]}"`;
    return `
      server_name: ${names[at]}
      jetstream { store_dir: ${JSON.stringify(`${this.directory}/${names[at]}`)}${jetstream && `, ${jetstream}`} }
      ${names.length > 1 ? clusterBlock(this.routePorts[at], routes, advertise) : ""}
      ${config(at)}`;
  }
}
