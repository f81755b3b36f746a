// Starts a cluster of Midge or other servers as child processes. Each is configured with a route to
// the first server only.

import { ServerProcess, type StartOptions, serverCommand } from "./server-process.ts";
import { waitUntil } from "./wait-until.ts";

export interface Member {
  /** The server's command line. The default is Midge. */
  readonly command?: readonly string[];
  /** Additional lines for the configuration file, and for its `cluster` block. */
  readonly config?: string;
  readonly cluster?: string;
  /** Files to create next to the configuration file, by name. */
  readonly files?: Readonly<Record<string, string>>;
}

export class ServerMesh implements AsyncDisposable {
  readonly servers: readonly ServerProcess[];

  private constructor(servers: readonly ServerProcess[]) {
    this.servers = servers;
  }

  /** Starts the servers and waits until their monitoring endpoints show that they are connected. */
  static async start(members: readonly Member[]): Promise<ServerMesh> {
    const servers: ServerProcess[] = [];
    for (const [index, member] of members.entries()) {
      servers.push(await ServerProcess.start(optionsOf(member, index, servers[0])));
    }
    const mesh = new ServerMesh(servers);
    await mesh.connected();
    return mesh;
  }

  at(index: number): ServerProcess {
    const server = this.servers[index];
    if (server === undefined) {
      throw new Error(`there is no server ${index}`);
    }
    return server;
  }

  async connected(others: number = this.servers.length - 1): Promise<void> {
    for (const server of this.servers.filter(({ isRunning }) => isRunning)) {
      await seesOthers(server, others);
    }
  }

  /** Waits until all other servers have received this server's interest in the subject. */
  async hear(index: number, subject: string): Promise<void> {
    const { port } = this.at(index);
    for (const server of this.servers.filter((other) => other.port !== port && other.isRunning)) {
      await waitUntil(`interest in ${subject}`, async () => {
        const { routes } = (await server.page("/routez?subs=1")) as unknown as RoutesPage;
        return routes.some(
          (route) => route.remote_name === `s${index}` && isListed(route, subject),
        );
      });
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.servers.map((server) => server[Symbol.asyncDispose]()));
  }
}

interface RoutesPage {
  readonly routes: readonly RouteShown[];
}

interface RouteShown {
  readonly remote_name: string;
  readonly subscriptions_list?: readonly string[];
}

function isListed({ subscriptions_list: list = [] }: RouteShown, subject: string): boolean {
  return list.includes(subject);
}

export async function seesOthers(server: ServerProcess, others: number): Promise<void> {
  await waitUntil(`${others} others at port ${server.port}`, async () => {
    const { remotes } = await server.page("/varz");
    return remotes === others;
  });
}

function optionsOf(
  { command = serverCommand(), config = "", cluster = "", files = {} }: Member,
  index: number,
  first: ServerProcess | undefined,
): StartOptions {
  const routes = first === undefined ? "" : `routes: ["nats://127.0.0.1:${first.clusterPort}"]`;
  const block = `cluster { name: mesh, listen: "127.0.0.1:-1", ${routes}\n${cluster}\n}`;
  return {
    command,
    files,
    monitoring: true,
    config: `server_name: s${index}\n${block}\n${config}`,
  };
}
