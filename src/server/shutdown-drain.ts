// Empties a server that is linked to others before it stops: first its clients and their wills,
// then the replies that pass through it, then the links that it has accepted, and last the other
// links. Every step ends as soon as nothing is in flight, and has a time limit.

import type { OpenConnection } from "../broker/connection/connection-registry.ts";
import { Departures } from "../broker/leaving/departures.ts";
import { isCoordinated } from "../broker/leaving/kept-inboxes.ts";
import { hasMeshExtensions } from "../formats/link-fields.ts";
import { maxStopHoldMillis } from "../jetstream/public/settings.ts";
import type { Cluster } from "../links/cluster.ts";
import { LeafnodeSession } from "../links/leafnode/leafnode-session.ts";
import { flushAll, LinkSession, maxRoundTripOf } from "../links/link-session.ts";
import type { HoldingService } from "./holding-service.ts";
import type { Pending, ServerParts } from "./service.ts";
import { until } from "./shutdown-waits.ts";

/**
 * A stopping server waits this long for its clients to leave, and then as long for its leaf nodes
 * and inbound gateways.
 */
const maxDepartureMillis = 3500;
/**
 * A stopping server waits this long for the wills of its MQTT clients. A will takes up to about
 * eight round trips to the leaders of the MQTT streams.
 */
const maxWillDrainMillis = 3500;
/**
 * A stopping server waits this long for the responses to requests that it has passed through a
 * service import.
 */
const maxResponseWaitMillis = 1000;
/**
 * A stopping server waits this long, plus a round trip, for the other servers to confirm that they
 * have read its links.
 */
const maxFlushMillis = 300;
/**
 * A stopping server waits this long for the last messages of a link that moves, and for their
 * release if they are held.
 */
const maxLastInputMillis = 1000;
/**
 * The time that the streams of a leaf node get to acknowledge their last messages, if the next link
 * may not carry the responses.
 */
const lastResponsesMillis = 150;
/**
 * The time that a hub gets to pass a change of subscription interest on to its routes, which its
 * PONG does not cover.
 */
const hubSpreadMillis = 100;
/**
 * A leaf node is assumed to be linked to another server after this time and so many round trips.
 */
const minRelinkMillis = 200;
const relinkRoundTrips = 7;

/** The dependencies are read on each use. */
export interface ShutdownDrainDeps extends ServerParts {
  readonly cluster: Cluster;
  readonly holding: HoldingService;
  readonly mqtt: { readonly broker: { readonly isPublishingWills: boolean } | null };
}

export class ShutdownDrain implements Disposable {
  readonly #deps: ShutdownDrainDeps;
  #departures: Departures | null = null;
  /** Shared by the connections that leave together. */
  #nextFlush: Promise<ReadonlySet<unknown>> | null = null;

  constructor(deps: ShutdownDrainDeps) {
    this.#deps = deps;
  }

  /** Without a link, no client can continue its requests on another server. */
  get isWanted(): boolean {
    return this.#links.length > 0;
  }

  /** The established links to servers that answer. */
  get #links(): readonly LinkSession[] {
    const { connections, silentPeers } = this.#deps.broker;
    return [...connections.links].flatMap(({ connection, session }) =>
      session instanceof LinkSession && session.isRegistered && !silentPeers.has(connection)
        ? [session]
        : [],
    );
  }

  get #hasRoutes(): boolean {
    return this.#links.some(({ kind }) => kind === "route");
  }

  /** Begins to disconnect one client or accepted link. */
  disconnect(opened: OpenConnection): void {
    const { broker, host, cluster } = this.#deps;
    this.#departures ??= new Departures({
      ...host,
      broker,
      isSupportedByPeers: () =>
        [...cluster.mesh.servers].every(({ info }) => hasMeshExtensions(info)),
      prepareLink: ({ session }) =>
        session instanceof LinkSession && session.isMovable && this.#hasRoutes
          ? this.#move(session)
          : Promise.resolve(),
      flushPeers: () => (this.#nextFlush ??= this.#flushPeers()),
    });
    this.#departures.begin(opened);
  }

  async #flushPeers(): Promise<ReadonlySet<unknown>> {
    // Changes of subscription interest are written at the end of the turn.
    await this.#until(() => false, 1);
    this.#nextFlush = null;
    const links = this.#links.filter(isCoordinated);
    const unconfirmed = await this.#flush(links);
    await this.#until(() => links.every(({ kind }) => kind === "route"), hubSpreadMillis);
    return unconfirmed;
  }

  /** Resolves when this server has the link's last messages. */
  async #move(link: LinkSession): Promise<void> {
    const { holding } = this.#deps.holding;
    link.announceMove();
    const unread = flushAll([link]);
    await this.#until(() => unread.size === 0 && holding.mayCloseLink(link), maxLastInputMillis);
    if (link instanceof LeafnodeSession && link.movesStreams && link.needsLinkOfRequest) {
      await this.#until(() => false, lastResponsesMillis);
    }
  }

  /**
   * Resolves when the clients, leaf nodes and inbound gateways have left. No listener may accept
   * new ones.
   */
  async disconnectAll(): Promise<void> {
    const { broker, mqtt } = this.#deps;
    // A hub sends each API request to one server of a leaf cluster, and must now choose another.
    const toHubs = this.#links.filter(
      (link) =>
        link instanceof LeafnodeSession && link.isDialled && link.isMidgeHub && this.#hasRoutes,
    );
    for (const link of toHubs) {
      link.announceMove();
    }
    await this.#disconnect([...broker.connections.clients]);
    await this.#flush(toHubs);
    await this.#awaitResponses();
    await this.#until(() => !mqtt.broker?.isPublishingWills, maxWillDrainMillis);
    const accepted = this.#links.filter(
      ({ kind, isDialled, followsPartner }) => kind !== "route" && !isDialled && !followsPartner,
    );
    if (accepted.length > 0) {
      const last = lastOfLeafClusters(accepted);
      await this.#disconnect(accepted.filter((link) => !last.has(link)).map(openedOf));
      if (last.size > 0 && this.#hasRoutes) {
        const relinkMillis = minRelinkMillis + relinkRoundTrips * maxRoundTripOf(last);
        await this.#until(() => false, Math.min(maxLastInputMillis, relinkMillis));
      }
      await this.#disconnect([...last].map(openedOf));
      await this.#awaitResponses();
    }
  }

  #disconnect(all: readonly OpenConnection[]): Promise<void> {
    for (const opened of all) {
      this.disconnect(opened);
    }
    return this.#until(() => this.#departures?.isDone !== false, maxDepartureMillis);
  }

  /**
   * Held messages and the responses of imported services depend on this server even if their client
   * has reconnected elsewhere.
   */
  async #awaitResponses(): Promise<void> {
    const { broker, host, holding } = this.#deps;
    await this.#until(() => holding.holding.heldBytes === 0, maxStopHoldMillis);
    if (holding.holding.endImportedPulls()) {
      // The statuses cross the import in this turn, and may be kept for clients that are still
      // reconnecting.
      await this.#until(() => false, 1);
      await this.#disconnect([]);
    }
    const sinceMillis = (): number => host.clock.monotonicMillis() - maxResponseWaitMillis;
    const { pending } = broker.imports.services;
    await this.#until(
      () => !pending.awaitsFirstResponseSince(sinceMillis()),
      maxResponseWaitMillis,
    );
  }

  /**
   * Resolves when the other servers have read everything. After the first round trip they no longer
   * send messages for this server's former subscriptions. The second one covers the messages that
   * arrived until then and were passed on.
   */
  flushLinks(): Pending {
    return this.isWanted ? this.#flush().then(async () => void (await this.#flush())) : null;
  }

  /** Resolves to the links that have not confirmed yet. */
  async #flush(links: readonly LinkSession[] = this.#links): Promise<ReadonlySet<unknown>> {
    const waiting = flushAll(links);
    const isDone = (): boolean =>
      links.every((one) => one.connection.isClosed || !waiting.has(one));
    await this.#until(isDone, Math.min(maxLastInputMillis, maxFlushMillis + maxRoundTripOf(links)));
    return waiting;
  }

  #until(isDone: () => boolean, maxMillis: number): Promise<void> {
    return until(this.#deps.host, isDone, maxMillis);
  }

  [Symbol.dispose](): void {
    this.#departures?.[Symbol.dispose]();
    this.#departures = null;
  }
}

function openedOf(session: LinkSession): OpenConnection {
  return { session, connection: session.connection };
}

/**
 * One link of each leaf cluster that has several. It leaves after the others, so that the cluster's
 * API and queue groups stay reachable.
 */
function lastOfLeafClusters(links: readonly LinkSession[]): ReadonlySet<LinkSession> {
  const clusters = Map.groupBy(
    links.filter((link) => link instanceof LeafnodeSession).filter(({ isMovable }) => isMovable),
    ({ remoteCluster, account }) => `${remoteCluster} ${account?.name}`,
  );
  return new Set(clusters.values().flatMap((ofCluster) => ofCluster.slice(1, 2)));
}
