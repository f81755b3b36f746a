// Starts a hub and a leaf node that are connected in both the system account and an ordinary
// account. Either one of them runs JetStream and both name the same domain, or both run JetStream
// and neither names a domain.

import { type JetStreamManager, jetstreamManager } from "@nats-io/jetstream";
import { connect, type NatsConnection } from "@nats-io/transport-node";
import { leafnodePortOf, type PairOptions, untilLinked } from "./leafnode-pair.ts";
import { ServerProcess } from "./server-process.ts";
import { waitUntil } from "./wait-until.ts";

const accounts = `accounts {
  A { jetstream: enabled, users: [{ user: a, password: a }] }
  SYS { users: [{ user: s, password: s }] }
}
system_account: SYS`;
const withStreams = 'jetstream { store_dir: "js", domain: d }';
const withoutDomain = 'jetstream { store_dir: "js" }';
const without = "jetstream { enabled: false, domain: d }";

export interface SharedDomain extends AsyncDisposable {
  /** A connection to the side without JetStream, or to the leaf node if both run it. */
  readonly far: NatsConnection;
  readonly fromFar: JetStreamManager;
  readonly fromNear: JetStreamManager;
}

export async function startSharedDomain(
  { hubCommand, leafCommand }: PairOptions,
  streamsAt: "hub" | "leaf" | "both",
): Promise<SharedDomain> {
  const isAtHub = streamsAt !== "leaf";
  const other = streamsAt === "both" ? withoutDomain : without;
  const own = streamsAt === "both" ? withoutDomain : withStreams;
  await using starting = new AsyncDisposableStack();
  const hub = starting.use(
    await ServerProcess.start({
      config: `server_name: hub\n${accounts}\n${isAtHub ? own : other}
leafnodes { listen: "127.0.0.1:-1" }`,
      ...(hubCommand && { command: hubCommand }),
    }),
  );
  const port = await leafnodePortOf(hub);
  const remote = (user: string, account: string): string =>
    `{ url: "nats-leaf://${user}:${user}@127.0.0.1:${port}", account: ${account} }`;
  const leaf = starting.use(
    await ServerProcess.start({
      config: `server_name: leaf\n${accounts}\n${isAtHub ? other : own}
leafnodes { remotes: [${remote("a", "A")}, ${remote("s", "SYS")}] }`,
      ...(leafCommand && { command: leafCommand }),
    }),
  );
  const open = async ({ url }: ServerProcess, user: string): Promise<NatsConnection> => {
    const opened = await connect({ servers: url, user, pass: user });
    starting.defer(() => opened.close());
    return opened;
  };
  for (const user of ["a", "s"]) {
    const [atHub, atLeaf] = [await open(hub, user), await open(leaf, user)];
    await untilLinked(atHub, atLeaf);
    await untilLinked(atLeaf, atHub);
  }
  const [near, far] = isAtHub ? [hub, leaf] : [leaf, hub];
  const [atNear, atFar] = [await open(near, "a"), await open(far, "a")];
  const fromFar = await waitUntil("streams of the other side", () =>
    jetstreamManager(atFar).catch(() => null),
  );
  const fromNear = await jetstreamManager(atNear);
  const resources = starting.move();
  return {
    far: atFar,
    fromFar,
    fromNear,
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  };
}
