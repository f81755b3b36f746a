// Starts several clusters of Midge or other server processes, joined by gateways. The first cluster
// has no remote gateways configured, and all others are given the address of its first server.

import { ServerProcess } from "./server-process.ts";
import { waitUntil } from "./wait-until.ts";

export interface Region {
  readonly name: string;
  /** The command line of each server in the cluster. */
  readonly commands: readonly (readonly string[])[];
  /** Additional lines for each server's configuration file, and for its `gateway` block. */
  readonly config?: string;
  readonly gateway?: string;
  /**
   * A route for the first server, which otherwise has none. nats-server requires one to run
   * JetStream in a cluster.
   */
  readonly route?: string;
  readonly files?: Readonly<Record<string, string>>;
}

interface GatewaysPage {
  readonly outbound_gateways: Readonly<Record<string, unknown>>;
  readonly inbound_gateways: Readonly<Record<string, readonly unknown[]>>;
}

export async function gatewayPortOf(server: ServerProcess): Promise<number> {
  const form = /Listening for gateways connections on \S*:(\d+)/;
  return await waitUntil(
    "the gateway port",
    () => Number(form.exec(server.log())?.[1] ?? 0) || null,
  );
}

export class Supercluster implements AsyncDisposable {
  readonly regions: ReadonlyMap<string, readonly ServerProcess[]>;

  private constructor(regions: ReadonlyMap<string, readonly ServerProcess[]>) {
    this.regions = regions;
  }

  /**
   * Starts the clusters and waits until the monitoring endpoints show a gateway from each server to
   * every other cluster.
   */
  static async start(regions: readonly Region[]): Promise<Supercluster> {
    const started: Map<string, readonly ServerProcess[]> = new Map();
    for (const region of regions) {
      started.set(region.name, await startMemberCluster(region, started));
    }
    const all = new Supercluster(started);
    await all.connected();
    return all;
  }

  at(region: string, index = 0): ServerProcess {
    const server = this.regions.get(region)?.[index];
    if (server === undefined) {
      throw new Error(`there is no server ${index} in ${region}`);
    }
    return server;
  }

  get servers(): readonly ServerProcess[] {
    return [...this.regions.values()].flat();
  }

  async connected(): Promise<void> {
    for (const [name, servers] of this.regions) {
      const others = [...this.regions.keys()].filter((other) => other !== name).sort();
      for (const server of servers.filter(({ isRunning }) => isRunning)) {
        await waitUntil(
          `gateways of ${name}`,
          async () => {
            const page = (await server.page("/gatewayz")) as unknown as GatewaysPage;
            return Object.keys(page.outbound_gateways).sort().join() === others.join();
          },
          20_000,
        );
      }
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.servers.map((server) => server[Symbol.asyncDispose]()));
  }
}

async function startMemberCluster(
  { name, commands, config = "", gateway = "", route = "", files = {} }: Region,
  others: ReadonlyMap<string, readonly ServerProcess[]>,
): Promise<readonly ServerProcess[]> {
  const servers: ServerProcess[] = [];
  const [known] = others;
  const remote =
    known?.[1][0] === undefined
      ? ""
      : `gateways: [{ name: ${known[0]}, url: "nats://127.0.0.1:${await gatewayPortOf(known[1][0])}" }]`;
  for (const [index, command] of commands.entries()) {
    const first = servers[0] ? `nats://127.0.0.1:${servers[0].clusterPort}` : route;
    const routes = first === "" ? "" : `routes: ["${first}"]`;
    const text = `
      server_name: ${name}${index}
      cluster { name: ${name}, listen: "127.0.0.1:-1", ${routes} }
      gateway { name: ${name}, listen: "127.0.0.1:-1", ${remote}
        ${gateway} }
      ${config}`;
    servers.push(await ServerProcess.start({ command, files, monitoring: true, config: text }));
  }
  return servers;
}
