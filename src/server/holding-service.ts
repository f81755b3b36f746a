// Connects the holding of messages for streams without a leader (jetstream/failover/hold/) to the
// server's accounts and links. It also runs on a server without JetStream, whose clients use the
// streams of the others.

import { TimerSet } from "../base/timer.ts";
import { importsFrom } from "../broker/imports/return-address.ts";
import { ClientSession } from "../broker/session/client-session.ts";
import { domainQueue } from "../jetstream/public/api-routing.ts";
import {
  Holding,
  type HoldingDeps,
  noEntry,
  type Sender,
  type StreamName,
  unknownEntry,
  watchLinkedPulls,
} from "../jetstream/public/failover.ts";
import type { Cluster } from "../links/cluster.ts";
import type { Gateways } from "../links/gateways.ts";
import { LeafnodeSession } from "../links/leafnode/leafnode-session.ts";
import type { LeafnodeService } from "../links/leafnode-service.ts";
import { flushAll, LinkSession, maxRoundTripOf } from "../links/link-session.ts";
import { MeshSession } from "../links/mesh-session.ts";
import { noSlot, type SlotIndex } from "../wasm/fabric-handles.ts";
import type { JetStreamService } from "./jetstream-service.ts";
import type { ServerParts, Service } from "./service.ts";

/** The dependencies are read on each use, because the links and JetStream are created later. */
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
    const sessionAt = (slot: SlotIndex) => deps.broker.connections.at(slot)?.session;
    this.#deps = deps;
    this.holding = new Holding({
      clock,
      timers,
      later: this.#later,
      log,
      budgetBytes: () => deps.broker.memory.share("heldMessages"),
      self: () => ({ id: deps.id, cluster: deps.clusterName.text }),
      clientOf: (name) => {
        const account = deps.accounts.find(name);
        return account && !this.#resources.disposed ? deps.broker.internalClient(account) : null;
      },
      importsFrom: (importer, exporter) =>
        importsFrom(importer, exporter, (name) => deps.accounts.find(name)),
      isSupported: () =>
        [...deps.cluster.mesh.servers, ...deps.gateways.mesh.outbound].every(
          ({ info }) => info.holdsMessages,
        ),
      hubLinksOf: (name) =>
        [...deps.leafnodes.leafnodes.toHubs].filter(({ account }) => account?.name === name),
      meshPeerOf: (slot) => {
        const session = sessionAt(slot);
        if (session instanceof MeshSession && session.kind === "route") {
          return session.info.serverId;
        }
        return session?.kind === "gateway" ? unknownEntry : noEntry;
      },
      leafLinkOf: ({ origin }) => {
        const session = sessionAt(origin);
        return session instanceof LeafnodeSession ? session : null;
      },
      acceptsNoResponders: ({ origin }) => {
        const session = sessionAt(origin);
        return !(session instanceof ClientSession) || session.acceptsNoResponders;
      },
      maxRoundTripMillis: () => {
        const { cluster, gateways, leafnodes } = deps;
        return maxRoundTripOf(
          cluster.mesh.routes,
          gateways.mesh.outbound,
          leafnodes.leafnodes.toHubs,
        );
      },
      linkedSince: (to) =>
        this.#linksTo(to).reduce((max, { connection }) => Math.max(max, connection.startMillis), 0),
      pingRoutes: () => {
        const awaited = flushAll(deps.cluster.mesh.routes);
        return (slot) => awaited.size > 0 && awaited.has(sessionAt(slot));
      },
      hasGateways: () => deps.options.gateway !== null,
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

  readonly #later: HoldingDeps["later"] = (millis, work, client) => {
    const { timers } = this.#deps.host;
    const isWanted = (): boolean => !(this.#resources.disposed || client?.isClosed);
    const run = (): void => timers.scheduler.recovery.run("failover", work, isWanted);
    if (millis === 0) {
      run();
    } else {
      this.#timers.add(timers, millis, run);
    }
  };

  start(): void {
    const { options, accounts, broker, cluster } = this.#deps;
    broker.accountListeners.add({ onAccountClosing: (one) => this.holding.dropAccount(one) });
    const { leafnodes } = this.#deps.leafnodes;
    const watchPulls = watchLinkedPulls({
      ...this.#deps.host,
      later: this.#later,
      silentPeers: broker.silentPeers,
      linkAt: (slot) => {
        const session = broker.connections.at(slot)?.session;
        return session instanceof LinkSession ? session : null;
      },
      internalSlot: noSlot,
      domainQueue,
    });
    leafnodes.onJoined = (link): void => {
      if (link.account) {
        watchPulls(broker.internalClient(link.account));
      }
      this.holding.onLinkJoined(link);
    };
    leafnodes.onLeft = (link): void => {
      this.holding.onLinkClosed(link);
      this.#repeatGets(link);
    };
    leafnodes.onMoveStep = (link, step): void => this.#onMoveStep(link, step === "arrived");
    leafnodes.onNotice = (link, notice): void => this.holding.onLinkNotice(link, notice);
    broker.silentPeers.listeners.add(({ links: [link], isSilent }) => {
      if (!isSilent || link === undefined) {
        return;
      }
      const session = broker.connections.at(link.slot)?.session;
      if (session instanceof MeshSession && session.kind === "route") {
        this.holding.onServerLost(session.info.serverId, "silent");
      } else if (session instanceof LeafnodeSession && !session.isSpoke) {
        // Another server of the leaf cluster can respond.
        this.#repeatGets(session);
      }
    });
    if (accounts.system === null || (options.cluster === null && options.gateway === null)) {
      return;
    }
    this.holding.listen(broker.internalClient(accounts.system));
    const flush = (onDone: () => void): unknown => flushAll(this.#linksTo("cluster"), onDone);
    this.#resources.use(broker.inputPauses.watchFreezes(this.#deps.host, flush));
    cluster.mesh.onRouteClosed = (server): void => this.holding.onServerLost(server, "closed");
  }

  close(): void {
    this.#timers.close();
    this.#resources.dispose();
    this.holding[Symbol.dispose]();
  }

  #onMoveStep(link: LeafnodeSession, hasArrived: boolean): void {
    const account = this.#deps.jetStream.engine?.account(link.account?.name ?? "");
    if (account && link.isSpoke) {
      const streams = [...account.streams()].flatMap(({ stream }) => stream ?? []);
      this.holding.onLinkMove(link, hasArrived, streams);
    }
  }

  /** After a planned move, the responses to direct gets arrive on the next link. */
  #repeatGets({ connection, isMoving, account }: LeafnodeSession): void {
    if (account !== null && !isMoving) {
      this.holding.repeatGets(account.name, connection.slot, connection.startMillis);
    }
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
