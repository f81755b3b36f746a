// Composes the route listener, the dials and the route mesh of a server, applies reloads to them,
// and builds the INFO that other servers of the cluster receive.

import type { AccountRegistry } from "../accounts/account-registry.ts";
import { makeNonce } from "../auth/authenticator.ts";
import { CurrentPassword } from "../auth/password.ts";
import type { Broker } from "../broker/broker.ts";
import type { Connection } from "../broker/connection/connection.ts";
import { type PermissionSet, PermissionSets } from "../broker/session/permission-sets.ts";
import { sameValue } from "../config/diff/same-value.ts";
import { type ClusterOptions, defaultClusterOptions } from "../config/options/cluster-options.ts";
import type { LinkUrl } from "../config/options/link-options.ts";
import type { Options } from "../config/options/options.ts";
import { addressOf, hostAndPort } from "../formats/address.ts";
import { probedValues } from "../formats/protocol-level.ts";
import { isPublicAddress } from "../formats/public-address.ts";
import type { Host } from "../ports/host.ts";
import type { Socket, SocketHandlers } from "../ports/network.ts";
import type { TlsSession } from "../ports/tls-session.ts";
import type { ServerInfo } from "../protocol/server-info.ts";
import {
  emptyLinkInfo,
  type JetStreamInfo,
  type LinkInfo,
  linkProtocol,
} from "../protocol/server-info.ts";
import { acceptMeshPeer, meshDialler } from "../tls/mesh-security.ts";
import type { ServerTls } from "../tls/server-tls.ts";
import type { SlotOptions } from "../wasm/fabric.ts";
import { LinkCompression } from "./compression/link-compression.ts";
import { LinkListener } from "./link-listener.ts";
import { authenticateServer, type MeshLoginRules, reauthenticateServer } from "./mesh-login.ts";
import { MissingLinkLog } from "./missing-links.ts";
import type { PeerIdentities } from "./peer-identities.ts";
import type { ClusterName } from "./route/cluster-name.ts";
import { isLoopback } from "./route/gossip.ts";
import { ImportGroup } from "./route/import-group.ts";
import { RouteDials } from "./route/route-dials.ts";
import { RouteMesh } from "./route/route-mesh.ts";
import { routePermissions } from "./route/route-permissions.ts";
import { RouteSession } from "./route/route-session.ts";
import type { RouteDialTarget } from "./route/route-target.ts";
import { subjectListsJson } from "./subject-lists.ts";
import { UndecidedInterest } from "./undecided-interest.ts";

export interface ClusterDeps {
  readonly id: string;
  readonly host: Host;
  readonly broker: Broker;
  readonly tls: ServerTls;
  readonly accounts: AccountRegistry;
  readonly name: ClusterName;
  readonly options: () => Options;
  /** The INFO that this server sends to clients. */
  readonly serverInfo: () => ServerInfo;
  /** This server's own client URLs, for TCP and WebSocket. */
  readonly ownUrls: () => ConnectUrls;
  /** This server's own leaf node URLs, if they may be advertised. */
  readonly leafnodeUrls: () => readonly string[];
  /** Called when the content of the client INFO has changed. */
  readonly onChanged: () => void;
  /** Requests an account. One that is defined by a JWT may be loaded some time later. */
  readonly wantAccount: (name: string) => void;
  /** Called when a server has joined or left the cluster. */
  readonly onServersChanged: () => void;
  /** Called when the last route to a server has closed. */
  readonly onServerLost: (serverId: string) => void;
  /** Whether this server runs JetStream with other servers. */
  readonly isJetStreamMember: () => boolean;
  readonly onImportGroupRenamed: (isNew: boolean) => void;
  readonly identities: PeerIdentities;
  readonly gateways: GatewayGossip;
  readonly stores: () => JetStreamInfo;
}

/** The gateway information that the servers of a cluster exchange over routes. */
export interface GatewayGossip {
  /** This server's gateway URL, or "". */
  readonly url: string;
  hashOf(serverId: string): string;
  /** Returns false if this server has no gateway configuration. */
  onGossip(info: LinkInfo): boolean;
  /** One INFO for each cluster that this server has a gateway to. */
  knownClusters(): readonly LinkInfo[];
  neighboursChanged(): void;
}

export interface ConnectUrls {
  readonly clients: readonly string[];
  readonly websockets: readonly string[];
}

export class Cluster {
  readonly mesh: RouteMesh;
  readonly importGroup: ImportGroup;
  /** Counts the times that a server has joined or left. */
  serverChanges = 0;
  readonly #deps: ClusterDeps;
  readonly #dials: RouteDials;
  readonly #missingLog: MissingLinkLog;
  readonly #permissionSets: PermissionSets;
  #permissions: PermissionSet | null = null;
  readonly #listener: LinkListener;
  /** Whether the URLs of other servers have ever been advertised to clients. */
  #hasAdvertisedPeers = false;
  #isStopped = false;
  readonly #password = new CurrentPassword();

  constructor(deps: ClusterDeps) {
    const { host, broker, accounts, name } = deps;
    this.#deps = deps;
    this.#permissionSets = new PermissionSets(broker.fabric);
    this.#listener = new LinkListener("route", {
      host,
      broker,
      serverOptions: deps.options,
      options: () => deps.options().cluster ?? defaultClusterOptions,
    });
    this.#missingLog = new MissingLinkLog(host, () => this.mesh.missing);
    this.#dials = new RouteDials({
      ...host,
      network: meshDialler(host, deps.tls, {
        kind: "route",
        tls: () => this.#options.tls,
        configured: () => this.#options.routes,
      }),
      options: deps.options,
      resolver: host.network,
      mesh: () => this.mesh,
      onProgress: () => this.#missingLog.update(),
      onPrivate: () => this.reauthenticate(),
      open: (socket, dialTarget) => this.#open(socket, dialTarget, null),
    });
    this.importGroup = new ImportGroup({
      ...host,
      serverId: deps.id,
      clusterName: () => name.text,
      isJetStreamMember: deps.isJetStreamMember,
      onRenamed: deps.onImportGroupRenamed,
    });
    this.mesh = new RouteMesh({
      importGroup: this.importGroup,
      onServerLost: deps.onServerLost,
      accounts,
      fabric: broker.fabric,
      random: host.random,
      name,
      dials: this.#dials,
      identities: deps.identities,
      silentPeers: broker.silentPeers,
      interest: new UndecidedInterest({
        fabric: broker.fabric,
        accounts,
        permissions: () => this.#permissions?.permissions ?? null,
      }),
      timers: host.timers,
      isOwnListener: (address, port) => this.#isOwnListener(address, port),
      options: () => this.#options,
      own: deps.serverInfo(),
      ownInfo: () => this.#info(),
      slotOptions: () => this.#slotOptions(),
      wantAccount: deps.wantAccount,
      isWelcome: (connect, connection) => authenticateServer(connect, connection, this.#loginRules),
      onServersChanged: () => this.#onServersChanged(),
      hashOf: (serverId) => deps.gateways.hashOf(serverId),
      knownClusters: () => deps.gateways.knownClusters(),
      onGateway: (info) => deps.gateways.onGossip(info),
    });
  }

  /** May be used only if a cluster is configured. */
  get #options(): ClusterOptions {
    const { cluster } = this.#deps.options();
    if (cluster === null) {
      throw new Error("routes require a cluster configuration");
    }
    return cluster;
  }

  get #loginRules(): MeshLoginRules {
    return {
      options: this.#options,
      urls: this.#options.routes,
      crypto: this.#deps.host.crypto,
      password: this.#password,
      admitsAnonymous: (connection) => this.#admitsAnonymous(connection),
    };
  }

  /**
   * A route can use every account. If clients must log in and the cluster is on a private network,
   * a server from the internet is therefore taken for a stranger.
   */
  #admitsAnonymous({ host, tls }: Pick<Connection, "host" | "tls">): boolean {
    const { broker, options } = this.#deps;
    const needsLogin =
      broker.authenticator.requirementsFor("STANDARD").isRequired || options().tls?.verifiesClients;
    if (!(needsLogin && this.#dials.arePrivate && isPublicAddress(host)) || tls?.peerCertificate) {
      return true;
    }
    this.#deps.host.log.error(
      `Rejecting a route from the public address ${host}, because all configured routes are private: to admit it, set authorization or tls in the cluster block, or add its address to routes`,
    );
    return false;
  }

  /** The route listener's port; 0 if there is none. */
  get port(): number {
    return this.#listener.port;
  }

  /** The host names in `routes` whose latest lookup failed. */
  get unresolved(): readonly string[] {
    return this.#dials.unresolved;
  }

  /** Throws NetworkError if the address cannot be bound. */
  start(): void {
    const { host, name, options, broker, accounts } = this.#deps;
    const { cluster } = options();
    if (cluster?.listen === undefined || cluster.listen === null) {
      return;
    }
    host.log.notice(`Cluster name is ${name.text}`);
    if (name.isDynamic) {
      host.log.warn("Cluster name was dynamically generated, consider setting one");
    }
    this.#applyPermissions();
    broker.accountListeners.add(this.mesh);
    for (const account of accounts.all) {
      this.mesh.onAccountOpened(account);
    }
    this.#listener.warnIfInsecure([cluster]);
    this.#listener.listen(
      acceptMeshPeer(host, this.#deps.tls.routes, "route", (socket, tls) =>
        this.#open(socket, null, tls),
      ),
    );
    this.#wantAccounts();
    this.#dials.configure(cluster.routes);
  }

  /** Requests the accounts that are configured to have dedicated routes and are not loaded yet. */
  #wantAccounts(): void {
    const { accounts, wantAccount } = this.#deps;
    for (const name of this.#options.accounts.filter(
      (account) => accounts.find(account) === null,
    )) {
      wantAccount(name);
    }
  }

  // --- reloads

  /** Applies all reloaded options except the listener and the route URLs. */
  applyOptions(old: ClusterOptions): void {
    const { name, options } = this.#deps;
    const { clusterName } = options();
    const next = this.#options;
    const isRenamed = clusterName !== null && clusterName !== name.text;
    name.configure(clusterName);
    const hasOtherPermissions = !sameValue(old.permissions, next.permissions);
    const former = this.#permissions;
    if (hasOtherPermissions) {
      this.#applyPermissions();
    }
    this.#wantAccounts();
    const added = next.accounts.filter((account) => !old.accounts.includes(account));
    if (isRenamed || hasOtherPermissions || needsRenegotiation(old, next)) {
      this.mesh.renew();
    } else if (added.length > 0) {
      this.mesh.dedicateRoutes(added);
    }
    if (isRenamed) {
      this.importGroup.leave();
    }
    if (hasOtherPermissions) {
      this.#permissionSets.release(former);
    }
    this.reauthenticate();
    this.#deps.onChanged();
  }

  applyRoutes(added: readonly LinkUrl[], removed: readonly LinkUrl[]): void {
    this.importGroup.isDetached = this.#options.routes.every(({ host, port }) =>
      this.#isOwnListener(host, port),
    );
    this.mesh.forget(removed);
    // Two URLs may share an address, as when they have the old and the new password.
    const touched = new Set([...added, ...removed].map(hostAndPort));
    this.#dials.configure(this.#options.routes.filter((url) => touched.has(hostAndPort(url))));
    this.reauthenticate();
  }

  /** Closes the accepted routes that would no longer be admitted. */
  reauthenticate(): void {
    for (const { session } of [...this.#deps.broker.connections.links]) {
      if (session instanceof RouteSession) {
        reauthenticateServer(session, this.#loginRules);
      }
    }
  }

  #isOwnListener(address: string, port: number): boolean {
    const own = [
      this.#options.listen?.host,
      "0.0.0.0",
      "::",
      ...this.#deps.host.network.interfaceAddresses(),
    ];
    return port === this.port && (isLoopback(address) || own.includes(address));
  }

  stop(): void {
    this.#isStopped = true;
    this.#listener.stop();
    this.mesh[Symbol.dispose]();
    this.#missingLog[Symbol.dispose]();
  }

  // --- connections

  #open(
    socket: Socket,
    dialTarget: RouteDialTarget | null,
    tls: TlsSession | null,
  ): SocketHandlers {
    const { broker, host } = this.#deps;
    const deps = { ...host, broker };
    const timing = this.#listener.timing(dialTarget !== null);
    const { compression } = this.#options;
    return broker.open(socket, {
      open: (connection: Connection) => {
        const session = new RouteSession(deps, this.mesh, connection, dialTarget, timing);
        connection.tls ??= tls;
        session.compression = new LinkCompression(host, broker.fabric, compression, connection);
        return session;
      },
    });
  }

  // --- route permissions

  #applyPermissions(): void {
    const { permissions } = this.#options;
    this.#permissions = this.#permissionSets.acquire(permissions && routePermissions(permissions));
  }

  #slotOptions(): Partial<SlotOptions> {
    const permissions = this.#permissions;
    return permissions === null
      ? {}
      : { permissions: permissions.ref, decidesSubscriptions: permissions.limitsSubscriptions };
  }

  /** Configured routes that may lead to servers that have not been found yet. */
  get unanswered(): readonly string[] {
    const routes = this.#deps.options().cluster?.routes ?? [];
    return this.#dials.unanswered(routes).map(({ host, port }) => addressOf(host, port));
  }

  // --- advertised information

  #info(): LinkInfo {
    const { broker, serverInfo, host } = this.#deps;
    const { advertise, login, tls, permissions, poolSize, noAdvertise } = this.#options;
    const { serverId, serverName, version, gitCommit, go, domain } = serverInfo();
    const { text, isDynamic } = this.#deps.name;
    const { address } = this.#listener;
    const urls = noAdvertise ? { clients: [], websockets: [] } : this.#deps.ownUrls();
    return {
      ...emptyLinkInfo,
      serverId,
      serverName,
      version,
      gitCommit,
      go,
      domain,
      ...address,
      protocol: linkProtocol,
      cluster: text,
      clusterDynamic: isDynamic,
      ...this.#deps.stores(),
      ip: advertise === null ? "" : `nats-route://${addressOf(address.host, address.port)}/`,
      headers: !broker.limits.noHeaderSupport,
      maxPayload: broker.limits.maxPayload,
      authRequired: login !== null,
      tlsRequired: tls !== null,
      tlsVerify: tls !== null,
      nonce: makeNonce(host.random),
      connectUrls: urls.clients,
      websocketConnectUrls: urls.websockets,
      compression: "off",
      import: permissions && subjectListsJson(permissions.import),
      export: permissions && subjectListsJson(permissions.export),
      takesLeafOrigin: true,
      takesLeafOriginBack: true,
      leafnodeUrls: this.#deps.leafnodeUrls(),
      meshVersion: probedValues.meshVersion,
      importToken: this.importGroup.token,
      routePoolSize: Math.max(0, poolSize),
      gatewayUrl: this.#deps.gateways.url,
    };
  }

  #onServersChanged(): void {
    this.serverChanges++;
    // A stopping server loses its routes, but its clients, leaf nodes and gateways need the other
    // servers' URLs to fail over.
    if (this.#isStopped) {
      return;
    }
    this.#deps.gateways.neighboursChanged();
    this.#deps.onServersChanged();
    if (!this.#options.noAdvertise) {
      this.#deps.onChanged();
    }
  }

  /**
   * The client URLs of the whole cluster, as advertised to clients. Empty until another server has
   * joined.
   */
  connectUrls(isLeaving: boolean): ConnectUrls {
    if (this.#deps.options().cluster?.noAdvertise !== false) {
      return { clients: [], websockets: [] };
    }
    const others = [...this.mesh.servers].filter((server) => !server.isLeaving);
    const clients = others.flatMap(({ info }) => info.connectUrls);
    const websockets = others.flatMap(({ info }) => info.websocketConnectUrls);
    this.#hasAdvertisedPeers ||= clients.length + websockets.length > 0;
    const own = this.#hasAdvertisedPeers && !isLeaving ? this.#deps.ownUrls() : null;
    return {
      clients: [...new Set([...(own?.clients ?? []), ...clients])],
      websockets: [...new Set([...(own?.websockets ?? []), ...websockets])],
    };
  }
}

/**
 * Whether an option changed that servers negotiate when they connect: pool size, dedicated accounts
 * or compression.
 */
function needsRenegotiation(old: ClusterOptions, next: ClusterOptions): boolean {
  return (
    old.poolSize !== next.poolSize ||
    !sameValue(old.compression, next.compression) ||
    old.accounts.some((account) => !next.accounts.includes(account))
  );
}
