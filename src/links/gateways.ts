// Composes the gateway listener and the gateway mesh of a server, and builds the INFO that other
// clusters receive.

import type { AccountRegistry } from "../accounts/account-registry.ts";
import { CurrentPassword } from "../auth/password.ts";
import { messageOf } from "../base/server-error.ts";
import { listenError } from "../base/start-error.ts";
import type { Broker } from "../broker/broker.ts";
import type { Connection } from "../broker/connection/connection.ts";
import { defaultGatewayOptions, type GatewayOptions } from "../config/options/gateway-options.ts";
import type { LinkUrl } from "../config/options/link-options.ts";
import type { Options } from "../config/options/options.ts";
import { addressOf } from "../formats/address.ts";
import type { Host } from "../ports/host.ts";
import type { Socket, SocketHandlers } from "../ports/network.ts";
import type { TlsSession } from "../ports/tls-session.ts";
import {
  emptyLinkInfo,
  type JetStreamInfo,
  type LinkInfo,
  linkProtocol,
} from "../protocol/server-info.ts";
import { serverVersion } from "../protocol/version.ts";
import { acceptMeshPeer, meshDialler } from "../tls/mesh-security.ts";
import type { ServerTls } from "../tls/server-tls.ts";
import type { Cluster, GatewayGossip } from "./cluster.ts";
import { dialTlsOf, GatewayMesh, gatewayHash } from "./gateway/gateway-mesh.ts";
import { type GatewayDialTarget, GatewaySession } from "./gateway/gateway-session.ts";
import type { RemoteCluster } from "./gateway/remote-cluster.ts";
import { SystemGateway } from "./gateway/system-gateway.ts";
import { LinkListener } from "./link-listener.ts";
import { authenticateServer, type MeshLoginRules, reauthenticateServer } from "./mesh-login.ts";
import type { PeerIdentities } from "./peer-identities.ts";
import { UndecidedInterest } from "./undecided-interest.ts";

/**
 * The parts of the server that gateways use. `options`, `cluster` and `system` are read on each
 * use.
 */
export interface GatewaysDeps {
  readonly id: string;
  readonly name: string;
  readonly options: Options;
  readonly host: Host;
  readonly broker: Broker;
  readonly accounts: AccountRegistry;
  readonly tls: ServerTls;
  readonly cluster: Cluster;
  readonly system: { syncJwts(): void } | null;
  jetStreamInfo(): JetStreamInfo;
}

export class Gateways implements GatewayGossip, Disposable {
  readonly mesh: GatewayMesh;
  readonly #server: GatewaysDeps;
  readonly #listener: LinkListener;
  #urls: readonly string[] = [];
  readonly #password = new CurrentPassword();

  constructor(server: GatewaysDeps, identities: PeerIdentities) {
    const { host, broker, accounts } = server;
    this.#server = server;
    this.#listener = new LinkListener("gateway", {
      host,
      broker,
      serverOptions: () => server.options,
      options: () => this.#options,
    });
    this.mesh = new GatewayMesh({
      dials: {
        ...host,
        resolver: host.network,
        options: () => server.options,
        broker: server.broker,
        silentPeers: server.broker.silentPeers,
        networkFor: (cluster, configured) =>
          meshDialler(host, server.tls, {
            kind: "gateway",
            configured: () => configured,
            tls: () => dialTlsOf(this.#options, cluster),
          }),
        open: (cluster, socket, to) => this.#dialled(cluster, socket, to),
      },
      crypto: host.crypto,
      identities,
      options: () => this.#options,
      ownInfo: () => this.#info(),
      isWelcome: ({ connection }, connect) =>
        authenticateServer(connect, connection, this.#loginRules),
      isOwnName: (name) => this.#isOwnName(name),
      dialSystem: (gateway, cluster) => this.#dialSystem(gateway, cluster),
      interest: new UndecidedInterest({
        fabric: broker.fabric,
        accounts,
        permissions: () => null,
      }),
      onConnected: () => server.system?.syncJwts(),
      onNearest: (clusters) => broker.applyAlternates(clusters),
      gossipToCluster: (info) => this.#gossipToCluster(info),
    });
  }

  get #options(): GatewayOptions {
    return this.#server.options.gateway ?? defaultGatewayOptions;
  }

  get #loginRules(): MeshLoginRules {
    const urls = this.#options.gateways.flatMap((gateway) => gateway.urls);
    return {
      options: this.#options,
      urls,
      crypto: this.#server.host.crypto,
      password: this.#password,
    };
  }

  /**
   * Applies reloaded TLS settings, which can change how certificates authenticate, to the accepted
   * gateways.
   */
  reauthenticate(): void {
    for (const { session } of [...this.#server.broker.connections.links]) {
      if (session instanceof GatewaySession) {
        reauthenticateServer(session, this.#loginRules);
      }
    }
  }

  get #isOn(): boolean {
    return this.#server.options.gateway !== null;
  }

  /** The gateway listener's port; 0 if there is none. */
  get port(): number {
    return this.#listener.port;
  }

  get name(): string {
    return this.#options.name;
  }

  get host(): string {
    return this.#listener.dialAddress.host;
  }

  /** This server's gateway address, or "". */
  get url(): string {
    if (!this.#isOn) {
      return "";
    }
    const { host, port } = this.#listener.dialAddress;
    return addressOf(host, port);
  }

  /** Throws StartError if the address cannot be bound. */
  start(): void {
    const { host, broker, id, tls } = this.#server;
    const { listen, name } = this.#options;
    if (listen === null) {
      return;
    }
    const { log, crypto } = host;
    const hashes = [gatewayHash(name, crypto), gatewayHash(id, crypto)] as const;
    broker.fabric.links.nameGateway(...hashes, name);
    this.#listener.warnIfInsecure([this.#options, ...this.#options.gateways]);
    log.notice(`Gateway name is ${name}`);
    try {
      this.#listener.listen(
        acceptMeshPeer(host, tls.gateways, "gateway", (socket, session) =>
          this.#open(socket, session, null),
        ),
      );
    } catch (failure) {
      const message = `Error listening on gateway port: ${listen.port} - ${messageOf(failure)}`;
      throw listenError(message, failure);
    }
    const advertised = this.#options.advertise === null ? "Address" : "Advertise address";
    const is = this.#options.advertise === null ? "is" : "is set to";
    log.notice(`${advertised} for gateway "${name}" ${is} ${this.url}`);
    this.#urls = this.#allUrls();
    broker.accountListeners.add(this.mesh);
    this.mesh.start();
  }

  /** Stops accepting and dialling. Open connections end with the broker. */
  stopAccepting(): void {
    this.#listener.stop();
  }

  [Symbol.dispose](): void {
    this.#listener.stop();
    this.mesh[Symbol.dispose]();
  }

  // --- connections

  #dialled(cluster: RemoteCluster, socket: Socket, url: LinkUrl): SocketHandlers {
    const { name, hash } = cluster;
    const handlers = this.#open(socket, null, { name, hash, url }, (session) => {
      cluster.session = session;
    });
    if (cluster.session === null) {
      cluster.dialAgain();
    }
    return handlers;
  }

  #dialSystem(gateway: GatewaySession, { network }: RemoteCluster): SystemGateway | null {
    const { host, accounts } = this.#server;
    if (accounts.system === null || gateway.dialTarget === null) {
      return null;
    }
    // Without a hash, the fabric does not choose this connection for the responses of other
    // accounts.
    const target = { ...gateway.dialTarget, hash: "", isSystemGateway: true };
    return new SystemGateway(
      {
        ...host,
        network,
        account: accounts.system.index,
        url: target.url,
        open: (socket, onOpened) => this.#open(socket, null, target, onOpened),
      },
      gateway,
    );
  }

  #open(
    socket: Socket,
    tls: TlsSession | null,
    dialTarget: GatewayDialTarget | null,
    onOpened: (session: GatewaySession) => void = () => undefined,
  ): SocketHandlers {
    const { broker, host } = this.#server;
    const deps = { ...host, broker };
    const timing = this.#listener.timing(dialTarget !== null);
    return broker.open(socket, {
      open: (connection: Connection) => {
        const session = new GatewaySession(deps, this.mesh, connection, dialTarget, timing);
        connection.tls ??= tls;
        onOpened(session);
        return session;
      },
    });
  }

  #isOwnName(name: string): boolean {
    const { name: own, cluster } = this.#server;
    return name === own || [...cluster.mesh.servers].some(({ info }) => info.serverName === name);
  }

  // --- advertised information

  /** The gateway addresses of all servers in this cluster. */
  #allUrls(): readonly string[] {
    const others = [...this.#server.cluster.mesh.servers].map(({ info }) => info.gatewayUrl);
    return [...new Set([this.url, ...others.filter((url) => url !== "")])];
  }

  #info(): LinkInfo {
    const { id, name, options } = this.#server;
    const { login, tls, name: gateway } = this.#options;
    return {
      ...emptyLinkInfo,
      serverId: id,
      serverName: name,
      version: serverVersion,
      ...this.#listener.dialAddress,
      protocol: linkProtocol,
      gateway,
      headers: !options.noHeaderSupport,
      maxPayload: options.maxPayload,
      ...this.#server.jetStreamInfo(),
      authRequired: login !== null,
      tlsRequired: tls !== null,
      tlsVerify: tls !== null,
      gatewayUrl: this.url,
      gatewayUrls: this.#urls,
      gatewayNewReply: true,
      gatewayInterestOnly: true,
      takesSystemGateway: true,
      movesLinks: true,
    };
  }

  // --- this cluster

  #gossipToCluster(info: LinkInfo): void {
    for (const { routes } of this.#server.cluster.mesh.servers) {
      routes[0]?.sendInfo(info);
    }
  }

  hashOf(serverId: string): string {
    return gatewayHash(serverId, this.#server.host.crypto);
  }

  /**
   * Handles gossip about another cluster from a server of this one. Returns false if this server
   * has no gateway configuration.
   */
  onGossip(info: LinkInfo): boolean {
    if (this.#isOn) {
      this.mesh.learn(info);
    }
    return this.#isOn;
  }

  knownClusters(): readonly LinkInfo[] {
    return this.mesh.knownClusters();
  }

  /** Called when servers have joined or left this cluster. */
  neighboursChanged(): void {
    if (!this.#listener.isListening) {
      return;
    }
    const urls = this.#allUrls();
    if (urls.join() !== this.#urls.join()) {
      this.#urls = urls;
      this.mesh.renewGreeting();
    }
  }
}
