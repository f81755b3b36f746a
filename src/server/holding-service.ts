// Connects the holding of messages for streams without a leader (jetstream/holding/) to the server's accounts and links. It also
// runs on a server without JetStream, whose clients use the streams of the others.

import { TimerSet } from "../base/timer.ts";
import { importsFrom } from "../broker/imports/return-address.ts";
import type { InternalClient } from "../broker/internal-client.ts";
import { ClientSession } from "../broker/session/client-session.ts";
import { heldStreamOf } from "../jetstream/holding/held-stream.ts";
import { Holding } from "../jetstream/holding/holding.ts";
import type { Sender } from "../jetstream/holding/notice.ts";
import { noEntry, unknownEntry } from "../jetstream/stream/receiver-state.ts";
import type { StreamName } from "../jetstream/stream/stream-name.ts";
import type { Cluster } from "../links/cluster.ts";
import type { Gateways } from "../links/gateways.ts";
import { LeafnodeSession } from "../links/leafnode/leafnode-session.ts";
import type { LeafnodeService } from "../links/leafnode-service.ts";
import { flushAll, type LinkSession } from "../links/link-session.ts";
import { MeshSession } from "../links/mesh-session.ts";
import type { SlotIndex } from "../wasm/fabric.ts";
import type { JetStreamService } from "./jetstream-service.ts";
import type { ServerParts, Service } from "./service.ts";
import { UnconfirmedPulls } from "./unconfirmed-pulls.ts";

/** These are read on each use, because the links and JetStream are created later. */
export interface HoldingServiceDeps extends ServerParts {
  readonly cluster: Cluster;
  readonly gateways: Gateways;
  readonly leafnodes: LeafnodeService;
  readonly jetStream: JetStreamService;
}

export class HoldingService implements Service {
  readonly holding: Holding;
  readonly #deps: HoldingServiceDeps;
  readonly #resources: DisposableStack = new DisposableStack();
  readonly #timers = new TimerSet();

  constructor(deps: HoldingServiceDeps) {
    const { clock, timers, log } = deps.host;
    this.#deps = deps;
    this.holding = new Holding({
      clock,
      timers,
      later: (millis, action) => this.#timers.add(timers, millis, action),
      log,
      budgetBytes: () => deps.broker.memory.share("heldMessages"),
      self: () => ({ id: deps.id, cluster: deps.clusterName.text }),
      clientOf: (account) => this.#clientOf(account),
      importsFrom: (importer, exporter) =>
        importsFrom(importer, exporter, (name) => deps.accounts.find(name)),
      recover: (account, work, delayMillis = 0) => {
        const client = this.#clientOf(account);
        const isWanted = (): boolean =>
          !this.#resources.disposed && this.#clientOf(account) === client;
        const run = (): unknown =>
          client && timers.scheduler.recovery.run("failover", work(client), isWanted);
        delayMillis === 0 ? run() : this.#timers.add(timers, delayMillis, run);
      },
      isSupported: () =>
        [...deps.cluster.mesh.servers, ...deps.gateways.mesh.outbound].every(
          ({ info }) => info.holdsMessages,
        ),
      hubLinksOf: (name) =>
        [...deps.leafnodes.leafnodes.toHubs].filter(({ account }) => account?.name === name),
      meshPeerOf: (slot) => this.#meshPeerOf(slot),
      leafLinkOf: ({ origin }) => {
        const session = deps.broker.connections.at(origin)?.session;
        return session instanceof LeafnodeSession ? session : null;
      },
      acceptsNoResponders: ({ origin }) => {
        const session = deps.broker.connections.at(origin)?.session;
        return !(session instanceof ClientSession) || session.acceptsNoResponders;
      },
      maxRoundTripMillis: () =>
        [
          ...deps.cluster.mesh.routes,
          ...deps.gateways.mesh.outbound,
          ...deps.leafnodes.leafnodes.toHubs,
        ].reduce((max, { connection }) => Math.max(max, connection.roundTripMillis), 0),
      linkedSince: (to) =>
        this.#linksTo(to).reduce((max, { connection }) => Math.max(max, connection.startMillis), 0),
      pingRoutes: () => this.#pingRoutes(),
      hasRoutes: () => [...deps.cluster.mesh.servers].length > 0,
      isSilent: (server) => this.#routesTo(server).some((one) => deps.broker.silentPeers.has(one)),
      hasHeard: (server, millis) =>
        this.#routesTo(server).some((one) => clock.monotonicMillis() - one.lastInMillis < millis),
      flushLinks: (to, onFlushed) => flushAll(this.#linksTo(to), onFlushed),
      isPlacedBeyond: ({ account, name }, clusters = this.#meshClusters()) =>
        deps.jetStream.engine?.cluster?.isPlacedBeyond(account, name, clusters) === true,
      exists: (stream, lastLeader) => this.#exists(stream, lastLeader),
    });
  }

  start(): void {
    const { options, accounts, broker, cluster } = this.#deps;
    broker.memory.report("held_messages", () => this.holding.heldBytes);
    broker.accountListeners.add({ onAccountClosing: (one) => this.holding.dropAccount(one) });
    const { leafnodes } = this.#deps.leafnodes;
    const pulls = this.#resources.use(new UnconfirmedPulls(this.#deps));
    broker.accountListeners.add(pulls);
    leafnodes.onJoined = (link): void => {
      link.account && pulls.watch(broker.internalClient(link.account));
      this.holding.onLinkJoined(link);
    };
    leafnodes.onLeft = (link): unknown => this.#resources.disposed || this.#onLinkLeft(link);
    leafnodes.onMoveStep = (link, step): void => this.#onMoveStep(link, step === "arrived");
    leafnodes.onNotice = (link, notice): unknown =>
      this.#resources.disposed || this.holding.leaves.onLinkNotice(link, notice);
    broker.silentPeers.listeners.add(({ links: [link], isSilent }) => {
      const session = isSilent && link && broker.connections.at(link.slot)?.session;
      if (session instanceof MeshSession && session.kind === "route") {
        this.holding.onLost(session.info.serverId, "mesh", "silent");
      } else if (session instanceof LeafnodeSession && !session.isSpoke) {
        // Another server of the leaf cluster can respond.
        this.#repeatGets(session);
      }
    });
    if (accounts.system === null || (options.cluster === null && options.gateway === null)) {
      return;
    }
    this.holding.listen(broker.internalClient(accounts.system));
    const flush = (onFlushed: () => void): void => flushAll(this.#linksTo("cluster"), onFlushed);
    this.#resources.use(broker.inputPauses.watchFreezes(this.#deps.host, flush));
    cluster.mesh.onRouteClosed = (server): void => this.holding.onLost(server);
  }

  close(): void {
    this.#timers.close();
    this.#resources.dispose();
    this.holding[Symbol.dispose]();
  }

  #onMoveStep(link: LeafnodeSession, hasArrived: boolean): void {
    const account = this.#deps.jetStream.engine?.account(link.account?.name ?? "");
    if (account && link.isSpoke) {
      const streams = [...account.streams()].flatMap(({ stream }) =>
        stream?.ingest.isListening ? heldStreamOf(stream) : [],
      );
      this.holding.led.onLinkMove(link, hasArrived, streams);
    }
  }

  /** Runs in the turn in which the link's interest ends. After a planned move, the responses to direct gets arrive on the next link. */
  #onLinkLeft(link: LeafnodeSession): void {
    this.holding.leaves.onUnlinked(link);
    this.#repeatGets(link);
  }

  #repeatGets({ connection, isMoving, account }: LeafnodeSession): void {
    if (account !== null && !isMoving) {
      this.holding.lostGets.linkLost(account.name, connection.slot, connection.startMillis);
    }
  }

  #meshPeerOf(slot: SlotIndex): string {
    const session = this.#deps.broker.connections.at(slot)?.session;
    const isRoute = session instanceof MeshSession && session.kind === "route";
    return isRoute ? session.info.serverId : session?.kind === "gateway" ? unknownEntry : noEntry;
  }

  #pingRoutes(): (slot: SlotIndex) => boolean {
    const { routes } = this.#deps.cluster.mesh;
    const awaited = new Map([...routes].map(({ connection }) => [connection.slot, connection]));
    for (const route of this.#deps.cluster.mesh.routes) {
      route.flush(() => awaited.delete(route.connection.slot));
    }
    return (slot) => awaited.get(slot)?.isClosed === false;
  }

  #clientOf(name: string): InternalClient | null {
    const { accounts, broker } = this.#deps;
    const account = accounts.find(name);
    return account ? broker.internalClient(account) : null;
  }

  #linksTo(to: Sender | "cluster" | "domain"): readonly LinkSession[] {
    const { cluster, gateways, leafnodes, broker } = this.#deps;
    const [{ routes }, { outbound }] = [cluster.mesh, gateways.mesh];
    if (typeof to === "object") {
      const toCluster = outbound.filter((one) => one.cluster === to.cluster);
      return [...routes.filter(({ info }) => info.serverId === to.id), ...toCluster];
    }
    const shared = [...leafnodes.leafnodes.joined].filter((link) => link.takesMoves);
    const links = to === "cluster" ? [...routes] : [...routes, ...outbound, ...shared];
    return links.filter(({ connection }) => !broker.silentPeers.has(connection));
  }

  #routesTo(server: string): readonly LinkSession["connection"][] {
    const { routes } = this.#deps.cluster.mesh;
    return routes.flatMap(({ info, connection }) => (info.serverId === server ? connection : []));
  }

  #meshClusters(): readonly string[] {
    const { clusterName, gateways } = this.#deps;
    return [clusterName.text, ...[...gateways.mesh.outbound].map(({ cluster }) => cluster)];
  }

  #exists({ domain, account, name }: StreamName, lastLeader?: Sender): boolean | null {
    const { engine } = this.#deps.jetStream;
    const clusters = [...this.#meshClusters(), ...(lastLeader ? [lastLeader.cluster] : [])];
    return engine?.settings.domain === domain
      ? (engine.cluster?.hasStream(account, name, clusters) ?? null)
      : null;
  }
}
