// Starts one side of a migration as real processes, and runs the `migrate` command between two of
// them.

import { headers } from "@nats-io/transport-node";
import { BunHost } from "../../../src/host/bun-host.ts";
import { freePorts } from "../held-ports.ts";
import { ApiSession } from "../nats-stores/api-session.ts";
import { type CommandOptions, commandResult } from "../run-command.ts";
import { clusterBlock } from "../server-cluster.ts";
import { ServerProcess, serverCommand } from "../server-process.ts";
import { waitUntil } from "../wait-until.ts";

const host: BunHost = new BunHost("midge");

export interface Deployment extends AsyncDisposable {
  /** With the user and password. */
  readonly url: string;
  readonly session: ApiSession;
  readonly servers: readonly ServerProcess[];
}

export async function startDeployment(
  size: number,
  command: readonly string[] = serverCommand(),
  limits = "enabled",
  serverLimits = "",
): Promise<Deployment> {
  await using resources = new AsyncDisposableStack();
  const ports = freePorts(size);
  const servers: ServerProcess[] = [];
  for (const [at, port] of ports.entries()) {
    const config = `
      server_name: n${at}
      jetstream { store_dir: "store"\n${serverLimits} }
      accounts { A { jetstream: ${limits}, users: [{ user: a, password: a }] } }
      ${size > 1 ? clusterBlock(port, ports) : ""}`;
    const server = resources.use(await ServerProcess.start({ config, command }));
    resources.defer(async () => {
      server.signal("SIGKILL");
      await server.exited();
    });
    servers.push(server);
  }
  const address = `127.0.0.1:${servers[0]?.port}`;
  const session = resources.use(await ApiSession.open(address, "a"));
  const ready = JSON.stringify({ name: "READY", num_replicas: size, max_bytes: 1000 });
  const create = (): Promise<boolean> =>
    session.connection.request("$JS.API.STREAM.CREATE.READY", ready).then(
      (reply) => !reply.string().includes('"error"'),
      () => false,
    );
  await waitUntil("all servers", create, 40_000, 100);
  await session.require("STREAM.DELETE.READY");
  const kept = resources.move();
  return {
    url: `nats://a:a@${address}`,
    session,
    servers,
    [Symbol.asyncDispose]: () => kept.disposeAsync(),
  };
}

/** `words` are the action and further flags. Returns the output, ending with the exit code. */
export async function migrate(
  from: Deployment,
  to: Deployment,
  words: string,
  options: CommandOptions = {},
): Promise<string> {
  const { text, code } = await commandResult(
    host,
    ["migrate", ...words.split(" "), "--from", from.url, "--to", to.url],
    options,
  );
  return `${text}exit ${code}`;
}

export async function requireMigrate(
  from: Deployment,
  to: Deployment,
  words: string,
): Promise<string> {
  const output = await migrate(from, to, words);
  if (!output.endsWith("exit 0")) {
    throw new Error(`migrate ${words}:\n${output}`);
  }
  return output;
}

/** Whether a stream responds on the subject. The message is never stored. */
export function isOpen({ session }: Deployment, subject: string): Promise<boolean> {
  const block = headers();
  block.set("Nats-Expected-Stream", "none");
  return session.connection.request(subject, "", { headers: block, timeout: 5000 }).then(
    () => true,
    () => false,
  );
}

export async function publishMany(
  { session }: Deployment,
  count: number,
  subjectOf: (at: number) => string,
): Promise<void> {
  for (let at = 1; at <= count; at++) {
    const body = String(at).padEnd(128, ".");
    if (at % 2000 === 0 || at === count) {
      await session.publish(subjectOf(at), body);
    } else {
      session.connection.publish(subjectOf(at), body);
    }
  }
}

export async function deleteStreams(sides: readonly Deployment[]): Promise<void> {
  for (const { session } of sides) {
    for (const name of (await session.require("STREAM.NAMES")).streams ?? []) {
      await session.require(`STREAM.DELETE.${name}`);
    }
  }
}
