// Starts a hub and a leaf node as processes and waits until they are connected. Each can run any
// server executable.

import { connect, credsAuthenticator, type NatsConnection } from "@nats-io/transport-node";
import { Relay } from "./relay.ts";
import { ServerProcess } from "./server-process.ts";
import { waitUntil } from "./wait-until.ts";

export interface PairOptions {
  readonly hubCommand?: readonly string[];
  readonly leafCommand?: readonly string[];
  /** Additional configuration for the hub. */
  readonly hubConfig?: string;
  /** Additional settings for the hub's `leafnodes` block. */
  readonly hubLeafnodes?: string;
  readonly leafConfig?: string;
  /** Additional settings for the leaf node's only remote. */
  readonly remote?: string;
  /** Connects over WebSocket. The hub's configuration must define a WebSocket listener. */
  readonly scheme?: "ws";
  /** The credentials before the `@` in the remote's URL. */
  readonly login?: string;
  /** A user's credentials, used on both sides. The leaf node reads them from "leaf.creds". */
  readonly credentials?: string;
  readonly hubUser?: { readonly user: string; readonly pass: string };
  /** Files to create next to both configuration files, by name. */
  readonly files?: Readonly<Record<string, string>>;
  readonly leafUser?: { readonly user: string; readonly pass: string };
}

export interface LeafnodePair extends AsyncDisposable {
  readonly hub: ServerProcess;
  readonly leaf: ServerProcess;
  readonly atHub: NatsConnection;
  readonly atLeaf: NatsConnection;
  /** The relay that carries the connection between the two. */
  readonly line: Relay;
}

export async function leafnodePortOf(server: ServerProcess): Promise<number> {
  const form = /Listening for leafnode connections on \S*:(\d+)/;
  return await waitUntil(
    "the leaf node port",
    () => Number(form.exec(server.log())?.[1] ?? 0) || null,
  );
}

/**
 * Waits until a request from one side is answered on the other, which shows that interest has
 * propagated.
 */
export async function untilLinked(from: NatsConnection, to: NatsConnection): Promise<void> {
  const subject = `linked.${crypto.randomUUID()}`;
  const answering = to.subscribe(subject, {
    callback: (_error, message) => void message.respond(),
  });
  await waitUntil(
    "the link",
    () =>
      from.request(subject, "", { timeout: 1000 }).then(
        () => true,
        () => false,
      ),
    15_000,
  );
  answering.unsubscribe();
  await to.flush();
}

export async function startLeafnodePair(options: PairOptions = {}): Promise<LeafnodePair> {
  const { hubCommand, leafCommand, login = "", remote = "", files = {} } = options;
  await using starting = new AsyncDisposableStack();
  const hub = starting.use(
    await ServerProcess.start({
      config: `server_name: hub\n${options.hubConfig ?? ""}
leafnodes { listen: "127.0.0.1:-1"\n${options.hubLeafnodes ?? ""}\n}`,
      ...(hubCommand && { command: hubCommand }),
      files,
    }),
  );
  const isWebsocket = options.scheme === "ws";
  const hubPort = isWebsocket ? hub.websocketPort : await leafnodePortOf(hub);
  const line = starting.use(new Relay(hubPort));
  const url = `${options.scheme ?? "nats-leaf"}://${login === "" ? "" : `${login}@`}127.0.0.1:${line.port}`;
  const leaf = starting.use(
    await ServerProcess.start({
      config: `server_name: leaf\n${options.leafConfig ?? ""}
leafnodes { reconnect: "50ms", remotes: [{ url: "${url}"\n${remote} }] }`,
      ...(leafCommand && { command: leafCommand }),
      files: { "leaf.creds": options.credentials ?? "", ...files },
    }),
  );
  const authenticator =
    options.credentials && credsAuthenticator(new TextEncoder().encode(options.credentials));
  const byToken = authenticator ? { authenticator } : {};
  const atHub = await connect({ servers: hub.url, ...options.hubUser, ...byToken });
  starting.defer(() => atHub.close());
  const atLeaf = await connect({ servers: leaf.url, ...options.leafUser, ...byToken });
  starting.defer(() => atLeaf.close());
  await untilLinked(atHub, atLeaf);
  await untilLinked(atLeaf, atHub);
  const resources = starting.move();
  return {
    hub,
    leaf,
    atHub,
    atLeaf,
    line,
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  };
}
