// Manages a server's leaf node connections: it accepts them on the leaf node port and dials the
// configured hubs. The protocol is implemented in src/links/leafnode/.

import type { Account } from "../accounts/account.ts";
import type { AccountRegistry } from "../accounts/account-registry.ts";
import type { AuthRefusal } from "../auth/auth-result.ts";
import { messageOf } from "../base/server-error.ts";
import { listenError } from "../base/start-error.ts";
import { microsOfNanos } from "../base/time-units.ts";
import { Timer } from "../base/timer.ts";
import type { Broker } from "../broker/broker.ts";
import type { Connection } from "../broker/connection/connection.ts";
import { ignoringHandlers } from "../broker/connection/connection-opener.ts";
import {
  type ClosedConnectionRecord,
  type ConnectionRecord,
  closedRecordOf,
} from "../broker/connection/connection-record.ts";
import { startHandshake } from "../broker/connection/handshake.ts";
import type { SessionFactory } from "../broker/session/session.ts";
import { AccountHashes } from "../config/account-hashes.ts";
import type { ConfigChange } from "../config/diff/changes.ts";
import type { LinkChange } from "../config/diff/link-changes.ts";
import {
  defaultLeafnodeOptions,
  type LeafnodeOptions,
  type LeafnodeRemote,
  remoteIdentity,
} from "../config/options/leafnode-options.ts";
import type { CompressionOptions } from "../config/options/link-options.ts";
import type { Options } from "../config/options/options.ts";
import { addressOf, hostAndPort } from "../formats/address.ts";
import type { Host } from "../ports/host.ts";
import type { Socket, SocketHandlers } from "../ports/network.ts";
import { closedReason } from "../protocol/closed-reason.ts";
import { emptyLinkInfo, type LinkInfo, linkProtocol } from "../protocol/server-info.ts";
import { gitCommit, serverVersion } from "../protocol/version.ts";
import { DialSecurity } from "../tls/dial-security.ts";
import type { ServerTls } from "../tls/server-tls.ts";
import type { Cluster } from "./cluster.ts";
import { LinkCompression } from "./compression/link-compression.ts";
import { type AcceptedDeps, AcceptedLeafnode } from "./leafnode/accepted-leafnode.ts";
import { BucketAliases } from "./leafnode/bucket-aliases.ts";
import { ConfiguredHub, type HubDeps, uncompressed } from "./leafnode/configured-hub.ts";
import {
  allowsExtension,
  haveSameHub,
  isWaitedFor,
  mayJoin,
  systemRemotes,
} from "./leafnode/hub-extension.ts";
import type { StreamsLinked } from "./leafnode/jetstream-subjects.ts";
import { type LeafnodeDeps, LeafnodeSession } from "./leafnode/leafnode-session.ts";
import { Leafnodes } from "./leafnode/leafnodes.ts";
import { type Extension, extensionOf } from "./leafnode/stream-extension.ts";
import { LinkListener } from "./link-listener.ts";
import type { ClusterName } from "./route/cluster-name.ts";
import type { UnsupportedPeers } from "./unsupported-peers.ts";

/**
 * The interval for checking whether JetStream has been without a hub for too long, or is separate
 * from it.
 */
const hubCheckMillis = 500;

/** The state of JetStream on this server, as far as it concerns leaf node links. */
export interface LeafnodeJetStream {
  readonly isEnabled: () => boolean;
  readonly isClustered: () => boolean;
  /** The identity of this server's meta group, or "" if it has none. */
  readonly metaGroup: () => string;
  readonly dissolvedGroups: () => readonly string[];
  /** Called repeatedly while a hub that this server should extend has another meta group. */
  readonly onRivalHub: (hub: LinkInfo) => void;
  /** Whether this server and a peer may share a domain although only one of them runs JetStream. */
  readonly maybeShared: () => boolean;
  readonly relayedRequests: readonly string[];
  /** Called repeatedly while a hub that the account's streams depend on is down. */
  readonly onHubLost: (account: string) => void;
}

export interface LeafnodeServiceDeps {
  readonly id: string;
  readonly name: string;
  readonly host: Host;
  readonly broker: Broker;
  readonly accounts: AccountRegistry;
  readonly tls: ServerTls;
  readonly clusterName: ClusterName;
  readonly cluster: Cluster;
  readonly unsupported: UnsupportedPeers;
  readonly options: () => Options;
  readonly jetStream: LeafnodeJetStream;
  /** The addresses at which WebSocket clients reach this server. */
  readonly websocketUrls: () => readonly string[];
  readonly overWebsocket: HubDeps["byWebsocket"];
  /** Starts loading an account that is defined by a JWT. */
  readonly prefetchAccount: (name: string) => void;
  readonly onJoined: (record: ConnectionRecord) => void;
  readonly onLeft: (record: ClosedConnectionRecord) => void;
  readonly onRefused: (record: ConnectionRecord, reason: string, refusal?: AuthRefusal) => void;
}

export class LeafnodeService {
  readonly leafnodes: Leafnodes<LeafnodeSession>;
  readonly #server: LeafnodeServiceDeps;
  readonly #deps: LeafnodeDeps;
  readonly #listener: LinkListener;
  /** The values last advertised to leaf nodes. */
  #lastUrls = "";
  #lastGroup = "";
  readonly #madeMillis: number;
  readonly #ticker = new Timer();
  /** Keyed by `remoteIdentity`. */
  readonly #hubs: Map<string, ConfiguredHub> = new Map();

  constructor(server: LeafnodeServiceDeps) {
    const { host, broker, accounts } = server;
    this.#server = server;
    this.#madeMillis = host.clock.monotonicMillis();
    this.#listener = new LinkListener("leafnode", {
      host,
      broker,
      serverOptions: server.options,
      options: () => this.#options,
    });
    this.leafnodes = new Leafnodes(host.random);
    this.#deps = {
      ...host,
      broker,
      leafnodes: this.leafnodes,
      bucketAliases: new BucketAliases({
        accounts,
        imports: broker.imports,
        timers: host.timers,
        linksOf: (account) => this.leafnodes.of(account),
        toHubs: () => this.leafnodes.toHubs,
      }),
      unsupported: server.unsupported,
      info: () => this.#info(),
      isSystemAccount: (account) => accounts.isSystem(account),
      hasGateways: server.options().gateway !== null,
      isClustered: server.options().cluster !== null,
      importGroup: () => server.cluster.importGroup.name,
      streamsOf: (account) => this.#streamsOf(account),
      isolatesInterest: () => this.#options.isolatesInterest,
      withHashes: (subjects, hashed) =>
        new AccountHashes(server.host.crypto).inSubjects(subjects, hashed),
      joined: (session) => server.onJoined(session.record()),
      left: (session, reason) =>
        server.onLeft(
          closedRecordOf(
            session.record(),
            [],
            microsOfNanos(server.host.clock.wallNanos()),
            reason,
          ),
        ),
    };
  }

  get #options(): LeafnodeOptions {
    return this.#server.options().leafnodes ?? defaultLeafnodeOptions;
  }

  /** Configured remotes that should be connected but are not. */
  get missedHubs(): readonly LeafnodeRemote[] {
    return [...this.#hubs.values()].filter((hub) => !hub.isJoined).map(({ remote }) => remote);
  }

  /**
   * The connected hub servers that have no JetStream, although this server should extend theirs.
   */
  get hubsWithoutJetStream(): readonly string[] {
    return [
      ...new Set([...this.#hubs.values()].flatMap((hub) => hub.serverWithoutJetStream ?? [])),
    ];
  }

  /** One address for each hub whose meta group this server extends, or may turn out to extend. */
  get awaitedHubs(): readonly string[] {
    const { options, accounts, host } = this.#server;
    const sinceMillis = host.clock.monotonicMillis() - this.#madeMillis;
    return systemRemotes(options(), accounts)
      .filter((remote) => {
        const extension = this.#hubs.get(remoteIdentity(remote))?.extension ?? "unknown";
        return !remote.isDisabled && isWaitedFor(extension, options(), sinceMillis);
      })
      .flatMap(({ urls }) => urls.slice(0, 1).map(hostAndPort));
  }

  /**
   * One address for each hub whose meta group this server has not joined, but may join as long as
   * its own has no streams.
   */
  get undecidedHubs(): readonly string[] {
    const { options, accounts } = this.#server;
    return systemRemotes(options(), accounts)
      .filter((remote) => {
        const hub = this.#hubs.get(remoteIdentity(remote));
        const prospect = hub?.extensionWith("") ?? "unknown";
        return !remote.isDisabled && hub?.extension !== "extended" && mayJoin(prospect, options());
      })
      .flatMap(({ urls }) => urls.slice(0, 1).map(hostAndPort));
  }

  get #group(): string {
    return this.#server.jetStream.metaGroup();
  }

  #extensionOf(
    remote: LeafnodeRemote,
    hub: LinkInfo | null,
    isBarred: boolean,
    group: string,
  ): Extension {
    const { options, accounts, jetStream } = this.#server;
    const ofSystem = systemRemotes(options(), accounts);
    const own = {
      mayExtend: jetStream.isClustered() && ofSystem.length > 0,
      domain: options().jetStream.domain ?? "",
      group,
    };
    return extensionOf(own, hub, !isBarred && ofSystem.some((one) => haveSameHub(one, remote)));
  }

  /**
   * Call this when this server's meta group may have changed. Links may close as a result, so the
   * work is deferred.
   */
  onGroupChanged(): void {
    this.#server.host.timers.endOfTurn(() => this.#updateExtensions());
  }

  /**
   * Advertises a changed meta group to the leaf nodes, and reconnects to hubs whose JetStream is
   * now extended, or no longer.
   */
  #updateExtensions(): void {
    if (this.#group !== this.#lastGroup) {
      this.#lastGroup = this.#group;
      this.#resendInfo();
    }
    for (const hub of this.#hubs.values()) {
      hub.checkExtension();
    }
  }

  #checkHubs(): void {
    for (const hub of this.#hubs.values()) {
      hub.reportRival();
      hub.skipStoppedServer();
      if (hub.isMissedByStreams) {
        const { jetStream, accounts } = this.#server;
        jetStream.onHubLost(hub.remote.account ?? accounts.global.name);
      }
    }
  }

  get port(): number {
    return this.#listener.port;
  }

  /** Sent to the other servers of the cluster, which advertise them to their own leaf nodes. */
  get advertisedUrls(): readonly string[] {
    return this.#options.noAdvertise ? [] : this.#ownUrls;
  }

  get #ownUrls(): readonly string[] {
    return this.#options.listen === null ? [] : [hostAndPort(this.#listener.dialAddress)];
  }

  /** The leaf node addresses of all servers in the cluster, to which a leaf node can fail over. */
  get #allUrls(): readonly string[] {
    const others = [...this.#server.cluster.mesh.servers].flatMap(({ info }) => info.leafnodeUrls);
    return [...new Set([...this.advertisedUrls, ...others])];
  }

  get #allWebsocketUrls(): readonly string[] {
    const { websockets } = this.#server.cluster.connectUrls(false);
    return this.#options.noAdvertise
      ? []
      : [...new Set([...this.#server.websocketUrls(), ...websockets])];
  }

  /** Lets a leaf node that has reached a server without JetStream look for one that has it. */
  get #peerDomains(): readonly string[] {
    const { jetStream, cluster, options } = this.#server;
    const isWanted = !jetStream.isClustered() && allowsExtension(options());
    return [...(isWanted ? cluster.mesh.servers : [])].flatMap(({ info }) =>
      info.hasReplicas ? info.domain : [],
    );
  }

  /**
   * Called when servers join or leave the cluster. Resends INFO to leaf nodes if the addresses or
   * the JetStream servers changed.
   */
  advertiseUrls(): void {
    const urls = [...this.#allUrls, ...this.#allWebsocketUrls, ...this.#peerDomains.keys()].join();
    if (urls === this.#lastUrls) {
      return;
    }
    this.#lastUrls = urls;
    this.#resendInfo();
  }

  /**
   * A hub learns a leaf node's cluster name once, and relies on it to keep messages from returning
   * to their cluster. A link therefore reconnects if this server is its spoke, or has sent its name
   * in CONNECT. Leaf nodes that have dialled this server get a new INFO. A server without a cluster
   * name is known by its own name.
   */
  onClusterRenamed(former: string): void {
    const { name, clusterName, broker } = this.#server;
    if ((former || name) === (clusterName.text || name)) {
      return;
    }
    for (const { session, connection } of [...broker.connections.links]) {
      if (session instanceof LeafnodeSession && (session.isDialled || session.isSpoke)) {
        connection.closeFor(closedReason.clusterNameConflict);
      }
    }
    this.#resendInfo();
  }

  /** `isNew`: the group has no other member that a hub could serve meanwhile. */
  onImportGroupRenamed(isNew: boolean): void {
    for (const session of this.leafnodes.toHubs) {
      session.followImportGroup(isNew);
    }
  }

  #resendInfo(): void {
    for (const session of this.leafnodes.joined) {
      if (session instanceof AcceptedLeafnode) {
        session.resendInfo();
      }
    }
  }

  /** Throws StartError if it cannot listen on the address. */
  start(): void {
    const { listen, remotes } = this.#options;
    if (listen !== null) {
      const sessions = this.#sessions();
      const { broker } = this.#server;
      try {
        this.#listener.listen((socket) => broker.open(socket, sessions));
      } catch (failure) {
        const where = addressOf(listen.host, listen.port);
        throw listenError(
          `Error listening on leafnode port: ${where} - ${messageOf(failure)}`,
          failure,
        );
      }
    }
    this.#listener.warnIfInsecure(remotes);
    for (const remote of remotes) {
      this.#dial(remote);
    }
  }

  /** Accepts a leaf node connection that arrived over WebSocket. */
  accept(socket: Socket): SocketHandlers {
    const { broker, host } = this.#server;
    if (this.#options.listen === null) {
      host.log.error("Not configured to accept leaf node connections");
      socket.end();
      return ignoringHandlers;
    }
    return broker.open(socket, this.#sessions());
  }

  /** Stops accepting and dialling. Established links are closed when the broker stops. */
  leave(): void {
    this.#listener.stop();
  }

  stop(): void {
    this.#listener.stop();
    this.#ticker.stop();
    for (const hub of this.#hubs.values()) {
      hub[Symbol.dispose]();
    }
    this.#hubs.clear();
  }

  reload(change: ConfigChange): void {
    if (change.kind === "leafnodes") {
      this.#applyOptions();
    } else if (change.kind === "leafnode-remote") {
      this.applyRemote(change);
    }
  }

  /** Applies a reload's change to one remote. */
  applyRemote({ what, remote }: Extract<LinkChange, { readonly kind: "leafnode-remote" }>): void {
    const identity = remoteIdentity(remote);
    if (what === "removed" || what === "disabled") {
      this.#hubs.get(identity)?.leave();
      this.#hubs.delete(identity);
    }
    if (what === "added" || what === "disabled") {
      this.#listener.warnIfInsecure([remote]);
      this.#dial(remote);
    }
    this.#hubs.get(identity)?.apply(remote);
    // The system account's remote decides whether the other remotes of the same hub extend its
    // JetStream.
    this.#updateExtensions();
  }

  /**
   * Applies reloaded options to accepted leaf nodes, closing those whose compression cannot be
   * changed in place.
   */
  #applyOptions(): void {
    for (const session of [...this.leafnodes.joined]) {
      const { isDialled, connection, compression } = session;
      const isConcerned = !isDialled && connection.kind === "tcp";
      if (isConcerned && compression?.apply(this.#options.compression) === false) {
        connection.closeFor(closedReason.clientClosed);
      }
    }
  }

  #sessions(): SessionFactory {
    const { host, tls, onRefused } = this.#server;
    const { minVersion } = this.#options;
    const deps: AcceptedDeps = { ...this.#deps, minVersion, refused: onRefused };
    const handshake = { ...host, security: tls.leafnodes, peers: "leafnode" } as const;
    return {
      open: (connection) => {
        const session = new AcceptedLeafnode(deps, connection, this.#listener.timing(false));
        session.compression = this.#compressionOf(
          connection,
          connection.kind === "websocket" ? uncompressed : this.#options.compression,
        );
        return session;
      },
      handshake: (connection, session) => startHandshake(handshake, connection, session, false),
    };
  }

  #compressionOf(connection: Connection, options: CompressionOptions): LinkCompression {
    const { host, broker } = this.#server;
    return new LinkCompression(host, broker.fabric, options, connection);
  }

  #dial(remote: LeafnodeRemote): void {
    if (remote.isDisabled) {
      return;
    }
    const { host } = this.#server;
    const { reconnectMillis, dialTimeoutMillis } = this.#options;
    const deps: HubDeps = {
      ...host,
      resolver: host.network,
      reconnectMillis,
      dialTimeoutMillis,
      sessions: this.#deps,
      readText: (path) => host.disk.readText(path),
      timing: () => this.#listener.timing(true),
      securityOf: (current) =>
        new DialSecurity(
          host.tls,
          () => this.#server.tls.dialTlsSettings(current().tls),
          () => current().urls,
        ),
      byWebsocket: this.#server.overWebsocket,
      compressionOf: (connection, of) => this.#compressionOf(connection, of),
      extensionOf: (...link) => this.#extensionOf(...link),
      metaGroup: () => this.#group,
      willExtend: () => this.#server.options().jetStream.extensionHint === "will_extend",
      onRivalHub: (info) => this.#server.jetStream.onRivalHub(info),
      accountNamed: (name) => this.#accountNamed(name),
      hasJetStream: (account) =>
        this.#server.accounts.isSystem(account)
          ? this.#server.jetStream.isEnabled()
          : account.options.jetStream !== null,
    };
    const hub = new ConfiguredHub(deps, remote);
    this.#hubs.set(remoteIdentity(remote), hub);
    if (this.#hubs.size === 1) {
      this.#ticker.repeat(host.timers, hubCheckMillis, () => this.#checkHubs());
    }
    hub.begin();
  }

  #accountNamed(name: string | null): Account | null {
    const { accounts, prefetchAccount } = this.#server;
    const account = name === null ? accounts.global : accounts.find(name);
    if (account === null && name !== null) {
      prefetchAccount(name);
    }
    return account;
  }

  #streamsOf(account: Account): StreamsLinked {
    const { accounts, options, jetStream } = this.#server;
    const domain = options().jetStream.domain ?? "";
    const defaultDomain = options().defaultJetStreamDomains[account.name];
    return {
      isSystem: accounts.isSystem(account),
      areThere: defaultDomain === "",
      defaultsToOwnDomain: defaultDomain === domain && account.options.jetStream === null,
      domain,
      areHere: jetStream.isEnabled(),
      storesMqtt:
        jetStream.isEnabled() && (options().mqtt?.domain ?? defaultDomain ?? domain) === domain,
      maybeShared: jetStream.maybeShared(),
      relayed: jetStream.relayedRequests,
    };
  }

  #info(): LinkInfo {
    const { id, name, options, jetStream, clusterName } = this.#server;
    const { tls } = this.#options;
    const { host, port } = this.#listener.address;
    return {
      ...emptyLinkInfo,
      serverId: id,
      serverName: name,
      version: serverVersion,
      protocol: linkProtocol,
      gitCommit: gitCommit(this.#server.host.process),
      go: this.#server.host.process.runtime,
      host,
      port,
      ip: this.#ownUrls[0] ?? "",
      headers: !options().noHeaderSupport,
      authRequired: true,
      tlsRequired: tls !== null,
      tlsVerify: tls?.verifiesClients ?? false,
      maxPayload: options().maxPayload,
      jetstream: jetStream.isEnabled(),
      ...(jetStream.isClustered() && allowsExtension(options())
        ? {
            hasReplicas: true,
            streamGroup: this.#group,
            dissolvedGroups: jetStream.dissolvedGroups(),
          }
        : {}),
      peerDomains: this.#peerDomains,
      domain: options().jetStream.domain ?? "",
      cluster: clusterName.text,
      compression: "off",
      infoOnConnect: true,
      negotiatesImports: true,
      movesLinks: true,
      holdsMessages: true,
      leafnodeUrls: this.#allUrls,
      websocketConnectUrls: this.#allWebsocketUrls,
    };
  }
}
