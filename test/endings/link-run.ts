// Stops a server while its link to another server has a backlog on a thin line. The other server's
// subscriber must still get every message that the stopping server has confirmed. Only a leaf node
// that publishes is disconnected instead.

import { connect, createServer, type Socket } from "node:net";
import { HeldPorts } from "../support/held-ports.ts";
import { untilReached } from "./cell-run.ts";
import { faultsOf, untilReceived } from "./oracle.ts";
import type { Peer } from "./peer.ts";
import { at, type ServerEnding, Site, stillPublishing } from "./site.ts";
import { clientPort, openPeer, type Ports } from "./transports.ts";

export const linkKinds = [
  "leaf node",
  "leaf node over WebSocket",
  "hub",
  "route",
  "gateway",
] as const;

export interface LinkCell {
  readonly profile: "plain" | "TLS";
  readonly ending: ServerEnding;
  /** What the stopping server is to the other one. */
  readonly link: (typeof linkKinds)[number];
  /** Whether the other server's subscriber answers each message with one of its own. */
  readonly isTwoWay: boolean;
}

/** The line needs longer for the burst than the round trips of a stopping server may take. */
const burst = { count: 750, size: 16_000 };
const bytesPerMilli = 3000;

/** The line carries no more before the stop, so that a backlog remains however slow the machine. */
const bytesBeforeStop = burst.count * burst.size - 300_000;

interface ThinLine extends Disposable {
  readonly port: number;
  onStop(): void;
}

/** Relays connections to a port, and carries one of their directions slowly. */
async function thinLine(port: number, isThinTowards: boolean): Promise<ThinLine> {
  const stopping = Promise.withResolvers<void>();
  let carriedBytes = 0;
  const sockets = new Set<Socket>();
  const carry = (from: Socket, to: Socket, isThin: boolean): void => {
    sockets.add(from);
    const pass = async (chunk: Buffer): Promise<void> => {
      if (isThin) {
        from.pause();
        carriedBytes += chunk.length;
        if (carriedBytes > bytesBeforeStop) {
          await stopping.promise;
        }
        setTimeout(() => from.resume(), chunk.length / bytesPerMilli);
      }
      to.write(chunk);
    };
    let passed = Promise.resolve();
    from.on("data", (chunk: Buffer) => {
      passed = pass(chunk);
    });
    // A paused socket still reports its end, which must not overtake a chunk that is held back.
    from.on("error", () => to.destroy()).on("end", () => passed.then(() => to.end()));
  };
  const server = createServer({ allowHalfOpen: true }, (near) => {
    const far = connect({ host: "127.0.0.1", port, allowHalfOpen: true });
    carry(near, far, isThinTowards);
    carry(far, near, !isThinTowards);
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const address = server.address();
  return {
    port: typeof address === "object" ? (address?.port ?? 0) : 0,
    onStop: stopping.resolve,
    [Symbol.dispose]: (): void => {
      server.close();
      for (const socket of sockets) {
        socket.destroy();
      }
    },
  };
}

/** The configuration of the server that accepts the link, and of the one that dials the line. */
function blocksOf({ link }: LinkCell, linePort: number, closedPort: number, isDialling: boolean) {
  return (ports: Ports, tls: string): string => {
    const address = `127.0.0.1:${linePort}`;
    if (link === "route") {
      // A server whose pool stays incomplete dials back, which would bypass the line.
      const own = isDialling
        ? `routes: ["nats://${address}"], advertise: "127.0.0.1:${closedPort}"`
        : `advertise: "${address}"`;
      return `cluster { name: c, ${at(ports.route)}, ${own}\n${tls} }`;
    }
    if (link === "gateway") {
      const own = isDialling
        ? `name: near, gateways: [{ name: far, url: "nats://${address}" }]`
        : `name: far, advertise: "${address}"`;
      return `gateway { ${at(ports.gateway)}, ${own}\n${tls} }`;
    }
    const scheme = link === "leaf node over WebSocket" ? `ws${tls && "s"}` : "nats";
    return isDialling
      ? `leafnodes { remotes: [{ url: "${scheme}://${address}", compression: off\n${tls} }] }`
      : `leafnodes { ${at(ports.leaf)}, no_advertise: true, compression: off\n${tls} }`;
  };
}

/** Returns the faults. */
export async function runLinkCell(cell: LinkCell): Promise<string[]> {
  const { profile, ending, link, isTwoWay } = cell;
  await using owned = new AsyncDisposableStack();
  let linePort = 0;
  const closedPort = owned.use(new HeldPorts()).takeClosing();
  const siteOf = (name: string, isDialling: boolean): Site =>
    new Site(name, {
      profile,
      isEmbedded: name === "stopping" && ending === "stop()",
      hasJetStream: false,
      config: "",
      links: (ports, tls) => blocksOf(cell, linePort, closedPort, isDialling)(ports, tls),
    });
  const stopping = owned.use(siteOf("stopping", link !== "hub"));
  const staying = owned.use(siteOf("staying", link === "hub"));
  const [accepting, dialling] = link === "hub" ? [stopping, staying] : [staying, stopping];
  const listener =
    link === "route" || link === "gateway" ? link : link.endsWith("t") ? "ws" : "leaf";
  const line = owned.use(await thinLine(accepting.ports[listener], link !== "hub"));
  linePort = line.port;
  await accepting.start();
  await dialling.start();
  const connectTo = async (site: Site): Promise<Peer> => {
    const peer = await openPeer(site, clientPort, `at-${site.name}`);
    owned.use(peer.line).send(peer.greeting({}));
    return peer;
  };
  const [publisher, receiver] = [await connectTo(stopping), await connectTo(staying)];
  await receiver.subscribe("data");
  await receiver.subscribe("probe");
  await untilReached(publisher, receiver);
  if (isTwoWay) {
    await publisher.subscribe("answer");
    await untilReached(receiver, publisher, "answer");
    receiver.onMessage = (): void => receiver.line.send(receiver.publication("answer", "0"));
  }
  publisher.line.send(publisher.burst("data", burst.count, burst.size));
  await publisher.flush();
  const hasBacklog = (receiver.received.get("data")?.length ?? 0) < burst.count;
  const mustMove = isTwoWay && link === "hub";
  if (mustMove) {
    // The line stays blocked, so that the backlog outlasts the steps before the close.
    const timer = setInterval(() => receiver.line.send(receiver.publication("answer", "0")), 20);
    owned.defer(() => clearInterval(timer));
  } else {
    line.onStop();
  }
  const code = await stopping.end(ending);
  const expected = [{ receiver, subject: "data", count: burst.count }];
  const faults = [
    ...(hasBacklog ? [] : ["the link had no backlog"]),
    ...(code === 0 ? [] : [`the server exited with ${code}`]),
  ];
  if (mustMove) {
    const isMoved = stopping.losses().some((loss) => loss.includes(stillPublishing));
    return isMoved ? faults : [...faults, "the leaf node stayed connected"];
  }
  await untilReceived(expected);
  return [...faultsOf(expected), ...faults, ...stopping.losses()];
}
