// A hub of the configuration: keeps a link to it, whichever of its addresses answers, and comes back when it ends.

import type { Account } from "../../accounts/account.ts";
import type { NetworkError } from "../../base/server-error.ts";
import type { Connection } from "../../broker/connection/connection.ts";
import { ignoringHandlers } from "../../broker/connection/connection-opener.ts";
import type { LeafnodeRemote } from "../../config/options/leafnode-options.ts";
import type { CompressionOptions, LinkUrl } from "../../config/options/link-options.ts";
import { hostAndPort, parseLinkUrl } from "../../config/options/link-url.ts";
import type { Network, Socket, SocketHandlers } from "../../ports/network.ts";
import { closedReason } from "../../protocol/closed-reason.ts";
import { type DialSecurity, securedDialling } from "../../tls/dial-security.ts";
import type { LinkCompression } from "../compression/link-compression.ts";
import { Dialler, type DiallerDeps, stableMillis, steadyRetryMillis } from "../dialler.ts";
import { emptyLinkConnect, type LinkConnect } from "../link-connect.ts";
import type { LinkInfo } from "../link-info.ts";
import type { LinkTiming } from "../link-session.ts";
import { throughProxy } from "../proxy-tunnel.ts";
import { type DialledContext, DialledLeafnode } from "./dialled-leafnode.ts";
import { gateFirstInfo } from "./first-info-gate.ts";
import { type CredentialDeps, hubCredentials } from "./hub-credentials.ts";
import type { LeafnodeDeps } from "./leafnode-session.ts";
import type { Extension } from "./stream-extension.ts";

const defaultDialMillis = 1000;
const defaultInfoMillis = 1000;
/** Tries in vain are errors in the log at first, and then now and then. */
const errorsAtFirst = 1;
const errorsEvery = 3600;
const firstProtocol = 0;

export interface HubDeps extends DiallerDeps, CredentialDeps {
  readonly sessions: LeafnodeDeps;
  readonly reconnectMillis: number;
  /** 0 is the default. */
  readonly dialTimeoutMillis: number;
  readonly timing: () => LinkTiming;
  /** `remote` returns the current configuration, which a reload may replace. */
  securityOf(remote: () => LeafnodeRemote): DialSecurity;
  /** What `network` dials turns to websockets. */
  byWebsocket(network: Pick<Network, "dial">, remote: LeafnodeRemote): Pick<Network, "dial">;
  compressionOf(connection: Connection, options: CompressionOptions): LinkCompression;
  /** Null while there is no such account; it may come by being asked for. */
  accountNamed(name: string | null): Account | null;
  hasJetStream(account: Account): boolean;
  extensionOf(remote: LeafnodeRemote, hub: LinkInfo | null, isBarred: boolean): Extension;
}

export class ConfiguredHub implements Disposable {
  #remote: LeafnodeRemote;
  readonly #deps: HubDeps;
  readonly #security: DialSecurity;
  readonly #dialler: Dialler;
  /** Configured, and told by the hub. The one in use, or tried last, is the first. */
  #urls: readonly LinkUrl[];
  #session: DialledLeafnode | null = null;
  /** What the hub said last. */
  #lastInfo: LinkInfo | null = null;
  /** Our system account is linked to another one there, or by a user who may not do what it takes. */
  #isBarred = false;
  /** Of the monotonic clock: when it was linked last, or first dialled. */
  #lostMillis: number;
  #isDisposed = false;

  constructor(deps: HubDeps, remote: LeafnodeRemote) {
    this.#deps = deps;
    this.#remote = remote;
    this.#lostMillis = deps.sessions.clock.monotonicMillis();
    this.#urls = remote.noRandomize ? remote.urls : shuffled(remote.urls, deps);
    this.#security = deps.securityOf(() => this.#remote);
    const line =
      remote.proxy === null ? deps.network : throughProxy(deps.network, remote.proxy, deps.timers);
    const secured = beginsSecured(remote)
      ? securedDialling(line, "leafnode", this.#security)
      : line;
    const network = isByWebsocket(remote) ? deps.byWebsocket(secured, remote) : secured;
    this.#dialler = new Dialler(
      { ...deps, network },
      {
        addresses: () => this.#urls,
        dialTimeoutMillis: remote.dialTimeoutMillis || deps.dialTimeoutMillis || defaultDialMillis,
        // A `reconnect` above the default asks for fewer attempts, so it turns the fast first retries off.
        ...(deps.reconnectMillis > steadyRetryMillis
          ? { minWaitMillis: deps.reconnectMillis }
          : {}),
        maxWaitMillis: () => deps.reconnectMillis,
        open: (socket, to) => this.#open(socket, to),
        failed: (to, error, tries) => this.#reportFailure(to, error, tries),
      },
    );
  }

  get remote(): LeafnodeRemote {
    return this.#remote;
  }

  get isJoined(): boolean {
    return this.#session?.isRegistered === true;
  }

  /** For so long that streams are to be led by other servers, if that is wanted: one try to come back is waited for. */
  get isMissedByStreams(): boolean {
    const { migratesLeaders, migrateDelayMillis } = this.#remote;
    const { sessions, reconnectMillis } = this.#deps;
    const millis = sessions.clock.monotonicMillis() - this.#lostMillis;
    return migratesLeaders && !this.isJoined && millis > 2 * reconnectMillis + migrateDelayMillis;
  }

  /** As far as the hub has told, also when it is not linked just now. */
  get extension(): Extension {
    return this.#deps.extensionOf(this.#remote, this.#lastInfo, this.#isBarred);
  }

  /** Who decides about streams here may be known now. */
  checkExtension(): void {
    this.#session?.endIfOutdated();
  }

  begin(): void {
    this.#dialler.dial();
  }

  /** TLS or compression are others now. */
  apply(remote: LeafnodeRemote): void {
    this.#remote = remote;
    const session = this.#session;
    if (session?.compression?.apply(compressionOf(remote)) === false) {
      // They agree anew when it comes back.
      session.connection.closeFor(closedReason.clientClosed);
    }
  }

  /** Nobody is dialled any more; a link that stands stays. */
  [Symbol.dispose](): void {
    this.#isDisposed = true;
    this.#dialler[Symbol.dispose]();
  }

  /** The same, and the link ends. */
  leave(): void {
    this[Symbol.dispose]();
    this.#session?.connection.closeFor(closedReason.clientClosed);
  }

  #reportFailure(to: LinkUrl, error: NetworkError, tries: number): void {
    const { log } = this.#deps.sessions;
    const level = tries <= errorsAtFirst || tries % errorsEvery === 0 ? "error" : "debug";
    const where = JSON.stringify(hostAndPort(to));
    log[level](
      `Error trying to connect as leafnode to remote server ${where} (attempt ${tries}): ${error.message}`,
    );
  }

  #open(socket: Socket, to: LinkUrl): SocketHandlers {
    const { sessions, timing } = this.#deps;
    const account = this.#deps.accountNamed(this.#remote.account);
    if (account === null) {
      sessions.log.error(
        `Unable to lookup account ${this.#remote.account} for solicited leafnode connection`,
      );
      socket.end();
      this.#comeBack(0);
      return ignoringHandlers;
    }
    const infoMillis = this.#remote.firstInfoTimeoutMillis || defaultInfoMillis;
    const handlers = sessions.broker.open(socket, {
      open: (connection) => {
        const parts = this.#partsFor(account, to);
        const times = { ...timing(), authTimeoutMillis: infoMillis };
        const session = new DialledLeafnode(sessions, connection, times, parts);
        session.compression = this.#deps.compressionOf(connection, compressionOf(this.#remote));
        this.#session = session;
        return session;
      },
    });
    return this.#session === null ? handlers : gateFirstInfo(handlers, this.#session);
  }

  #partsFor(account: Account, to: LinkUrl): DialledContext {
    return {
      remote: this.#remote,
      account,
      security: this.#security,
      encryption: encryptionOf(this.#remote),
      host: to.host,
      introduce: (hub) => this.#introduce(hub, account, to),
      onHubInfo: (hub) => {
        this.#lastInfo = hub;
        this.#learn(hub);
      },
      extension: () => this.extension,
      barred: () => {
        this.#isBarred = true;
      },
      joined: () => undefined,
      ended: (pauseMillis) => {
        this.#lostMillis = this.isJoined
          ? this.#deps.sessions.clock.monotonicMillis()
          : this.#lostMillis;
        this.#comeBack(pauseMillis);
      },
    };
  }

  #comeBack(pauseMillis: number): void {
    const { clock, reconnectMillis } = this.#deps;
    const now = clock.monotonicMillis();
    // A hub that ends the link right away has rejected it, and a quick retry would not change that.
    const isRejected = now - (this.#session?.connection.startMillis ?? now) < stableMillis;
    this.#session = null;
    const [current, ...others] = this.#urls;
    this.#urls = current === undefined ? others : [...others, current];
    if (!this.#isDisposed) {
      this.#dialler.redial(isRejected || pauseMillis > 0 ? reconnectMillis + pauseMillis : 0);
    }
  }

  #introduce(hub: LinkInfo, account: Account, to: LinkUrl): LinkConnect | null {
    const { sessions, hasJetStream } = this.#deps;
    const found = hubCredentials(this.#remote, to, hub.nonce, this.#deps);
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
      // A server outside any cluster is one by itself.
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

  /** The configured ones stay; the one in use stays the first. */
  #learn({ leafnodeUrls, websocketConnectUrls }: LinkInfo): void {
    const urls = isByWebsocket(this.#remote) ? websocketConnectUrls : leafnodeUrls;
    if (this.#remote.ignoresDiscovered || urls.length === 0) {
      return;
    }
    const known = new Set(this.#remote.urls.map(hostAndPort));
    const advertised = urls
      .map((url) => parseLinkUrl(url, firstProtocol))
      .filter((url) => url !== null && url.port > 0 && !known.has(hostAndPort(url)))
      .filter((url) => url !== null);
    const [current] = this.#urls;
    const all = [...this.#remote.urls, ...advertised];
    const isCurrent = (url: LinkUrl): boolean =>
      current !== undefined && hostAndPort(url) === hostAndPort(current);
    this.#urls = [...all.filter(isCurrent), ...all.filter((url) => !isCurrent(url))];
  }
}

/** All addresses are of websockets, or none. */
function isByWebsocket({ urls }: LeafnodeRemote): boolean {
  return urls.some(({ scheme }) => scheme === "ws" || scheme === "wss");
}

/** Websockets are encrypted before anything else, or not at all. */
function beginsSecured(remote: LeafnodeRemote): boolean {
  const { tls, urls } = remote;
  return isByWebsocket(remote)
    ? tls !== null || urls.some(({ scheme }) => scheme === "wss")
    : tls?.handshakeFirst === true;
}

function encryptionOf(remote: LeafnodeRemote): DialledContext["encryption"] {
  if (beginsSecured(remote) || isByWebsocket(remote)) {
    return "done";
  }
  // One tls:// URL covers all of them: the URLs that a hub advertises have no scheme.
  const isRequired = remote.tls !== null || remote.urls.some(({ scheme }) => scheme === "tls");
  return isRequired ? "always" : "as-told";
}

export const uncompressed: CompressionOptions = { mode: "off", thresholdsMillis: [] };

/** Servers of the reference compress the frames of websockets, not what is in them: nothing is compressed there but by frames. */
function compressionOf(remote: LeafnodeRemote): CompressionOptions {
  return isByWebsocket(remote) ? uncompressed : remote.compression;
}

function shuffled(urls: readonly LinkUrl[], { random }: DiallerDeps): readonly LinkUrl[] {
  const left = [...urls];
  const mixed: LinkUrl[] = [];
  while (left.length > 0) {
    mixed.push(...left.splice(random.below(left.length), 1));
  }
  return mixed;
}
