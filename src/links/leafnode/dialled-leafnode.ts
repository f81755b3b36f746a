// Implements the session of a leaf node link that this server dialled: it waits for the hub's INFO,
// sends CONNECT, and applies the permissions that the hub then sends.

import type { Account } from "../../accounts/account.ts";
import type { Connection } from "../../broker/connection/connection.ts";
import type { LeafnodeRemote } from "../../config/options/leafnode-options.ts";
import type { SocketHandlers } from "../../ports/network.ts";
import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";
import type { LinkInfo } from "../../protocol/server-info.ts";
import { violation } from "../../protocol/violation.ts";
import { calloutSubjects } from "../../subjects/reserved.ts";
import type { DialSecurity } from "../../tls/dial-security.ts";
import { type LinkConnect, linkConnectLine } from "../link-connect.ts";
import type { LinkTiming } from "../link-session.ts";
import { areRivalGroups } from "../store-conflict.ts";
import { deniedToUser } from "./jetstream-subjects.ts";
import {
  allowsIncoming,
  allowsOutgoing,
  denying,
  type LeafnodePermissions,
  parseResponses,
  parseSubjectLists,
} from "./leafnode-permissions.ts";
import { isClusterName, type LeafnodeDeps, LeafnodeSession } from "./leafnode-session.ts";
import type { Extension } from "./stream-extension.ts";

/**
 * The time allowed from CONNECT to the INFO that confirms it, in addition to the time that the
 * handshake has taken so far.
 */
const answerMillis = 2000;
/** The extra delay before reconnecting to a hub that rejected this server's version. */
const versionPauseMillis = 5000;
const clusterPauseMillis = 30_000;
/** One sample of each kind of subject that servers sharing a JetStream must exchange. */
const ofServers: readonly string[] = ["$MIDGE.META.a", "$MIDGE.REPLICA.a", "$JS.API.INFO"];

export interface DialledContext {
  readonly remote: LeafnodeRemote;
  readonly account: Account;
  readonly security: DialSecurity;
  /**
   * When TLS starts: after INFO if the hub requires it, always after INFO, or not at this stage
   * ("done").
   */
  readonly encryption: "if-required" | "always" | "done";
  /** The host name that was dialled. */
  readonly host: string;
  /** Builds the CONNECT. Logs the reason and returns null if the credentials cannot be read. */
  introduce(hub: LinkInfo): LinkConnect | null | Promise<LinkConnect | null>;
  /** Called for every INFO, including the first. */
  onHubInfo(hub: LinkInfo): void;
  joined(link: DialledLeafnode): void;
  /** The extension state as of the latest INFO. */
  extension(): Extension;
  /** This server's meta group if the configuration of both ends calls for an extension, or "". */
  ownGroup(): string;
  /** Called if the hub's side of the link cannot carry the traffic of a shared JetStream. */
  barred(): void;
  /** Called before the link is closed because the hub's INFO has not arrived in time. */
  onInfoLate(): void;
  /**
   * `pauseMillis` is the minimum delay before reconnecting; with 0, the usual delay applies.
   * `isOutdated` means that this side closed the link in order to send a new CONNECT.
   */
  ended(pauseMillis: number, isOutdated: boolean): void;
}

const lineFeed = 0x0a;

interface GatedSession {
  readonly phase: "awaiting-info" | "handshake" | "open";
  /** Closes the connection. */
  rejectPlaintext(): void;
}

export class DialledLeafnode extends LeafnodeSession implements GatedSession {
  readonly #context: DialledContext;
  #hub: LinkInfo | null = null;
  /**
   * The hub's meta group according to its latest INFO, and the group that CONNECT asked to extend.
   * "" means none.
   */
  #hubGroup = "";
  #extendedGroup = "";
  /** The hub's cluster name according to its latest INFO. `remoteCluster` is fixed at the join. */
  #hubCluster = "";
  #isSecured: boolean;
  #hasReadInfo = false;
  /** CONNECT has not been sent yet, because its ML-DSA signature is being computed. */
  #isSigning = false;
  #hidesCallout = false;
  #handshake: Disposable | null = null;
  #pauseMillis = 0;
  #isOutdated = false;
  /** Both ends have bound the link to their system account. */
  #linksSystemAccounts = false;

  constructor(
    deps: LeafnodeDeps,
    connection: Connection,
    timing: LinkTiming,
    context: DialledContext,
  ) {
    super(deps, connection, true, timing);
    this.#context = context;
    this.isSpoke = !context.remote.isHub;
    this.#isSecured = context.encryption === "done";
  }

  override get isHubNatsServer(): boolean {
    return this.#hub?.go.startsWith("go") ?? false;
  }

  get phase(): GatedSession["phase"] {
    if (this.#handshake !== null) {
      return "handshake";
    }
    return this.#hasReadInfo || this.connection.isClosed ? "open" : "awaiting-info";
  }

  rejectPlaintext(): void {
    this.log("error", "TLS leafnode handshake error: the hub sent plaintext after its INFO");
    this.connection.closeFor(closedReason.tlsHandshakeError);
  }

  /** Sends nothing, because the hub sends its INFO first. */
  greet(): void {
    const { account } = this.#context;
    this.log("notice", `Leafnode connection created for account: ${account.name}`);
  }

  protected onConnect(_connect: LinkConnect): void {
    this.end(violation.unknownOperation);
  }

  protected onInfo(info: LinkInfo): void {
    this.#hasReadInfo = true;
    if (this.#hub === null) {
      const isWanted = info.tlsRequired || this.#context.encryption === "always";
      if (isWanted && !this.#isSecured) {
        this.#secure(info);
      } else {
        this.#meet(info);
      }
      return;
    }
    this.#onInfo(info);
    if (this.connection.isClosed) {
      return;
    }
    this.remoteAccount = info.remoteAccount === "" ? this.remoteAccount : info.remoteAccount;
    if (!this.isRegistered && !this.#isSigning && info.connectInfo) {
      this.#join(info);
    } else if (this.isRegistered) {
      this.takeHubAliases(info);
      this.endIfOutdated();
    }
  }

  #onInfo(info: LinkInfo): void {
    this.#hubGroup = info.streamGroup;
    this.#context.onHubInfo(info);
    if (info.cluster !== "" && info.cluster !== this.#hubCluster && isClusterName(info.cluster)) {
      this.#hubCluster = info.cluster;
      this.#reconnectMisnamed();
    }
  }

  /** The joined links that lead to the same cluster as this one, the oldest first. */
  get #linksToCluster(): readonly DialledLeafnode[] {
    return [...this.own.leafnodes.dialled].flatMap((link) =>
      link instanceof DialledLeafnode && link.#hubCluster === this.#hubCluster ? [link] : [],
    );
  }

  /**
   * All links to one cluster must know it by one name, or an import that both ends define would
   * apply twice. A new link takes the name from the oldest one, even if the hub has been renamed
   * since. Links that joined before the hub's servers had agreed on a name reconnect to do that.
   */
  #reconnectMisnamed(): void {
    const [oldest, ...others] = this.#linksToCluster;
    for (const link of others.filter((one) => one.remoteCluster !== oldest?.remoteCluster)) {
      link.#isOutdated = true;
      link.connection.closeFor(closedReason.clusterNameConflict);
    }
  }

  get hasRivalGroup(): boolean {
    return this.#linksSystemAccounts && areRivalGroups(this.#context.ownGroup(), this.#hubGroup);
  }

  get #wantedGroup(): string {
    return this.#context.extension() === "extended" ? this.#hubGroup : "";
  }

  /**
   * The plaintext INFO is used once the hub has shown its certificate. Its URLs are not: the hub
   * repeats them over TLS.
   */
  #secure(info: LinkInfo): void {
    const { connection } = this;
    const { security, host } = this.#context;
    this.#isSecured = true;
    this.log("debug", "Starting TLS leafnode client handshake");
    connection.dueAfter(security.timeoutMillis + answerMillis);
    this.#handshake = security.secure(
      connection.socket,
      host,
      (socket, session) => {
        this.#handshake = null;
        connection.socket = socket;
        connection.tls = session;
        this.log("debug", "TLS handshake complete");
        this.log("debug", `TLS version ${session.version}, cipher suite ${session.cipher}`);
        this.#meet(info, false);
        return connection;
      },
      ({ message }) => {
        this.#handshake = null;
        this.log("error", `TLS leafnode handshake error: ${message}`);
        connection.closeFor(closedReason.tlsHandshakeError);
      },
    );
  }

  /** This INFO only negotiates compression. CONNECT identifies the server. */
  #answer(clientId: number): void {
    this.resendInfo({ clientId });
  }

  protected resendInfo(more: Partial<LinkInfo>): void {
    const compression = this.compression?.advertisedMode ?? "off";
    this.sendInfo({ ...this.own.info(), compression, ...more });
  }

  #meet(info: LinkInfo, trustsUrls = true): void {
    const { clientId, leafnodeUrls, infoOnConnect } = info;
    if (clientId === 0 || (leafnodeUrls.length === 0 && !infoOnConnect)) {
      this.log("error", violation.wrongPort.text);
      this.connection.closeFor(closedReason.wrongPort);
    } else if (!this.turnsToCompression(info, () => this.#answer(clientId))) {
      this.#introduce(trustsUrls ? info : { ...info, leafnodeUrls: [] });
    }
  }

  #introduce(info: LinkInfo): void {
    if (!isClusterName(info.cluster)) {
      this.endWith("cluster name cannot contain spaces", closedReason.protocolViolation);
      return;
    }
    this.#hub = info;
    this.remoteName = info.serverName === "" ? info.serverId : info.serverName;
    this.remoteId = info.serverId;
    this.remoteCluster = info.cluster;
    this.remoteDomain = info.domain;
    this.peerNegotiatesImports = info.negotiatesImports;
    this.hasRemoteStreams = info.jetstream;
    this.#onInfo(info);
    if (
      this.#context.extension() === "extended" &&
      !this.own.unsupported.admits(this, info, info.gitCommit)
    ) {
      return;
    }
    const connect = this.#context.introduce(info);
    if (!(connect instanceof Promise)) {
      this.#sendConnect(connect, info);
      return;
    }
    this.#isSigning = true;
    void connect.then((late) => {
      this.#isSigning = false;
      if (!this.connection.isClosed) {
        this.#sendConnect(late, info);
      }
    });
  }

  #sendConnect(connect: LinkConnect | null, info: LinkInfo): void {
    if (connect === null) {
      this.connection.closeFor(closedReason.writeError);
      return;
    }
    const compression = this.compression?.agreed ?? "off";
    this.extension = this.#context.extension();
    this.#extendedGroup = this.#wantedGroup;
    const streamGroup = this.#extendedGroup || this.#context.ownGroup();
    const takesHolds =
      info.holdsMessages && this.isSpoke && (this.own.isClustered || info.movesLinks);
    this.takesHolds = takesHolds;
    this.isMovable = info.movesLinks;
    this.connection.write(
      linkConnectLine(
        { ...connect, compression, streamGroup, takesHolds, movesLinks: this.isMovable },
        true,
      ),
    );
    this.log("debug", "Remote leafnode connect msg sent");
    const spentMillis = this.deps.clock.monotonicMillis() - this.connection.startMillis;
    this.connection.dueAfter(answerMillis + spentMillis);
    if (!info.infoOnConnect) {
      this.#join(info);
    }
  }

  #join(info: LinkInfo): void {
    const { remote, account } = this.#context;
    if (this.own.leafnodes.isBelow(this, account)) {
      this.account = account;
      this.endLoop(true);
      return;
    }
    if (!this.admission.enter(account)) {
      return;
    }
    this.#hidesCallout = this.#mustHideCallout(account);
    const hashed = { own: account.name, remote: this.remoteAccount };
    const permissions = advertisedPermissions(info, remote, (denied) => [
      ...this.own.withHashes(denied, hashed),
      ...(this.#hidesCallout ? calloutSubjects : []),
    ]);
    const isExtending = this.#extendedGroup !== "" && this.#extendedGroup === info.streamGroup;
    this.#linksSystemAccounts = info.isSystemAccount && this.own.isSystemAccount(account);
    const mayGiveWay =
      this.#linksSystemAccounts && !["", this.#hubGroup].includes(this.#context.ownGroup());
    const isOfServers =
      info.isSystemAccount &&
      carriesServers(mayGiveWay ? permissionsIfExtended(permissions, info, remote) : permissions);
    if ((isExtending || mayGiveWay) && this.own.isSystemAccount(account) && !isOfServers) {
      const wanted = "a system account user that may publish and subscribe to all subjects";
      this.log("warn", `The hub's JetStream cannot be extended without ${wanted}`);
      this.#context.barred();
      if (mayGiveWay) {
        // CONNECT has announced this server's meta group, which the hub would report as a conflict.
        this.#reconnect("does not extend");
        return;
      }
    }
    if (this.endIfOutdated()) {
      return;
    }
    this.remoteCluster = this.#linksToCluster[0]?.remoteCluster ?? this.#hubCluster;
    this.join(account, {
      permissions,
      headers: this.#hub?.headers ?? false,
      protocol: this.#hub?.protocol ?? 0,
      isIsolated: remote.isLocalIsolated,
    });
    this.#context.joined(this);
  }

  /**
   * An operator who binds a dedicated callout account to a hub runs the service there. A link of
   * the global account is for ordinary traffic, and so is one whose other end is the spoke: neither
   * receives callout requests.
   */
  #mustHideCallout(account: Account): boolean {
    const { authenticator, globalAccount } = this.deps.broker;
    return authenticator.hasCalloutIn(account.name) && (account === globalAccount || !this.isSpoke);
  }

  protected hasOutdatedPermissions(account: Account): boolean {
    return this.#hidesCallout !== this.#mustHideCallout(account);
  }

  onRefused(): void {
    // This end does not authenticate the hub by credentials.
  }

  /**
   * Closes the link if the JetStream extension agreed in CONNECT is out of date, so that it
   * reconnects. Returns whether it did.
   */
  endIfOutdated(): boolean {
    const wanted = this.#wantedGroup;
    const isOutdated = this.#hub !== null && wanted !== this.#extendedGroup;
    const isSettled = this.extension === "coming" && this.#context.extension() === "apart";
    if (isSettled && this.isRegistered) {
      this.extension = "apart";
      this.reportStreams(this.#context.account);
    }
    if (isOutdated) {
      this.#reconnect(wanted === "" ? "does not extend" : "extends");
    }
    return isOutdated;
  }

  #reconnect(change: "extends" | "does not extend"): void {
    this.reconnectBecause(`JetStream ${change} the hub's JetStream`);
  }

  /** Closes the link, which is dialled again without the delay that follows a rejection. */
  reconnectBecause(reason: string): void {
    this.#isOutdated = true;
    this.log("notice", `${reason}: reconnecting the leaf node`);
    this.connection.closeFor(closedReason.clientClosed);
  }

  protected override onLate(): void {
    if (this.#hub === null) {
      this.log("debug", "timed out waiting for INFO");
      this.#context.onInfoLate();
      this.connection.closeFor(closedReason.readError);
    } else {
      this.log("debug", "Stale Leaf Node Connection - Closing");
      this.end(violation.staleConnection);
    }
  }

  protected override onError(text: string): void {
    super.onError(text);
    if (text.includes("remote leafnode has same cluster name")) {
      this.onRefusing(clusterPauseMillis);
      this.log(
        "error",
        "Leafnode connection dropped with same cluster name error. Delaying attempt to reconnect for 30s",
      );
    } else if (text.includes("connection rejected since minimum version required is")) {
      this.onRefusing(versionPauseMillis);
      this.log(
        "error",
        "Leafnode connection dropped due to minimum version requirement. Delaying attempt to reconnect for 5s",
      );
    }
  }

  protected override onRefusing(pauseMillis: number): void {
    this.#pauseMillis = pauseMillis;
  }

  override onClosed(reason: ClosedReason): void {
    this.#handshake?.[Symbol.dispose]();
    super.onClosed(reason);
    this.#context.ended(this.#pauseMillis, this.#isOutdated);
  }
}

function carriesServers(permissions: LeafnodePermissions): boolean {
  return ofServers.every(
    (subject) => allowsOutgoing(permissions, subject) && allowsIncoming(permissions, subject),
  );
}

/** The permissions that a link between separate meta groups would have if they were one. */
function permissionsIfExtended(
  current: LeafnodePermissions,
  info: LinkInfo,
  { denyExports }: LeafnodeRemote,
): LeafnodePermissions {
  const { allow, deny } = parseSubjectLists(info.export);
  return { ...current, outgoing: { allow, deny: [...deniedToUser(deny), ...denyExports] } };
}

function advertisedPermissions(
  info: LinkInfo,
  remote: LeafnodeRemote,
  completed: (denied: readonly string[]) => readonly string[],
): LeafnodePermissions {
  return {
    incoming: denying(parseSubjectLists(info.import), completed(remote.denyImports)),
    outgoing: denying(parseSubjectLists(info.export), completed(remote.denyExports)),
    responses: remote.isHub ? null : parseResponses(info.responses),
  };
}

/**
 * Feeds a hub's first bytes to the connection one line at a time, until its first INFO has been
 * read. That INFO may start a TLS handshake, and plaintext that follows it must never reach the
 * parser, not even as the beginning of a line.
 */
export function gateFirstInfo(connection: SocketHandlers, session: GatedSession): SocketHandlers {
  return {
    data: (chunk) => {
      let start = 0;
      while (session.phase === "awaiting-info" && start < chunk.length) {
        const end = chunk.indexOf(lineFeed, start) + 1 || chunk.length;
        // A copy, because the connection may release the memory of a chunk.
        connection.data(chunk.slice(start, end));
        start = end;
      }
      if (start === chunk.length) {
        return;
      }
      if (session.phase === "handshake") {
        session.rejectPlaintext();
      } else {
        connection.data(start === 0 ? chunk : chunk.slice(start));
      }
    },
    partialData: () => connection.partialData?.(),
    drain: () => connection.drain(),
    close: (error) => connection.close(error),
  };
}
