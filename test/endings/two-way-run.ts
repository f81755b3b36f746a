// Stops a server while its clients are far behind, and answer each message that they read. A client
// whose answers would be lost must be disconnected, so that it can move to another server. The
// others must get their backlog.

import { connectPacket, packet, twoBytes } from "../support/raw-mqtt.ts";
import { waitUntil } from "../support/wait-until.ts";
import { patienceMillis } from "./line.ts";
import { faultsOf } from "./oracle.ts";
import type { Peer } from "./peer.ts";
import { at, type ServerEnding, Site, stillPublishing } from "./site.ts";
import { clientPort, openPeer, type Transport, transportsOf } from "./transports.ts";
import { largeBytes } from "./waiting-states.ts";

export interface TwoWayCell {
  readonly profile: "plain" | "TLS";
  readonly ending: ServerEnding;
  /** In a cluster, JetStream and the MQTT sessions have replicas. */
  readonly isClustered: boolean;
}

interface Role {
  readonly name: string;
  readonly isPersistent?: boolean;
  readonly mustMove: boolean;
  answer(peer: Peer): string;
}

/** A backlog of so many large messages exceeds the buffers of the operating system. */
const count = 600;
const slowReadMillis = 10;
const puback = packet(0x40, twoBytes(1));

const publishing: Role = {
  name: "publishing",
  mustMove: true,
  answer: (peer) => peer.publication("answer", "0"),
};
const subscribing: Role = {
  name: "subscribing",
  mustMove: false,
  answer: (peer) => peer.subscription("other"),
};
const acknowledging: readonly Role[] = [
  { name: "persistent", isPersistent: true, mustMove: true, answer: () => puback },
  { name: "clean", mustMove: false, answer: () => puback },
];

function rolesOf({ protocol, listener }: Transport): readonly Role[] {
  if (protocol !== "NATS" && protocol !== "MQTT") {
    return [];
  }
  return listener === "mqtt"
    ? [publishing, subscribing, ...acknowledging]
    : [publishing, subscribing];
}

async function startSites(cell: TwoWayCell, owned: AsyncDisposableStack): Promise<Site> {
  const { profile, ending, isClustered } = cell;
  const sites: Site[] = [];
  const routes = (): string[] => sites.map(({ ports }) => `nats://127.0.0.1:${ports.route}`);
  const add = (name: string): Site => {
    const site = new Site(name, {
      profile,
      isEmbedded: name === "a" && ending === "stop()",
      hasJetStream: true,
      config: "",
      links: (ports, tls) =>
        isClustered
          ? `cluster { name: c, ${at(ports.route)}, routes: ${JSON.stringify(routes())}\n${tls} }`
          : "",
    });
    sites.push(owned.use(site));
    return site;
  };
  for (const name of isClustered ? ["b", "c"] : []) {
    add(name);
  }
  const stopping = add("a");
  for (const site of sites) {
    await site.start();
  }
  await Promise.all(sites.map((site) => site.untilHealthy()));
  return stopping;
}

/** Returns the faults. */
export async function runTwoWayCell(cell: TwoWayCell): Promise<string[]> {
  await using owned = new AsyncDisposableStack();
  const site = await startSites(cell, owned);
  const connect = async (name: string, transport: Transport, isPersistent = false) => {
    const peer = await openPeer(site, transport, name);
    const greeting = peer.greeting({});
    owned.use(peer.line).send(isPersistent ? connectPacket(name, { isPersistent }) : greeting);
    await peer.flush();
    return peer;
  };
  const clients: { readonly peer: Peer; readonly role: Role }[] = [];
  for (const transport of transportsOf(site)) {
    for (const role of rolesOf(transport)) {
      const peer = await connect(`${transport.name}-${role.name}`, transport, role.isPersistent);
      await peer.subscribe("data");
      clients.push({ peer, role });
    }
  }
  const publisher = await connect("publisher", clientPort);
  for (const { peer } of clients) {
    peer.line.pause();
  }
  publisher.line.send(publisher.burst("data", count, largeBytes));
  await publisher.flush();
  const exited = site.end(cell.ending);
  const follow = async ({ peer, role }: (typeof clients)[number]): Promise<string[]> => {
    await site.untilClosed(peer);
    peer.onMessage = (): void => {
      site.freezeForTurn();
      peer.line.send(role.answer(peer));
    };
    peer.line.readSlowly(() => slowReadMillis);
    await waitUntil(`the end of ${peer.name}`, () => peer.line.isClosed, patienceMillis);
    if (!role.mustMove) {
      return faultsOf([{ receiver: peer, subject: "data", count }]);
    }
    const isKept = peer.received.get("data")?.length === count;
    return isKept ? [`${peer.name} stayed connected while its answers were ignored`] : [];
  };
  const [code, ...faults] = await Promise.all([exited, ...clients.map(follow)]);
  const moved = site.losses().filter((loss) => loss.includes(stillPublishing)).length;
  const wanted = clients.filter(({ role }) => role.mustMove).length;
  return [
    ...faults.flat(),
    ...(moved === wanted ? [] : [`the log names ${moved} of ${wanted}`, ...site.losses()]),
    ...(code === 0 ? [] : [`the server exited with ${code}`]),
  ];
}
