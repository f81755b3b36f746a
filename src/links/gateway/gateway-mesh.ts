// Manages this server's gateways: one outbound connection to each other cluster, and the inbound
// connections from them. Clusters that are not configured are discovered through gossip from other
// clusters and from the servers of this one.

import type { Account } from "../../accounts/account.ts";
import type { SecretMatch } from "../../auth/hash-checks.ts";
import { digestToken } from "../../base/ids.ts";
import { utf8Bytes } from "../../base/text.ts";
import type { AccountListener } from "../../broker/broker.ts";
import type { GatewayOptions } from "../../config/options/gateway-options.ts";
import type { DialTlsOptions, LinkUrl } from "../../config/options/link-options.ts";
import { hostAndPort } from "../../formats/address.ts";
import { goQuote } from "../../formats/go-quote.ts";
import type { Crypto } from "../../ports/crypto.ts";
import { accountField } from "../../protocol/account-field.ts";
import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";
import { emptyLinkInfo, type LinkInfo } from "../../protocol/server-info.ts";
import { violation } from "../../protocol/violation.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";
import { emptyLinkConnect, type LinkConnect } from "../link-connect.ts";
import { type MissingLink, MissingLinkLog } from "../missing-links.ts";
import type { PeerIdentities } from "../peer-identities.ts";
import { areRivalGroups, gatewayStoreConflict } from "../store-conflict.ts";
import type { UndecidedInterest } from "../undecided-interest.ts";
import type { GatewayDialTarget, GatewayManager, GatewaySession } from "./gateway-session.ts";
import { type ClusterDialDeps, type ClusterOwner, RemoteCluster } from "./remote-cluster.ts";
import type { SystemGateway } from "./system-gateway.ts";

/** Further discovered clusters are ignored. */
const maxClusters = 1024;

export const gatewayCommand = {
  /** Announces another cluster. */
  gossip: 1,
  /** The complete interest of an account follows. */
  interestBegins: 2,
  interestComplete: 3,
} as const;

export interface GatewayMeshDeps {
  readonly dials: ClusterDialDeps;
  readonly crypto: Pick<Crypto, "sha256">;
  /** Returns the current options. */
  readonly options: () => GatewayOptions;
  /** The INFO that this server sends. */
  readonly ownInfo: () => LinkInfo;
  /** Authenticates an inbound connection. */
  readonly isWelcome: (gateway: GatewaySession, connect: LinkConnect) => SecretMatch;
  /**
   * Whether a server of this cluster has the name. Server names must be unique across all clusters.
   */
  readonly isOwnName: (serverName: string) => boolean;
  /**
   * Starts dialling the second connection of an outbound gateway. Returns null if there is no
   * system account.
   */
  readonly dialSystem: (gateway: GatewaySession, cluster: RemoteCluster) => SystemGateway | null;
  readonly identities: PeerIdentities;
  readonly interest: UndecidedInterest;
  /** Receives the other clusters, ordered by round-trip time. */
  readonly onNearest: (clusters: readonly string[]) => void;
  /** Called when an outbound gateway connection has been established. */
  readonly onConnected: () => void;
  /** Sends an INFO to the other servers of this cluster. */
  readonly gossipToCluster: (info: LinkInfo) => void;
}

const length = 6;

export class GatewayMesh implements GatewayManager, ClusterOwner, AccountListener, Disposable {
  readonly #deps: GatewayMeshDeps;
  readonly #clusters: Map<string, RemoteCluster> = new Map();
  readonly #inbound: Set<GatewaySession> = new Set();
  /** The second connections of the inbound gateways, and those of the outbound ones by cluster. */
  readonly #systemInbound: Set<GatewaySession> = new Set();
  readonly #systemOutbound: Map<string, SystemGateway> = new Map();
  readonly #missingLog: MissingLinkLog;
  #isStopped = false;
  #nearest = "";

  constructor(deps: GatewayMeshDeps) {
    this.#deps = deps;
    this.#missingLog = new MissingLinkLog(deps.dials, () => this.missing);
  }

  /** The connections that carry messages to other clusters. */
  get outbound(): readonly GatewaySession[] {
    return [...this.#clusters.values()].flatMap(({ session }) =>
      session?.isRegistered ? [session] : [],
    );
  }

  /** The connections that carry messages from other clusters. */
  get inbound(): readonly GatewaySession[] {
    return [...this.#inbound];
  }

  /** Clusters that have a gateway to this server, while this server has none to them. */
  get missing(): readonly MissingLink[] {
    const names = new Set(this.inbound.map(({ cluster }) => cluster));
    const isReached = (name: string): boolean =>
      name === this.#deps.options().name ||
      this.#clusters.get(name)?.session?.isRegistered === true;
    return [...names]
      .filter((name) => !isReached(name))
      .map((name) => ({
        kind: "gateway",
        name,
        problem: `No outbound gateway to cluster ${goQuote(name)}, although it is connected to this server`,
      }));
  }

  clusterNamed(name: string): RemoteCluster | undefined {
    return this.#clusters.get(name);
  }

  start(): void {
    const { name: own, gateways } = this.#deps.options();
    for (const { name, urls } of gateways) {
      if (name !== own) {
        this.#add(name, urls).dial();
      }
    }
  }

  #add(name: string, configured: readonly LinkUrl[]): RemoteCluster {
    const { dials, crypto } = this.#deps;
    const cluster = new RemoteCluster(
      dials,
      this,
      { name, hash: gatewayHash(name, crypto) },
      configured,
    );
    this.#clusters.set(name, cluster);
    return cluster;
  }

  // --- authentication

  greetingFor(): LinkInfo {
    return this.#deps.ownInfo();
  }

  #connectTo({ name, url }: GatewayDialTarget): LinkConnect {
    const { ownInfo, options } = this.#deps;
    const { serverId, gateway } = ownInfo();
    const login = url.user === "" ? options().login : url;
    return {
      ...emptyLinkConnect,
      name: serverId,
      gateway,
      tlsRequired: dialTlsOf(options(), name) !== null,
      user: login?.user ?? "",
      password: login?.password ?? "",
    };
  }

  introduced(gateway: GatewaySession, connect: LinkConnect): void {
    const welcome = this.#deps.isWelcome(gateway, connect);
    gateway.whenAuthenticated(welcome, () => this.#checkConnect(gateway, connect));
  }

  #checkConnect(gateway: GatewaySession, { gateway: name }: LinkConnect): void {
    if (name === "") {
      gateway.reject(violation.gatewayPort.text, closedReason.wrongPort);
    } else if (this.#isUnknownCluster(name)) {
      this.#turnAway(gateway, name);
    }
  }

  #turnAway(gateway: GatewaySession, name: string): void {
    const advertised = `Connection to gateway ${goQuote(this.#deps.options().name)} rejected`;
    const text = `Rejecting connection from gateway ${goQuote(name)}`;
    gateway.reject(text, closedReason.wrongGateway, advertised);
  }

  #isUnknownCluster(name: string): boolean {
    return this.#deps.options().rejectsUnknown && !this.#clusters.has(name);
  }

  // --- registering connections

  join(gateway: GatewaySession, info: LinkInfo): void {
    const { dialTarget } = gateway;
    if (dialTarget !== null && !this.#isMeant(gateway, info)) {
      return;
    }
    if (
      info.serverId !== this.#deps.ownInfo().serverId &&
      !this.#deps.identities.admits(gateway, info)
    ) {
      return;
    }
    const cluster = this.#clusters.get(gateway.cluster);
    const conflict = gatewayStoreConflict(info, this.#deps.ownInfo());
    if (this.#deps.isOwnName(info.serverName)) {
      gateway.log("error", `Remote server has a duplicate name: ${goQuote(info.serverName)}`);
      gateway.connection.closeFor(closedReason.duplicateServerName);
    } else if (conflict !== null) {
      this.#rejectStore(gateway, info, conflict);
    } else if (dialTarget === null) {
      this.#receive(gateway, info);
    } else if (gateway.isSystemGateway) {
      this.#systemOutbound.get(dialTarget.name)?.join(gateway, info, this.#connectTo(dialTarget));
    } else if (cluster?.session === gateway) {
      gateway.enter(info, this.#connectTo(dialTarget));
      cluster.connected(gateway);
      this.#deps.onConnected();
      this.measured();
      this.#learnServers(cluster, info);
      this.#announce(cluster);
      this.#dialSystem(gateway)?.suspendGateway();
    } else {
      gateway.connection.closeFor(closedReason.wrongGateway);
    }
    this.#missingLog.update();
  }

  #rejectStore(gateway: GatewaySession, info: LinkInfo, conflict: string): void {
    const own = this.#deps.ownInfo();
    const isRival = areRivalGroups(own.streamGroup, info.streamGroup);
    if (isRival) {
      this.#deps.identities.meetRivalGateway(info);
      if (gateway.dialTarget !== null) {
        // The other cluster must learn of the conflict too, even if it does not dial this one.
        gateway.introduce(this.#connectTo(gateway.dialTarget));
      }
    }
    gateway.isIncompatible = !(isRival && (own.isGroupEmpty || info.isGroupEmpty));
    gateway.reject(conflict);
  }

  /**
   * Gives a gateway that may carry Raft frames its second connection. Returns null if nothing was
   * dialled.
   */
  #dialSystem(gateway: GatewaySession): SystemGateway | null {
    const { takesSystemGateway, hasReplicas } = gateway.info;
    const cluster = this.#clusters.get(gateway.cluster);
    const isWanted = takesSystemGateway && (hasReplicas || this.#deps.ownInfo().hasReplicas);
    if (!isWanted || !cluster || this.#systemOutbound.has(cluster.name) || this.#isStopped) {
      return null;
    }
    const system = this.#deps.dialSystem(gateway, cluster);
    if (system !== null) {
      this.#systemOutbound.set(cluster.name, system);
    }
    return system;
  }

  /** Checks that the peer belongs to the cluster that was dialled, and rejects it otherwise. */
  #isMeant(gateway: GatewaySession, info: LinkInfo): boolean {
    const wanted = gateway.cluster;
    if (info.gateway === "") {
      const text = `Attempt to connect to gateway ${goQuote(wanted)} using wrong port`;
      gateway.reject(text, closedReason.wrongPort);
    } else if (info.gateway !== wanted) {
      const { name } = this.#deps.options();
      gateway.reject(
        `Failing connection to gateway ${goQuote(wanted)}, remote gateway name is ${goQuote(info.gateway)}`,
        closedReason.wrongGateway,
        `Connection from ${goQuote(name)} rejected, wanted to connect to ${goQuote(wanted)}, this is ${goQuote(info.gateway)}`,
      );
    }
    return info.gateway === wanted;
  }

  #receive(gateway: GatewaySession, info: LinkInfo): void {
    if (this.#isUnknownCluster(info.gateway)) {
      this.#turnAway(gateway, info.gateway);
      return;
    }
    const partners = gateway.isSystemGateway ? this.#inbound : this.#systemInbound;
    const partner = [...partners].findLast((other) => other.info.serverId === info.serverId);
    if (partner !== undefined) {
      gateway.pairWith(partner);
    }
    if (gateway.isSystemGateway) {
      this.#systemInbound.add(gateway);
      gateway.receive(info);
      return;
    }
    this.#inbound.add(gateway);
    gateway.receive(info);
    this.learn(info);
    // Only clusters that are up are announced. Servers would otherwise teach each other a retired
    // one after every restart.
    for (const cluster of this.#clusters.values()) {
      const isUp = cluster.session?.isRegistered === true || this.hasInbound(cluster);
      if (cluster.name !== info.gateway && isUp) {
        gateway.sendInfo(this.#gossipOf(cluster, this.#deps.ownInfo().serverId));
      }
    }
  }

  /** Clusters that connected before this one was known have not been notified of it. */
  #announce(cluster: RemoteCluster): void {
    for (const gateway of this.inbound.filter((other) => other.cluster !== cluster.name)) {
      gateway.sendInfo(this.#gossipOf(cluster, this.#deps.ownInfo().serverId));
    }
  }

  // --- later INFO messages

  onInfo(gateway: GatewaySession, info: LinkInfo): void {
    const { gatewayCommand: command } = info;
    const cluster = this.#clusters.get(gateway.cluster);
    if (!gateway.isDialled || cluster === undefined) {
      return;
    }
    if (command === gatewayCommand.gossip && info.gateway !== "" && info.gateway !== cluster.name) {
      if (!this.#isUnknownCluster(info.gateway)) {
        this.learn(info);
      }
    } else if (this.#isMeant(gateway, info)) {
      if (command === 0) {
        this.#learnServers(cluster, info);
      } else if (command > gatewayCommand.interestComplete) {
        gateway.log(
          "warn",
          `Received unknown command ${command} from gateway ${goQuote(cluster.name)}`,
        );
      }
    }
  }

  /**
   * Updates the remote cluster's server URLs and passes them on, because the other servers of this
   * cluster must reach it too.
   */
  #learnServers(cluster: RemoteCluster, info: LinkInfo): void {
    if (info.gatewayUrls.length > 0) {
      cluster.learn(info.gatewayUrls, true);
    }
    this.#deps.gossipToCluster(this.#gossipForCluster(cluster));
  }

  /**
   * Another server announces a cluster, or a server of that cluster has connected: it is dialled
   * now if there is no gateway to it.
   */
  learn({ gateway: name, gatewayUrls }: LinkInfo): void {
    if (name === this.#deps.options().name || this.#isStopped) {
      return;
    }
    const known = this.#clusters.get(name);
    if (known !== undefined) {
      known.learn(gatewayUrls, false);
      known.dialNow();
      return;
    }
    if (this.#clusters.size >= maxClusters) {
      return;
    }
    const cluster = this.#add(name, []);
    cluster.learn(gatewayUrls, false);
    if (cluster.urls.length === 0) {
      this.forget(cluster);
    } else {
      cluster.dial();
    }
  }

  /** The gossip for a server that has joined this cluster: one INFO per outbound gateway. */
  knownClusters(): readonly LinkInfo[] {
    return this.outbound
      .flatMap(({ cluster }) => this.#clusters.get(cluster) ?? [])
      .map((cluster) => this.#gossipForCluster(cluster));
  }

  /**
   * The ID gets a prefix, because older servers would take an INFO with a real server ID for a new
   * route.
   */
  #gossipForCluster(cluster: RemoteCluster): LinkInfo {
    const { serverId, serverName } = this.#deps.ownInfo();
    return { ...this.#gossipOf(cluster, `GW${serverId}`), serverName };
  }

  #gossipOf({ name, urls }: RemoteCluster, serverId: string): LinkInfo {
    return {
      ...emptyLinkInfo,
      serverId,
      gateway: name,
      gatewayUrls: urls,
      gatewayCommand: gatewayCommand.gossip,
    };
  }

  /** Resends INFO on inbound gateways, after servers joined or left this cluster. */
  renewGreeting(): void {
    for (const gateway of this.#inbound) {
      gateway.sendInfo(this.#deps.ownInfo());
    }
  }

  onError(text: string): void {
    this.#deps.identities.onError(text);
  }

  interest(gateway: GatewaySession, line: string): boolean {
    return this.#deps.interest.take(gateway, line);
  }

  // --- accounts being opened and closed

  onAccountOpened(account: Account): void {
    for (const { connection } of this.#deps.interest.opened(account, accountField(account.name))) {
      // The peer sent more interest than could be buffered, so it must reconnect and send it again.
      connection.closeFor(closedReason.protocolViolation);
    }
  }

  onAccountClosing(account: Account): void {
    const gatewayAt = (slot: SlotIndex): GatewaySession | null =>
      this.outbound.find(({ connection }) => connection.slot === slot) ?? null;
    this.#deps.interest.closing(account, accountField(account.name), gatewayAt);
  }

  measured(): void {
    const distance = ({ connection }: GatewaySession): number => connection.roundTripMillis;
    const nearest = this.outbound.toSorted((one, other) => distance(one) - distance(other));
    const names = nearest.map(({ cluster }) => cluster);
    if (names.join(" ") !== this.#nearest) {
      this.#nearest = names.join(" ");
      this.#deps.onNearest(names);
    }
  }

  /** Whether that cluster shares a JetStream meta group with this one. */
  sharesStreams(cluster: string): boolean {
    const all = [...this.outbound, ...this.#inbound];
    return all.some((gateway) => gateway.cluster === cluster && gateway.info.hasReplicas);
  }

  /**
   * Whether that cluster is known not to share the meta group. Nothing is known about it while no
   * gateway is connected.
   */
  keepsOwnStreams(cluster: string): boolean {
    const all = [...this.outbound, ...this.#inbound];
    return all.some((gateway) => gateway.cluster === cluster) && !this.sharesStreams(cluster);
  }

  /**
   * JetStream may have been enabled here. Closes the gateways whose peers now conflict; they are
   * rejected when they reconnect. The others may now need their second connection.
   */
  checkStoreConflicts(): void {
    const own = this.#deps.ownInfo();
    for (const { info, connection } of [...this.outbound, ...this.#inbound]) {
      if (gatewayStoreConflict(info, own) !== null) {
        connection.closeFor(closedReason.protocolViolation);
      }
    }
    for (const gateway of this.outbound) {
      this.#dialSystem(gateway);
    }
  }

  /**
   * One address for each configured cluster without an outbound gateway. Before dialling starts,
   * that is all of them.
   */
  get unreached(): readonly string[] {
    const { name: own, gateways } = this.#deps.options();
    const isReached = (name: string): boolean =>
      this.#clusters.get(name)?.session?.isRegistered === true;
    return gateways
      .filter(({ name }) => name !== own && !isReached(name))
      .flatMap(({ urls }) => urls.slice(0, 1).map(hostAndPort));
  }

  // --- closing

  hasInbound({ name }: RemoteCluster): boolean {
    return this.inbound.some(({ cluster }) => cluster === name);
  }

  forget(cluster: RemoteCluster): void {
    cluster[Symbol.dispose]();
    this.#clusters.delete(cluster.name);
  }

  left(gateway: GatewaySession, reason: ClosedReason): void {
    this.#deps.interest.forget(gateway);
    this.#systemInbound.delete(gateway);
    if (gateway.isDialled && gateway.isSystemGateway) {
      this.#systemOutbound.get(gateway.cluster)?.left(gateway, reason);
    }
    if (this.#inbound.delete(gateway)) {
      // If the machine at the other end has rebooted, the outbound connection may be dead too.
      this.outbound.find((other) => other.cluster === gateway.cluster)?.probe();
    }
    const cluster = this.#clusters.get(gateway.dialTarget?.name ?? "");
    if (cluster?.session === gateway) {
      cluster.session = null;
      this.#systemOutbound.get(cluster.name)?.left(gateway, reason);
      this.#systemOutbound.delete(cluster.name);
      this.measured();
      if (!this.#isStopped) {
        cluster.dialAgain(gateway.isIncompatible);
      }
    }
    this.#missingLog.update();
  }

  /** Stops dialling. Open connections end with the broker. */
  [Symbol.dispose](): void {
    this.#isStopped = true;
    this.#missingLog[Symbol.dispose]();
    for (const dialling of [...this.#clusters.values(), ...this.#systemOutbound.values()]) {
      dialling[Symbol.dispose]();
    }
  }
}

/** Returns null if that cluster is dialled without TLS. */
export function dialTlsOf(
  { gateways, tls }: GatewayOptions,
  cluster: string,
): DialTlsOptions | null {
  return gateways.find(({ name }) => name === cluster)?.tls ?? tls;
}

/**
 * Computes the six-character hash of a cluster name or server ID that routes replies across
 * gateways. It is the same on every server.
 */
export function gatewayHash(name: string, crypto: Pick<Crypto, "sha256">): string {
  return digestToken(crypto.sha256(utf8Bytes(name)), length);
}
