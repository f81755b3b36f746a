// Tracks which servers of the cluster this server has routes to, and over which connections. It
// admits connections, resolves duplicates, and tells RouteDials what is missing. The sessions own
// the wire protocol.

import type { Account } from "../../accounts/account.ts";
import { Timer } from "../../base/timer.ts";
import type { AccountListener } from "../../broker/broker.ts";
import type { SilentPeers } from "../../broker/connection/silent-peers.ts";
import type { LinkUrl } from "../../config/options/link-options.ts";
import { parseLinkUrl } from "../../config/options/link-url.ts";
import { hostAndPort } from "../../formats/address.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { hasMeshExtensions } from "../../formats/link-fields.ts";
import type { Random } from "../../ports/random.ts";
import type { Timers } from "../../ports/timers.ts";
import { accountField } from "../../protocol/account-field.ts";
import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";
import { emptyLinkInfo, type LinkInfo } from "../../protocol/server-info.ts";
import { isAddress } from "../../tls/dial-security.ts";
import type { SlotOptions } from "../../wasm/fabric.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";
import type { DialUrl } from "../dialler.ts";
import type { LinkConnect } from "../link-connect.ts";
import type { MissingLink } from "../missing-links.ts";
import type { PeerIdentities } from "../peer-identities.ts";
import { PeerLiveness } from "../peer-liveness.ts";
import { bothStore, haveOwnStores } from "../store-conflict.ts";
import type { UndecidedInterest } from "../undecided-interest.ts";
import { DedicatedAccounts, type DedicatedAccountsDeps } from "./dedicated-accounts.ts";
import {
  directAddress,
  gossipMode,
  gossipOf,
  isAmong,
  isGossiped,
  missingServers,
  readPeerList,
  writePeerList,
} from "./gossip.ts";
import type { ImportGroup } from "./import-group.ts";
import type { AnnouncedServer, RouteDials } from "./route-dials.ts";
import { type IntroductionDeps, RouteIntroduction } from "./route-introduction.ts";
import type { RouteManager, RoutePoolSlot, RouteSession } from "./route-session.ts";
import type { MeshView, RouteDialTarget, RouteNeeds } from "./route-target.ts";
import { RoutedServer } from "./routed-server.ts";

/**
 * Ordinary gossip gets this long to connect a listed server, so that both sides do not dial at
 * once.
 */
const listedServerDelayMillis = 200;
/** A server that dialled this one gets this long to dial the rest of its connections. */
const stalledPoolMillis = 1000;
const requestIdBytes = 11;
/** The maximum pool size for one server, regardless of what it requests. */
const maxPoolSize = 256;

export interface MeshDeps extends IntroductionDeps, DedicatedAccountsDeps {
  /** The part of `ownInfo` that never changes, without the cost of building the rest. */
  readonly own: Pick<LinkInfo, "serverId" | "serverName">;
  readonly random: Random;
  readonly timers: Timers;
  readonly dials: RouteDials;
  readonly identities: PeerIdentities;
  readonly importGroup: ImportGroup;
  readonly silentPeers: SilentPeers;
  /** True if the address is this server's route listener itself, not a proxy in front of it. */
  readonly isOwnListener: (host: string, port: number) => boolean;
  readonly interest: UndecidedInterest;
  /** The slot options that enforce the route permissions. */
  readonly slotOptions: () => Partial<SlotOptions>;
  /** Requests an account. One that is defined by a JWT may be loaded some time later. */
  readonly wantAccount: (name: string) => void;
  /** Called when a server has joined, left or entered lame duck mode. */
  readonly onServersChanged: () => void;
  /** Called when the last route to a server has closed. */
  readonly onServerLost: (serverId: string) => void;
  /** The hash that routes gateway replies to a server of this cluster. */
  readonly hashOf: (serverId: string) => string;
  /** One INFO for each cluster that this server has a gateway to. */
  readonly knownClusters: () => readonly LinkInfo[];
  /**
   * Handles gossip about another cluster. Returns false if this server has no gateway
   * configuration.
   */
  readonly onGateway: (info: LinkInfo) => boolean;
}

export class RouteMesh implements RouteManager, MeshView, AccountListener, Disposable {
  /** Called with the id of the other server, before any further input is read. */
  onRouteClosed: ((server: string) => void) | null = null;
  readonly #deps: MeshDeps;
  readonly #introduction: RouteIntroduction;
  readonly #dedicated: DedicatedAccounts;
  readonly #servers: Map<string, RoutedServer> = new Map();
  #missing: ReadonlyMap<string, AnnouncedServer> = new Map();
  /** The missing servers that have been passed to RouteDials. */
  #dialledMissing: ReadonlySet<string> = new Set();
  readonly #missingTimer = new Timer();
  readonly #stalledTimer = new Timer();
  /** Routes that are gossiped only when they are confirmed. */
  readonly #ungossiped: WeakSet<RouteSession> = new WeakSet();
  #isStopped = false;

  constructor(deps: MeshDeps) {
    this.#deps = deps;
    this.#dedicated = new DedicatedAccounts(deps);
    this.#introduction = new RouteIntroduction(deps, (serverId) =>
      this.#closeAll(closedReason.clusterNameConflict, ({ id }) => id !== serverId),
    );
  }

  get servers(): Iterable<RoutedServer> {
    return this.#servers.values();
  }

  get routes(): readonly RouteSession[] {
    return [...this.#servers.values()].flatMap(({ routes }) => routes);
  }

  /** 0 means no pooling: one connection carries all accounts. */
  get #poolSize(): number {
    return Math.max(0, this.#deps.options().poolSize);
  }

  // --- missing connections

  get routedIds(): readonly string[] {
    return [...this.#servers.keys()];
  }

  /** Servers that are known to be up and lack some or all of their connections. */
  get missing(): readonly MissingLink[] {
    const unrouted = [...this.#missing.values()].map(({ serverName: name, url }) => ({
      name,
      problem: `No route to server ${goQuote(name)} at ${hostAndPort(url)}, although other servers are connected to it`,
    }));
    const incomplete = [...this.#servers.values()].flatMap((server) => {
      const { id, info, shared, routes, poolSize, isLeaving } = server;
      const dedicated = this.needsOf(id)?.accounts.filter((account) => account !== "") ?? [];
      const lacking = poolSize - shared.length + dedicated.length;
      const problem = `Only ${routes.length} of ${routes.length + lacking} route connections to server ${goQuote(info.serverName)} are established`;
      return lacking > 0 && !isLeaving ? [{ name: info.serverName, problem }] : [];
    });
    return [...unrouted, ...incomplete].map((link) => ({ kind: "route", ...link }));
  }

  /** Whether this server redials that one after a disconnect, and why. */
  solicitationOf(serverId: string): "configured" | "learned" | null {
    return this.#deps.dials.solicitationOf(serverId);
  }

  isMissing(serverId: string | null): boolean {
    return serverId === null ? this.#missing.size > 0 : this.#missing.has(serverId);
  }

  isConfirmed(serverId: string): boolean {
    return this.#servers.get(serverId)?.routes.some(({ isProven }) => isProven) === true;
  }

  needsOf(serverId: string): RouteNeeds | null {
    const server = this.#servers.get(serverId);
    if (server === undefined) {
      return null;
    }
    const { routes, hasPool, isComplete } = server;
    const isDialledHere = routes.some(({ isDialled }) => isDialled);
    // The rest is dialled only after the other server has accepted one connection.
    if (!(hasPool && routes.some(({ isProven }) => isProven))) {
      return { accounts: [], isDialledHere };
    }
    const dedicated = this.#dedicated.names.filter(
      (name) => server.ofAccount(name) === undefined && this.#deps.accounts.find(name) !== null,
    );
    return { accounts: isComplete ? dedicated : ["", ...dedicated], isDialledHere };
  }

  /** Called after every change: dials missing connections and sends changed peer lists. */
  #update(): void {
    if (this.#isStopped) {
      return;
    }
    const { dials, own, timers, importGroup } = this.#deps;
    importGroup.update(
      [...this.#servers.values()].filter(sharesImports).map((server) => server.importToken),
    );
    const { serverId } = own;
    const importToken = importGroup.token;
    this.#missing = missingServers(this.#servers, own);
    const peers = writePeerList(this.#servers.values());
    const text = [importToken, ...peers].join();
    for (const server of this.#servers.values()) {
      const route = server.shared.find(({ isProven }) => isProven);
      if (route !== undefined && hasMeshExtensions(server.info) && server.sentPeers !== text) {
        server.sentPeers = text;
        route.sendInfo({ ...emptyLinkInfo, serverId, isPeerList: true, peers, importToken });
      }
    }
    this.#dialledMissing = new Set([...this.#dialledMissing].filter((id) => this.#missing.has(id)));
    if (this.#missing.size > this.#dialledMissing.size) {
      this.#missingTimer.ensure(timers, listedServerDelayMillis, () => this.#dialMissing());
    }
    dials.update();
    const stalled = this.#undialled;
    if (stalled.length > 0) {
      this.#stalledTimer.ensure(timers, stalledPoolMillis, () => this.#dialStalled(stalled));
    }
  }

  /** Servers that lack connections, and that this one has no address to dial at. */
  get #undialled(): readonly RoutedServer[] {
    return [...this.#servers.values()].filter(
      ({ id, isLeaving }) =>
        !isLeaving && this.needsOf(id)?.accounts.length !== 0 && this.solicitationOf(id) === null,
    );
  }

  /**
   * By default, nats-server gives up a connection to a learned address after one failed dial, so
   * this server completes the set.
   */
  #dialStalled(earlier: readonly RoutedServer[]): void {
    for (const { id, info, address } of this.#undialled.filter((one) => earlier.includes(one))) {
      const url = parseLinkUrl(hostAndPort(address), 0);
      if (url !== null) {
        this.#deps.dials.learn(
          { serverId: id, serverName: info.serverName, url },
          gossipMode.normal,
        );
      }
    }
    this.#update();
  }

  #dialMissing(): void {
    for (const server of [...this.#missing.values()].filter(
      ({ serverId }) => !this.#dialledMissing.has(serverId),
    )) {
      this.#deps.dials.learn(server, gossipMode.normal);
    }
    this.#dialledMissing = new Set(this.#missing.keys());
  }

  // --- handshake

  greetingFor({ dialTarget, compression }: RouteSession): LinkInfo {
    const { account = "", gossipMode: mode = gossipMode.normal } = dialTarget ?? {};
    const own = this.#deps.ownInfo();
    const advertised = compression?.advertisedMode ?? own.compression;
    return { ...own, routeAccount: account, gossipMode: mode, compression: advertised };
  }

  connectTo(dialTarget: RouteDialTarget): LinkConnect {
    return this.#introduction.connectTo(dialTarget);
  }

  introduced(route: RouteSession, connect: LinkConnect): void {
    this.#introduction.authenticate(route, connect);
  }

  /** The dialling side sends its INFO after it has chosen the connection's pool index. */
  #greetLate(route: RouteSession, routePoolIndex: number): void {
    if (route.isDialled) {
      route.sendInfo({ ...this.greetingFor(route), routePoolIndex });
    }
  }

  // --- assigning connections to the pool

  join(route: RouteSession, info: LinkInfo): void {
    route.info = info;
    const own = this.#deps.ownInfo();
    if (info.serverId !== own.serverId) {
      route.dialTarget?.target.reached(info, isIndirect(route, info));
    }
    if (info.serverId === own.serverId) {
      this.#metItself(route);
    } else if (
      info.cluster !== "" &&
      !this.#introduction.agreesOnName(info.cluster, info.clusterDynamic, info.serverId)
    ) {
      route.connection.closeFor(closedReason.clusterNameConflict);
    } else if (this.#deps.identities.admits(route, info)) {
      this.#joinOther(route, info, own);
    }
  }

  #joinOther(route: RouteSession, info: LinkInfo, own: LinkInfo): void {
    if (!route.isDialled && info.serverName === own.serverName) {
      route.log("error", `Remote server has a duplicate name: ${goQuote(info.serverName)}`);
      route.connection.closeFor(closedReason.duplicateServerName);
    } else if (haveOwnStores(info, own)) {
      route.isIncompatible = true;
      route.reject(bothStore(info.serverName));
    } else {
      const account = route.isDialled ? (route.dialTarget?.account ?? "") : info.routeAccount;
      if (account === "") {
        this.#joinShared(route, info);
      } else {
        this.#joinForAccount(route, info, account);
      }
    }
  }

  #metItself(route: RouteSession): void {
    const target = route.dialTarget?.target;
    const { ip, host = "", port = 0 } = target?.url ?? {};
    target?.reachedSelf(this.#deps.isOwnListener(ip ?? host, port));
    route.isSurplus = true;
    route.log("debug", "Detected route to self, ignoring");
    route.connection.closeFor(closedReason.duplicateRoute);
  }

  #serverOf(route: RouteSession, info: LinkInfo): RoutedServer {
    const hasPool = this.#poolSize > 0 && info.routePoolSize > 0;
    const wanted = Math.min(Math.max(this.#poolSize, info.routePoolSize), maxPoolSize);
    const poolSize = hasPool ? wanted : 1;
    const known = this.#servers.get(info.serverId);
    known?.growPool(poolSize);
    return known ?? new RoutedServer(info, directAddress(route, info), hasPool, poolSize);
  }

  #joinShared(route: RouteSession, info: LinkInfo): void {
    const server = this.#serverOf(route, info);
    const error = poolIndexError(route, server, info);
    if (error !== null) {
      route.reject(error);
      return;
    }
    // Without a pool, another Midge server's dial competes for the only index, so that simultaneous
    // dials have one winner.
    const unpooled = hasMeshExtensions(info) ? 0 : server.freePoolIndex();
    const requested = server.hasPool ? info.routePoolIndex : unpooled;
    const wanted = route.isDialled ? server.freePoolIndex() : requested;
    const other = server.at(Math.max(wanted, 0));
    if (wanted < 0 || (other !== undefined && !this.#supersedes(route, other))) {
      this.#closeSurplus(route, other);
      return;
    }
    const isFirst = server.shared.length === 0;
    this.#greetLate(route, this.#poolSize > 0 ? wanted : 0);
    const of = server.hasPool ? this.#poolSize : 1;
    const share = wanted < of ? { index: wanted, of } : null;
    this.#admit(route, info, server, { index: wanted, share, account: null }, other);
    if (isFirst) {
      this.#checkPreviousServer(info);
      this.#gossipToOthers(route, info);
      this.#deps.onServersChanged();
    }
  }

  #supersedes(route: RouteSession, other: RouteSession): boolean {
    return supersedes(route, other, this.#deps.own);
  }

  /**
   * Server names are unique, so an earlier server with this name has probably stopped, perhaps
   * without closing its routes.
   */
  #checkPreviousServer({ serverId, serverName }: LinkInfo): void {
    for (const { info, routes } of this.#servers.values()) {
      if (info.serverName === serverName && info.serverId !== serverId) {
        for (const route of routes) {
          route.checkLiveness();
        }
      }
    }
  }

  #joinForAccount(route: RouteSession, info: LinkInfo, name: string): void {
    const server = this.#serverOf(route, info);
    const account = this.#deps.accounts.find(name);
    const other = server.ofAccount(name);
    if (!server.hasPool) {
      route.reject(
        `Not possible to have a dedicated route for account ${goQuote(name)} between those servers`,
      );
    } else if (account === null) {
      this.#deps.wantAccount(name);
      route.reject(`Unable to lookup account ${goQuote(name)}`, closedReason.missingAccount);
    } else if (!this.#dedicated.names.includes(name)) {
      route.reject(`No route for account ${goQuote(name)}`);
    } else if (other !== undefined && !this.#supersedes(route, other)) {
      this.#closeSurplus(route, other);
    } else {
      this.#greetLate(route, 0);
      this.#admit(route, info, server, { index: -1, share: { index: 0, of: 1 }, account }, other);
      this.#gossipToOthers(route, info);
    }
  }

  #admit(
    route: RouteSession,
    info: LinkInfo,
    server: RoutedServer,
    poolSlot: Pick<RoutePoolSlot, "index" | "share" | "account">,
    replaced: RouteSession | undefined,
  ): void {
    const liveness =
      server.routes[0]?.poolSlot?.liveness ?? new PeerLiveness(this.#deps.silentPeers);
    this.#servers.set(server.id, server);
    server.put(route, poolSlot.index, poolSlot.account?.name ?? "");
    const { slotOptions, hashOf } = this.#deps;
    route.admit(info, {
      ...poolSlot,
      isOnly: !server.hasPool,
      slotOptions: slotOptions(),
      hash: hashOf(server.id),
      liveness,
    });
    const whose = poolSlot.account === null ? "" : ` for account "${poolSlot.account.name}"`;
    route.log("debug", `Registering remote route ${goQuote(server.id)}${whose}`);
    if (replaced !== undefined) {
      this.#closeSurplus(replaced, undefined);
    }
    this.#update();
  }

  /**
   * `kept` is the connection that has the pool index. If the other server dialled again, it may
   * have lost that one.
   */
  #closeSurplus(route: RouteSession, kept: RouteSession | undefined): void {
    route.log("debug", `Detected duplicate remote route ${goQuote(route.info.serverId)}`);
    if (route.isDialled) {
      kept?.probe();
    } else {
      kept?.checkLiveness();
    }
    route.isSurplus = true;
    route.connection.closeFor(closedReason.duplicateRoute);
  }

  // --- after the handshake

  proven(route: RouteSession): void {
    const { dialTarget, info } = route;
    const { dials } = this.#deps;
    const server = this.#servers.get(info.serverId);
    dialTarget?.target.established(dialTarget.account);
    if (this.#ungossiped.delete(route)) {
      this.#gossipToOthers(route, info);
    }
    if (route.poolSlot?.index === 0) {
      // Gossip on an earlier connection may have been lost, for example because the peer closed
      // that one as a duplicate.
      for (const cluster of this.#deps.knownClusters()) {
        route.sendInfo(cluster);
      }
    }
    if (server?.routes.every((other) => other === route || !other.isProven)) {
      dials.forgetFormer(info.serverId, info.serverName);
      dials.dialNow();
    }
    if (server !== undefined && dialTarget?.target.isBalanced === true) {
      // The rest of the pool is dialled directly, because a load balancer picks any server.
      const url = { ...dialTarget.url, host: server.address.host, port: server.address.port };
      const { ip: _resolved, ...direct }: DialUrl = url;
      dials.learn(
        { serverId: server.id, serverName: info.serverName, url: direct },
        gossipMode.normal,
      );
    }
    this.#update();
  }

  onError(text: string): void {
    this.#deps.identities.onError(text);
  }

  interest(route: RouteSession, line: string): boolean {
    return this.#deps.interest.take(route, line);
  }

  onInfo(route: RouteSession, info: LinkInfo): void {
    const server = this.#servers.get(route.info.serverId);
    if (info.isPeerList) {
      if (server !== undefined) {
        server.peers = readPeerList(info.peers);
        server.importToken = info.importToken;
        this.#update();
      }
    } else if (info.routeAccountRequestId !== "") {
      this.#moveToDedicated(route, info);
    } else if (info.gateway !== "") {
      if (!this.#deps.onGateway(info)) {
        const text = `Received information about gateway ${goQuote(info.gateway)} from ${goQuote(route.info.serverId)}`;
        route.log("error", `${text}, but gateway is not configured`);
      }
    } else if (info.serverId !== route.info.serverId) {
      this.#learn(info);
    } else if (info.lameDuckMode) {
      if (server !== undefined) {
        server.isLeaving = true;
        this.#update();
        this.#deps.onServersChanged();
      }
    } else {
      // The peer's permissions may have widened, so advertise all interest again.
      route.info = { ...route.info, import: info.import, export: info.export };
      route.sendInterest();
    }
  }

  /** Gossip announces a server that has just connected to a peer: it is dialled at once. */
  #learn(info: LinkInfo): void {
    const { options, own, dials } = this.#deps;
    const { serverId, serverName, routeAccount: account } = info;
    const server = this.#servers.get(serverId);
    const isRouted = account === "" ? server !== undefined : server?.ofAccount(account);
    const isOurs = account === "" || this.#dedicated.names.includes(account);
    const url = parseLinkUrl(info.ip, info.port);
    if (serverId === own.serverId || isRouted || !isOurs || url === null || url.host === "") {
      return;
    }
    if (isAmong(options().routes, info, url)) {
      dials.dialNow();
    } else {
      dials.learn({ serverId, serverName, url }, info.gossipMode);
    }
  }

  /** Announces the server of a new connection to the other servers. */
  #gossipToOthers(added: RouteSession, info: LinkInfo): void {
    if (!isGossiped(added, info)) {
      return;
    }
    const account = added.poolSlot?.account?.name ?? "";
    // A routed server still refuses a dedicated route for an account that it does not list.
    const mayBeRefused = added.isDialled && (account !== "" || added.dialTarget?.target.isRefusing);
    if (!added.isProven && mayBeRefused) {
      // Two servers that it refuses would make each other dial it again without any delay.
      this.#ungossiped.add(added);
      return;
    }
    for (const server of this.#servers.values()) {
      const advertised = server.ofAccount(account) ?? server.shared[0];
      if (server.id !== info.serverId && advertised && (account === "" || server.hasPool)) {
        advertised.sendInfo(gossipOf(added, info, this.solicitationOf(server.id) === "configured"));
      }
    }
  }

  #moveToDedicated(route: RouteSession, request: LinkInfo): void {
    if (request.routeAccount !== "") {
      this.#dedicated.move(request.routeAccount, this.#pooled);
      route.sendInfo({ ...request, routeAccount: "" });
      this.#update();
    }
  }

  /** The shared pool connections, which do not carry accounts that have dedicated routes. */
  get #pooled(): readonly RouteSession[] {
    return this.routes.filter(({ poolSlot }) => poolSlot?.account === null && !poolSlot.isOnly);
  }

  // --- lame duck mode and reloads

  /** Announces lame duck mode, so that the other servers stop advertising this one to clients. */
  leave(): void {
    for (const { shared } of this.#servers.values()) {
      shared[0]?.sendInfo({ ...this.#deps.ownInfo(), lameDuckMode: true });
    }
  }

  /** Gives these accounts dedicated routes, and asks the other servers to do the same. */
  dedicateRoutes(accounts: readonly string[]): void {
    const id = this.#deps.random.bytes(requestIdBytes).toHex();
    for (const account of accounts) {
      for (const { shared, hasPool } of this.#servers.values()) {
        if (hasPool) {
          shared[0]?.sendInfo(requestToMove(account, this.#deps.ownInfo(), id));
        }
      }
      this.#dedicated.move(account, this.#pooled);
    }
    this.#update();
  }

  /**
   * Closes all routes so that they reconnect, because the options negotiated for them have changed.
   */
  renew(): void {
    this.#dedicated.apply();
    this.#closeAll(closedReason.routeRemoved, () => true);
  }

  /**
   * JetStream may have been enabled here. Closes the routes whose peers now conflict; they are
   * rejected when they reconnect.
   */
  checkStoreConflicts(): void {
    if (this.#servers.size > 0) {
      const own = this.#deps.ownInfo();
      this.#closeAll(closedReason.routeRemoved, ({ info }) => haveOwnStores(info, own));
    }
  }

  /** Closes the connections to servers whose route URLs were removed from the configuration. */
  forget(urls: readonly LinkUrl[]): void {
    const ids = this.#deps.dials.unconfigure(urls);
    this.#closeAll(closedReason.routeRemoved, ({ id }) => ids.includes(id));
  }

  #closeAll(reason: ClosedReason, isMeant: (server: RoutedServer) => boolean): void {
    for (const { routes } of [...this.#servers.values()].filter(isMeant)) {
      for (const { connection } of routes) {
        connection.closeFor(reason);
      }
    }
  }

  // --- accounts being opened and closed

  onAccountOpened(account: Account): void {
    const { fabric, interest } = this.#deps;
    const isDedicated = this.#dedicated.has(account);
    fabric.links.setDedicatedRoute(account.index, isDedicated);
    for (const { connection } of interest.opened(account, accountField(account.name))) {
      // The peer sent more interest than could be buffered, so it must reconnect and send it again.
      connection.closeFor(closedReason.routeRemoved);
    }
    if (isDedicated) {
      this.#update();
    }
  }

  onAccountClosing(account: Account): void {
    const routeAt = (slot: SlotIndex): RouteSession | null =>
      this.routes.find(({ connection }) => connection.slot === slot) ?? null;
    this.#deps.interest.closing(account, accountField(account.name), routeAt);
  }

  // --- closing

  left(route: RouteSession): void {
    this.#deps.interest.forget(route);
    const { dialTarget, poolSlot, isProven, isSurplus, isIncompatible } = route;
    if (dialTarget !== null && !isProven) {
      const why = isIncompatible ? "unsuited" : "rejected";
      dialTarget.target.abandoned(dialTarget.account, isSurplus ? "duplicate" : why);
    }
    const server = this.#servers.get(route.info.serverId);
    if (server?.remove(route)) {
      this.onRouteClosed?.(server.id);
      // If the server's machine has rebooted, its other connections are dead too.
      for (const other of server.routes) {
        other.probe();
      }
      // The last list may have been lost with this connection.
      server.sentPeers = "";
      if (server.routes.length === 0) {
        this.#servers.delete(server.id);
        this.#deps.onServerLost(server.id);
        this.#deps.onServersChanged();
      }
      if (isProven) {
        this.#deps.dials.lost(server.id, poolSlot?.account?.name ?? "");
      }
    }
    if (dialTarget !== null || poolSlot !== null) {
      this.#update();
    }
  }

  /** Stops dialling. Open connections end with the broker. */
  [Symbol.dispose](): void {
    this.#isStopped = true;
    this.#missingTimer.close();
    this.#stalledTimer.close();
    this.#deps.importGroup[Symbol.dispose]();
    this.#deps.dials[Symbol.dispose]();
  }
}

/**
 * nats-server applies imports to its own copy of a hub's message. A server that rejects this one
 * is admitted for a moment at each attempt, but passes nothing on.
 */
function sharesImports({ info, routes }: RoutedServer): boolean {
  const isAccepted = ({ isProven, isDialled }: RouteSession): boolean => isProven || !isDialled;
  return !info.go.startsWith("go") && routes.some(isAccepted);
}

/** True if the server that answered listens on another address than the one that was dialled. */
function isIndirect(route: RouteSession, info: LinkInfo): boolean {
  const { ip, host = "", port } = route.dialTarget?.target.url ?? {};
  const direct = directAddress(route, info);
  return direct.port !== port || (isAddress(direct.host) && direct.host !== (ip ?? host));
}

/** Validates the pool index, which only the dialling side may choose. */
function poolIndexError(route: RouteSession, server: RoutedServer, info: LinkInfo): string | null {
  const { routePoolIndex: index } = info;
  if (!server.hasPool) {
    return null;
  }
  if (route.isDialled) {
    return index === 0 ? null : `Route pool index should not be set but is set to ${index}`;
  }
  return index >= 0 && index < server.poolSize
    ? null
    : `Invalid route pool index: ${index} - pool size is ${info.routePoolSize}`;
}

/**
 * Whether `added` replaces `existing`, a connection to the same server that has the pool index
 * which `added` asks for. Both servers must reach the same decision: if each closed a different
 * connection, both would be lost.
 */
function supersedes(added: RouteSession, existing: RouteSession, own: MeshDeps["own"]): boolean {
  if (added.isDialled) {
    // The other server has not been sent an INFO on it, so it can be closed without any effect
    // there.
    return false;
  }
  const ordersDials = hasMeshExtensions(added.info);
  const { serverId, routePoolSize, routeAccount } = added.info;
  if (existing.provenMillis === null) {
    // Both servers dialled at once. The connection dialled by the server with the lower id wins.
    // nats-server always keeps the connection that it dialled, so this
    // server yields to it.
    return existing.isDialled && (!ordersDials || serverId < own.serverId);
  }
  // The other server requests a pool index only if that index is free on its side when it receives
  // our INFO. If it had confirmed the existing connection before then, it has lost that connection
  // since.
  const requestsIndexAfterInfo = ordersDials || (routePoolSize > 0 && routeAccount === "");
  return requestsIndexAfterInfo && existing.provenMillis < added.connection.startMillis;
}

/** Builds the INFO that asks another server to give the account a dedicated route too. */
function requestToMove(account: string, own: LinkInfo, id: string): LinkInfo {
  const { host, port, version, go, maxPayload, routePoolSize } = own;
  const server = { host, port, version, go, maxPayload, routePoolSize };
  return { ...emptyLinkInfo, ...server, routeAccount: account, routeAccountRequestId: id };
}
