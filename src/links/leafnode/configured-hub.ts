// Maintains the leaf node link to one configured remote: it dials the hub's addresses until one
// connects, and reconnects when the link closes.

import type { Account } from "../../accounts/account.ts";
import { backoffMillis } from "../../base/backoff.ts";
import { decoratedValues } from "../../base/decorated-text.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import { messageOrRethrow, type NetworkError } from "../../base/server-error.ts";
import type { Connection } from "../../broker/connection/connection.ts";
import { ignoringHandlers } from "../../broker/connection/connection-opener.ts";
import type { LeafnodeRemote } from "../../config/options/leafnode-options.ts";
import type { CompressionOptions, LinkUrl } from "../../config/options/link-options.ts";
import { hostAndPort } from "../../formats/address.ts";
import { goQuote } from "../../formats/go-quote.ts";
import { type SignedNonce, signNonce } from "../../formats/nonce-signature.ts";
import type { Crypto } from "../../ports/crypto.ts";
import type { Network, Socket, SocketHandlers } from "../../ports/network.ts";
import { closedReason } from "../../protocol/closed-reason.ts";
import type { LinkInfo } from "../../protocol/server-info.ts";
import { type DialSecurity, securedDialling } from "../../tls/dial-security.ts";
import type { LinkCompression } from "../compression/link-compression.ts";
import { DialOrder } from "../dial-order.ts";
import {
  Dialler,
  type DiallerDeps,
  firstRetryMillis,
  stableMillis,
  steadyRetryMillis,
} from "../dialler.ts";
import { emptyLinkConnect, type LinkConnect } from "../link-connect.ts";
import { LinkMove } from "../link-move.ts";
import type { LinkTiming } from "../link-session.ts";
import { NameDialler, type NameDiallerDeps } from "../name-dialler.ts";
import { throughProxy } from "../proxy-tunnel.ts";
import { SilentFailover } from "../silent-failover.ts";
import { type DialledContext, DialledLeafnode, gateFirstInfo } from "./dialled-leafnode.ts";
import { JetStreamSearch } from "./jetstream-search.ts";
import type { LeafnodeDeps } from "./leafnode-session.ts";
import type { Extension } from "./stream-extension.ts";

const defaultDialMillis = 1000;
/**
 * The default time allowed for the hub's first INFO. It doubles after each round of the addresses
 * in which INFO was late.
 */
const defaultInfoMillis = 1000;
const maxInfoMillis = 8000;
/** Failed attempts are logged as errors at first, and then only occasionally. */
const errorsAtFirst = 1;
const errorsEvery = 3600;

export interface HubDeps extends DiallerDeps, NameDiallerDeps, CredentialDeps {
  readonly sessions: LeafnodeDeps;
  readonly reconnectMillis: number;
  /** 0 selects the default. */
  readonly dialTimeoutMillis: number;
  readonly timing: () => LinkTiming;
  /** `remote` returns the current configuration, which a reload may replace. */
  securityOf(remote: () => LeafnodeRemote): DialSecurity;
  /** Wraps `network` so that its connections are upgraded to WebSocket. */
  byWebsocket(network: Pick<Network, "dial">, remote: LeafnodeRemote): Pick<Network, "dial">;
  compressionOf(connection: Connection, options: CompressionOptions): LinkCompression;
  /** Null if the account is not loaded. The call may trigger loading it. */
  accountNamed(name: string | null): Account | null;
  hasJetStream(account: Account): boolean;
  extensionOf(
    remote: LeafnodeRemote,
    hub: LinkInfo | null,
    isBarred: boolean,
    group: string,
  ): Extension;
  /** This server's meta group, or "" if it has none. */
  metaGroup(): string;
  /** Whether this server is configured with `will_extend`. */
  willExtend(): boolean;
  onRivalHub(hub: LinkInfo): void;
}

interface CredentialDeps {
  readonly crypto: Crypto;
  /** Throws ServerError. */
  readText(path: string): string;
}

type HubCredentials = Pick<
  LinkConnect,
  "user" | "password" | "token" | "nkey" | "jwt" | "signature"
>;

/** A promise only with an ML-DSA seed. */
type HubLogin = Result<HubCredentials, string> | Promise<Result<HubCredentials, string>>;

export class ConfiguredHub implements Disposable {
  #remote: LeafnodeRemote;
  readonly #deps: HubDeps;
  readonly #security: DialSecurity;
  readonly #dialler: Dialler;
  readonly #failover: SilentFailover;
  readonly #move: LinkMove;
  readonly #order: DialOrder;
  readonly #names: NameDialler;
  readonly #search = new JetStreamSearch();
  #session: DialledLeafnode | null = null;
  /** The hub's latest INFO. */
  #lastInfo: LinkInfo | null = null;
  /**
   * JetStream cannot be extended: the system account is linked to an ordinary account on the hub,
   * or its user lacks permissions.
   */
  #isBarred = false;
  /** The monotonic time at which the link was last up, or first dialled. */
  #lostMillis: number;
  /** The connections that timed out waiting for INFO since the link was last up. */
  #lateInfos = 0;
  /** The servers that `skipStoppedServer` has left since it last found one with JetStream. */
  #skippedServers = 0;
  #isDisposed = false;

  constructor(deps: HubDeps, remote: LeafnodeRemote) {
    this.#deps = deps;
    this.#remote = remote;
    this.#lostMillis = deps.sessions.clock.monotonicMillis();
    // A hub often advertises private addresses, each of which would cost a timeout.
    this.#order = new DialOrder({
      ...deps,
      configured: remote.urls,
      isFixed: remote.noRandomize,
      prefersConfigured: true,
    });
    this.#security = deps.securityOf(() => this.#remote);
    // With a proxy, this server resolves the proxy's name, and the proxy those of the hub.
    const { proxy } = remote;
    const direct = proxy === null ? this.#transport(deps.network) : deps.network;
    this.#names = new NameDialler({ ...deps, network: direct });
    const network =
      proxy === null ? this.#names : this.#transport(throughProxy(this.#names, proxy, deps.timers));
    this.#dialler = new Dialler(
      { ...deps, network },
      {
        addresses: () => this.#order.urls,
        dialTimeoutMillis: remote.dialTimeoutMillis || deps.dialTimeoutMillis || defaultDialMillis,
        // A `reconnect` above the default asks for fewer attempts, so it turns the fast first
        // retries off.
        ...(deps.reconnectMillis > steadyRetryMillis
          ? { minWaitMillis: deps.reconnectMillis }
          : {}),
        maxWaitMillis: () => deps.reconnectMillis,
        open: (socket, to) => this.#open(socket, to),
        failed: (to, error, tries) => this.#reportFailure(to, error, tries),
      },
    );
    this.#move = new LinkMove(deps.sessions.broker, deps.timers);
    this.#failover = new SilentFailover({
      clock: deps.clock,
      timers: deps.timers,
      network,
      silentPeers: deps.sessions.broker.silentPeers,
      log: deps.sessions.log,
      link: () => this.#session,
      order: this.#order,
      isProxied: proxy !== null,
      open: (socket, to) => this.#dialler.adopt(socket, to),
    });
  }

  /** A reload may change the remote's TLS block, so each attempt chooses its transport. */
  #transport(line: Pick<Network, "dial">): Pick<Network, "dial"> {
    const secured = securedDialling(line, "leafnode", this.#security);
    return {
      dial: (address, open, fail) => {
        const remote = this.#remote;
        const base = beginsSecured(remote) ? secured : line;
        const network = isByWebsocket(remote) ? this.#deps.byWebsocket(base, remote) : base;
        return network.dial(address, open, fail);
      },
    };
  }

  get #serverCount(): number {
    return this.#names.countServers(this.#order.urls);
  }

  get remote(): LeafnodeRemote {
    return this.#remote;
  }

  get isJoined(): boolean {
    return this.#session?.isRegistered === true;
  }

  /**
   * Whether the link has been down long enough to move stream leaders away, if that is configured.
   * It allows for one reconnect attempt.
   */
  get isMissedByStreams(): boolean {
    const { migratesLeaders, migrateDelayMillis } = this.#remote;
    const { sessions, reconnectMillis } = this.#deps;
    const millis = sessions.clock.monotonicMillis() - this.#lostMillis;
    return migratesLeaders && !this.isJoined && millis > 2 * reconnectMillis + migrateDelayMillis;
  }

  /** Based on the hub's latest INFO, even while the link is down. */
  get extension(): Extension {
    return this.extensionWith(this.#deps.metaGroup());
  }

  /** What `extension` would be if this server had that meta group. */
  extensionWith(group: string): Extension {
    return this.#extensionBy(this.#search.isActive ? null : this.#lastInfo, group);
  }

  #extensionBy(hub: LinkInfo | null, group: string): Extension {
    return this.#deps.extensionOf(this.#remote, hub, this.#isBarred, group);
  }

  /**
   * The name of the hub server if it has no JetStream, although this server would extend that of
   * its cluster. Otherwise null.
   */
  get serverWithoutJetStream(): string | null {
    const isMissed = this.isJoined && this.#search.missesJetStream;
    return isMissed ? (this.#session?.remoteName ?? null) : null;
  }

  #onHubInfo(hub: LinkInfo, to: LinkUrl): void {
    const { sessions, metaGroup, willExtend } = this.#deps;
    const isReported = this.serverWithoutJetStream !== null;
    this.#lastInfo = hub;
    this.#learn(hub);
    const isLeft = this.#search.onInfo(hub, {
      domain: this.#extensionBy(null, "") === "apart" ? null : sessions.info().domain,
      awaitsHub: willExtend() && metaGroup() === "",
      isJoined: this.isJoined,
      address: hostAndPort(to),
      serverCount: this.#serverCount,
    });
    if (isLeft) {
      this.#session?.reconnectBecause(`Hub server ${goQuote(hub.serverName)} has no JetStream`);
    } else if (!isReported) {
      this.#reportMissedJetStream();
    }
    this.reportRival();
  }

  #reportMissedJetStream(): void {
    const server = this.serverWithoutJetStream;
    if (server !== null) {
      this.#session?.log(
        "warn",
        `The hub's JetStream cannot be extended through server ${goQuote(server)}, which has no JetStream, and no other server of the hub was reached. Add the URLs of the hub's JetStream servers to the remote`,
      );
    }
  }

  /**
   * A hub server whose JetStream has stopped, as after its removal, cuts this server off from the
   * meta group. The other addresses are tried once each.
   */
  skipStoppedServer(): void {
    if (!this.isJoined || this.#lastInfo?.hasReplicas !== true) {
      return;
    }
    if (this.#lastInfo.jetstream) {
      this.#skippedServers = 0;
    } else if (this.extension === "coming" && this.#skippedServers < this.#serverCount - 1) {
      this.#skippedServers++;
      this.#deps.sessions.log.notice(
        `JetStream has stopped on hub server ${goQuote(this.#lastInfo.serverName)}: reconnecting the leaf node`,
      );
      this.#session?.connection.closeFor(closedReason.clientClosed);
    }
  }

  /** Reports a hub that this server would extend if it had no meta group of its own. */
  reportRival(): void {
    if (this.#lastInfo !== null && this.isJoined && this.#session?.hasRivalGroup) {
      this.#deps.onRivalHub(this.#lastInfo);
    }
  }

  /** Call this when the local JetStream meta group may have become known. */
  checkExtension(): void {
    this.#session?.endIfOutdated();
  }

  begin(): void {
    this.#dialler.dial();
  }

  /** Applies reloaded TLS or compression options. */
  apply(remote: LeafnodeRemote): void {
    this.#remote = remote;
    const session = this.#session;
    if (session?.compression?.apply(compressionOf(remote)) === false) {
      // Compression is negotiated again on reconnect.
      session.connection.closeFor(closedReason.clientClosed);
    }
  }

  /** Stops dialling. An open link stays open. */
  [Symbol.dispose](): void {
    this.#isDisposed = true;
    this.#dialler[Symbol.dispose]();
    this.#failover[Symbol.dispose]();
    this.#move[Symbol.dispose]();
    this.#names[Symbol.dispose]();
  }

  /** Stops dialling and closes the link. */
  leave(): void {
    this[Symbol.dispose]();
    this.#session?.connection.closeFor(closedReason.clientClosed);
  }

  #reportFailure(to: LinkUrl, error: NetworkError, tries: number): void {
    const { log } = this.#deps.sessions;
    this.#move.onDialFailed(this.#order.urls.length);
    const level = tries <= errorsAtFirst || tries % errorsEvery === 0 ? "error" : "debug";
    const where = JSON.stringify(hostAndPort(to));
    log[level](
      `Error trying to connect as leafnode to remote server ${where} (attempt ${tries}): ${error.message}`,
    );
  }

  #open(socket: Socket, to: LinkUrl): SocketHandlers {
    const { sessions, timing } = this.#deps;
    this.#order.current = to;
    const account = this.#deps.accountNamed(this.#remote.account);
    if (account === null) {
      sessions.log.error(
        `Unable to lookup account ${this.#remote.account} for solicited leafnode connection`,
      );
      socket.end();
      this.#reconnect(0, false);
      return ignoringHandlers;
    }
    const lateRounds = Math.floor(this.#lateInfos / this.#serverCount);
    const infoMillis =
      Math.max(this.#remote.firstInfoTimeoutMillis, 0) ||
      backoffMillis(defaultInfoMillis, maxInfoMillis, lateRounds);
    const handlers = sessions.broker.open(socket, {
      open: (connection) => {
        const parts = this.#partsFor(account, to, socket);
        const times = { ...timing(), authTimeoutMillis: infoMillis };
        const session = new DialledLeafnode(sessions, connection, times, parts);
        session.compression = this.#deps.compressionOf(connection, compressionOf(this.#remote));
        this.#session = session;
        return session;
      },
    });
    return this.#session === null ? handlers : gateFirstInfo(handlers, this.#session);
  }

  #partsFor(account: Account, to: LinkUrl, socket: Socket): DialledContext {
    return {
      remote: this.#remote,
      account,
      security: this.#security,
      encryption: encryptionOf(this.#remote, socket),
      host: to.host,
      introduce: (hub) => this.#introduce(hub, account, to),
      onHubInfo: (hub) => this.#onHubInfo(hub, to),
      extension: () => this.#extensionBy(this.#lastInfo, this.#deps.metaGroup()),
      ownGroup: () =>
        this.#extensionBy(this.#lastInfo, "") === "apart" ? "" : this.#deps.metaGroup(),
      joined: (link) => {
        this.#search.end();
        this.#reportMissedJetStream();
        this.#move.onJoined(link);
        this.reportRival();
      },
      barred: () => {
        this.#isBarred = true;
      },
      onInfoLate: () => {
        this.#lateInfos += 1;
      },
      ended: (pauseMillis, isOutdated) => {
        this.#lateInfos = this.isJoined ? 0 : this.#lateInfos;
        this.#lostMillis = this.isJoined
          ? this.#deps.sessions.clock.monotonicMillis()
          : this.#lostMillis;
        this.#reconnect(pauseMillis, isOutdated);
      },
    };
  }

  #reconnect(pauseMillis: number, isOutdated: boolean): void {
    const { clock, reconnectMillis } = this.#deps;
    const now = clock.monotonicMillis();
    // A hub that ends the link right away has rejected it, and a quick retry would not change that.
    const isRejected =
      !isOutdated && now - (this.#session?.connection.startMillis ?? now) < stableMillis;
    const isMoving = this.#move.isActive && this.isJoined && pauseMillis === 0;
    this.#order.ended(this.isJoined && !isRejected && this.#skippedServers === 0);
    this.#session = null;
    if (!this.#isDisposed) {
      this.#dialler.redial(isRejected || pauseMillis > 0 ? reconnectMillis + pauseMillis : 0);
      if (isMoving) {
        // Clients are waiting, so a long `reconnect` interval does not apply.
        this.#dialler.dial(firstRetryMillis);
      }
    }
  }

  #introduce(
    hub: LinkInfo,
    account: Account,
    to: LinkUrl,
  ): ReturnType<DialledContext["introduce"]> {
    const found = hubCredentials(this.#remote, to, hub.nonce, this.#deps);
    return found instanceof Promise
      ? found.then((late) => this.#connectWith(late, hub, account, to))
      : this.#connectWith(found, hub, account, to);
  }

  #connectWith(
    found: Awaited<HubLogin>,
    hub: LinkInfo,
    account: Account,
    to: LinkUrl,
  ): LinkConnect | null {
    const { sessions, hasJetStream } = this.#deps;
    if (!found.ok) {
      sessions.log.error(`Leafnode to ${hostAndPort(to)}: ${found.refusal}`);
      return null;
    }
    const own = sessions.info();
    return {
      ...emptyLinkConnect,
      ...found.value,
      version: own.version,
      protocol: own.protocol,
      serverId: own.serverId,
      name: own.serverName,
      domain: own.domain,
      // A standalone server uses its own name as the cluster name.
      cluster: own.cluster === "" ? own.serverName : own.cluster,
      isHub: this.#remote.isHub,
      headers: own.headers && hub.headers,
      jetstream: hasJetStream(account),
      denyPublish: this.#remote.denyImports,
      isIsolated: this.#remote.requestsIsolation,
      compression: "off",
      remoteAccount: account.name,
    };
  }

  #learn({ leafnodeUrls, websocketConnectUrls }: LinkInfo): void {
    const urls = isByWebsocket(this.#remote) ? websocketConnectUrls : leafnodeUrls;
    if (!this.#remote.ignoresDiscovered && urls.length > 0) {
      this.#order.learn(urls, true);
    }
  }
}

/** Either all URLs of a remote are WebSocket URLs, or none is. */
function isByWebsocket({ urls }: LeafnodeRemote): boolean {
  return urls.some(({ scheme }) => scheme === "ws" || scheme === "wss");
}

/**
 * Whether TLS starts before anything else is sent. For WebSocket, that is the only way to use TLS.
 */
function beginsSecured(remote: LeafnodeRemote): boolean {
  const { tls, urls } = remote;
  return isByWebsocket(remote)
    ? tls !== null || urls.some(({ scheme }) => scheme === "wss")
    : tls?.handshakeFirst === true;
}

/** Only the socket shows whether TLS has started: a reload may have come since it was dialled. */
function encryptionOf(remote: LeafnodeRemote, socket: Socket): DialledContext["encryption"] {
  if (socket.tls || isByWebsocket(remote)) {
    return "done";
  }
  // One tls:// URL covers all of them: the URLs that a hub advertises have no scheme.
  const isRequired = remote.tls !== null || remote.urls.some(({ scheme }) => scheme === "tls");
  return isRequired ? "always" : "if-required";
}

export const uncompressed: CompressionOptions = { mode: "off", thresholdsMillis: [] };

/**
 * nats-server compresses WebSocket frames, not their content, so link compression is off over
 * WebSocket.
 */
function compressionOf(remote: LeafnodeRemote): CompressionOptions {
  return isByWebsocket(remote) ? uncompressed : remote.compression;
}

/**
 * Builds the credentials for connecting to a hub: a signature of its nonce from a credentials file
 * or an nkey, and any user name and password from the URL. The error message contains no secrets.
 */
function hubCredentials(
  remote: LeafnodeRemote,
  to: LinkUrl,
  nonce: string,
  deps: CredentialDeps,
): HubLogin {
  const login = loginOf(remote, to);
  if (remote.credentialsFile !== null) {
    return byFile(remote.credentialsFile, nonce, deps, login);
  }
  if (remote.nkey === null) {
    return accepted(login);
  }
  const signed = signNonce(remote.nkey, nonce, "leaf", deps.crypto);
  return signed === null
    ? refused("Remote nkey has malformed seed")
    : onceSigned(signed, ({ key, signature }) => ({ ...login, nkey: key, signature }));
}

function onceSigned(
  signed: SignedNonce | Promise<SignedNonce>,
  credentialsOf: (signed: SignedNonce) => HubCredentials,
): HubLogin {
  return signed instanceof Promise
    ? signed.then(
        (late) => accepted(credentialsOf(late)),
        () => refused("Signing the nonce failed"),
      )
    : accepted(credentialsOf(signed));
}

/** URLs advertised by the hub have no credentials, so they use those of a configured URL. */
function loginOf({ urls }: LeafnodeRemote, to: LinkUrl): HubCredentials {
  const named = to.user === "" ? urls.find((url) => url.user !== "") : to;
  const { user = "", password = "" } = named ?? {};
  const token = password === "" ? user : "";
  return { user, password, token, nkey: "", jwt: "", signature: "" };
}

function byFile(
  path: string,
  nonce: string,
  { crypto, readText }: CredentialDeps,
  login: HubCredentials,
): HubLogin {
  let text: string;
  try {
    text = readText(path);
  } catch (failure) {
    return refused(messageOrRethrow(failure));
  }
  const [jwt, seed] = decoratedValues(text);
  if (jwt === undefined || seed === undefined) {
    return refused("Credentials file malformed");
  }
  const signed = signNonce(seed, nonce, "leaf", crypto);
  return signed === null
    ? refused("Credentials file has malformed seed")
    : onceSigned(signed, ({ signature }) => ({ ...login, jwt, signature }));
}
