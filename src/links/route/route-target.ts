// Represents one address at which routes are dialled. It remembers which server answered there,
// detects load balancers, and runs one dialler for each connection that is missing. RouteDials
// decides which targets exist.

import type { NetworkError } from "../../base/server-error.ts";
import type { LinkUrl } from "../../config/options/link-options.ts";
import type { Options } from "../../config/options/options.ts";
import { hostAndPort } from "../../formats/address.ts";
import type { Log } from "../../ports/log.ts";
import type { Socket, SocketHandlers } from "../../ports/network.ts";
import type { LinkInfo } from "../../protocol/server-info.ts";
import {
  Dialler,
  type DiallerDeps,
  type DialUrl,
  dialError,
  slowRetryMillis,
  steadyRetryMillis,
} from "../dialler.ts";
import { forgetAfterMillis, maxLearnedWaitMillis } from "../learned-address.ts";
import { NameDialler, type NameDiallerDeps } from "../name-dialler.ts";

const dialTimeoutMillis = 1000;
/** A load balancer is dialled until this many consecutive connections have found no new server. */
const balancerProbes = 12;
/**
 * Like `balancerProbes`, but for an address that is not the answering server's own: it may be a
 * load balancer, or just NAT.
 */
const indirectProbes = 3;
const probeIntervalMillis = 10;
/**
 * The server that dialled the first connection gets this long to dial the rest of the pool itself.
 */
const peerHeadStartMillis = 250;

/** Why a connection was dialled. */
export interface RouteDialTarget {
  readonly target: RouteTarget;
  readonly url: LinkUrl;
  /** False if the address was learned from another server. */
  readonly isConfigured: boolean;
  /** The account that the connection is dedicated to, or "". */
  readonly account: string;
  /** The `gossipMode` of the INFO that announced the address. */
  readonly gossipMode: number;
}

/** The connections that a routed server still needs. */
export interface RouteNeeds {
  /** Account names; "" stands for a connection of the shared pool. */
  readonly accounts: readonly string[];
  /** This server dialled at least one of the existing connections. */
  readonly isDialledHere: boolean;
}

/** What targets need to know about the current routes. */
export interface MeshView {
  /** Null if there is no route to that server. */
  needsOf(serverId: string): RouteNeeds | null;
  /** Whether both servers have accepted a route between them. */
  isConfirmed(serverId: string): boolean;
  readonly routedIds: readonly string[];
  /**
   * True if a routed server reports a route to this server, or to any if `serverId` is null, and
   * there is none here.
   */
  isMissing(serverId: string | null): boolean;
}

export interface RouteTargetDeps extends DiallerDeps, NameDiallerDeps {
  readonly log: Log;
  readonly options: () => Options;
  readonly mesh: () => MeshView;
  readonly open: (socket: Socket, dialTarget: RouteDialTarget) => SocketHandlers;
  /** An attempt to connect failed. */
  readonly onFailed: (target: RouteTarget) => void;
}

/** The outcome of the latest attempt. */
export type TargetOutcome = "none" | "refused" | "unreachable" | "self" | "server" | "rejected";

export class RouteTarget implements Disposable {
  url: DialUrl;
  isConfigured = false;
  /** Another address of the same host name leads to a server, so this one may be unused. */
  hasWorkingSibling = false;
  gossipMode = 0;
  /** The other server that answered here last, or that was announced with this address. */
  serverId = "";
  serverName = "";
  outcome: TargetOutcome = "none";
  /** A server, possibly this one, has answered here. */
  hasAnswered = false;
  /** The address is this server's own listener, so it is never dialled again. */
  isOwnListener = false;
  /** Different servers answer at this address. */
  isBalanced = false;
  readonly #deps: RouteTargetDeps;
  /** A learned address may be a host name. Configured names have a target for each address. */
  readonly #names: NameDialler;
  readonly #diallers: Map<string, Dialler> = new Map();
  /** Accounts whose connection is open and has not completed the handshake. */
  readonly #joining: Set<string> = new Set();
  /**
   * Accounts whose connection was closed since the last update. They are redialled with back-off.
   */
  readonly #closed: Set<string> = new Set();
  readonly #seenIds: Set<string> = new Set();
  #isIndirect = false;
  /** Consecutive connections that found no new server. */
  #redundantDials = 0;
  /** The answers of another server here since a route to it was last confirmed. */
  #unconfirmedAnswers = 0;
  #wasConnected = false;
  #isIncompatible = false;
  #aliveMillis: number;

  constructor(deps: RouteTargetDeps, url: DialUrl) {
    this.#deps = deps;
    this.#names = new NameDialler(deps);
    this.url = url;
    this.#aliveMillis = deps.clock.monotonicMillis();
  }

  /** More connections must be made to find out which servers are behind this address. */
  get isExploring(): boolean {
    const probes = this.isBalanced ? balancerProbes : indirectProbes;
    return (this.isBalanced || this.#isIndirect) && this.#redundantDials < probes;
  }

  /** Another server has answered here, but no route to it has been confirmed. */
  get awaitsRoute(): boolean {
    return this.#unconfirmedAnswers > 0;
  }

  /** An earlier connection has already ended without being confirmed. */
  get isRefusing(): boolean {
    return this.#unconfirmedAnswers > 1;
  }

  get isExpired(): boolean {
    return !this.isConfigured && this.#silentMillis >= forgetAfterMillis;
  }

  get #silentMillis(): number {
    const mesh = this.#deps.mesh();
    const now = this.#deps.clock.monotonicMillis();
    if (mesh.isMissing(this.serverId) || mesh.needsOf(this.serverId) !== null) {
      this.#aliveMillis = now;
      return 0;
    }
    return Math.max(1, now - this.#aliveMillis);
  }

  // --- events

  /** Another server has announced that this server is at the address. */
  announced(serverId: string, serverName: string): void {
    if (!this.isBalanced && this.#deps.mesh().needsOf(this.serverId) !== null) {
      // Either the routed server has gone without a trace, or the address is shared. Dialling it
      // shows which.
      this.#isIndirect = true;
      this.#redundantDials = 0;
      return;
    }
    this.serverId = serverId;
    this.serverName = serverName;
    this.#aliveMillis = this.#deps.clock.monotonicMillis();
  }

  /** The connection led back to this server. */
  reachedSelf(isOwnListener: boolean): void {
    this.outcome = "self";
    this.hasAnswered = true;
    this.isOwnListener = isOwnListener;
    this.isBalanced = !isOwnListener;
    this.#redundantDials += 1;
  }

  /**
   * Another server answered. `isIndirect` is true if it listens on a different address than the one
   * dialled.
   */
  reached({ serverId, serverName }: LinkInfo, isIndirect: boolean): void {
    const mesh = this.#deps.mesh();
    const isOther = serverId !== this.serverId && serverName !== this.serverName;
    this.isBalanced ||=
      isOther && this.#seenIds.has(this.serverId) && mesh.needsOf(this.serverId) !== null;
    this.#isIndirect = isIndirect;
    const isNew = !this.#seenIds.has(serverId);
    this.#redundantDials = isNew ? 0 : this.#redundantDials + 1;
    if (isNew) {
      const routed = new Set(mesh.routedIds);
      for (const id of [...this.#seenIds].filter((seen) => !routed.has(seen))) {
        this.#seenIds.delete(id);
      }
      this.#seenIds.add(serverId);
    }
    this.outcome = "server";
    this.#unconfirmedAnswers = mesh.isConfirmed(serverId) ? 0 : this.#unconfirmedAnswers + 1;
    this.hasAnswered = true;
    this.serverId = serverId;
    this.serverName = serverName;
  }

  /** The other server has confirmed a connection that was dialled here. */
  established(account: string): void {
    this.#joining.delete(account);
    this.#wasConnected = true;
  }

  /** A connection that was dialled here ended before it was confirmed. */
  abandoned(account: string, why: "duplicate" | "rejected" | "unsuited"): void {
    this.#joining.delete(account);
    this.#closed.add(account);
    this.#isIncompatible = why === "unsuited";
    if (why !== "duplicate") {
      this.outcome = "rejected";
    }
  }

  /** An established connection to that server ended, whichever side dialled it. */
  lost(serverId: string, account: string): void {
    if (serverId === this.serverId || this.#seenIds.has(serverId)) {
      this.#closed.add(account);
      this.#aliveMillis = this.#deps.clock.monotonicMillis();
      this.#wasConnected = true;
      this.#redundantDials = this.isBalanced ? 0 : this.#redundantDials;
    }
  }

  dialNow(): void {
    for (const dialler of this.#diallers.values()) {
      dialler.dialNow();
    }
  }

  // --- dialling

  /** Starts the diallers for missing connections and stops all others. */
  update(): void {
    if (this.#deps.mesh().isConfirmed(this.serverId)) {
      this.#unconfirmedAnswers = 0;
    }
    const { accounts, isDialledHere } = this.#needs();
    for (const [account, dialler] of this.#diallers) {
      if (!accounts.includes(account)) {
        dialler.stop();
      }
    }
    for (const account of accounts) {
      const dialler = this.#diallerFor(account);
      if (dialler.isActive || this.#joining.has(account)) {
        continue;
      }
      if (!this.#closed.has(account)) {
        dialler.dial(isDialledHere ? 0 : peerHeadStartMillis);
      } else if (this.isExploring && this.outcome !== "rejected") {
        dialler.dial(probeIntervalMillis);
      } else {
        dialler.redial(this.#isIncompatible ? slowRetryMillis : 0);
      }
    }
    this.#closed.clear();
  }

  #needs(): RouteNeeds {
    const mesh = this.#deps.mesh();
    if (this.isOwnListener) {
      return { accounts: [], isDialledHere: true };
    }
    if (!this.isBalanced) {
      const needs = mesh.needsOf(this.serverId) ?? { accounts: [""], isDialledHere: true };
      // JetStream's bootstrap waits for an answer at every configured address, even if the server
      // announced there has dialled all routes itself.
      const needsProbe = this.isExploring || (this.isConfigured && !this.hasAnswered);
      return needsProbe && needs.accounts.length === 0
        ? { accounts: [""], isDialledHere: true }
        : needs;
    }
    // An address that only ever led to this server is probably its own, behind NAT or a proxy.
    const isShared = this.#seenIds.size > 0;
    const { routedIds } = mesh;
    const lacking = routedIds.flatMap((id) => (isShared ? (mesh.needsOf(id)?.accounts ?? []) : []));
    const seeksServers =
      this.isExploring || routedIds.length === 0 || (isShared && mesh.isMissing(null));
    return {
      accounts: [...new Set([...(seeksServers ? [""] : []), ...lacking])],
      isDialledHere: true,
    };
  }

  #diallerFor(account: string): Dialler {
    const known = this.#diallers.get(account);
    if (known !== undefined) {
      return known;
    }
    const { log, open } = this.#deps;
    const deps = { ...this.#deps, network: this.#names };
    const dialler = new Dialler(deps, {
      addresses: () => [this.url],
      dialTimeoutMillis,
      maxWaitMillis: (rounds) => this.#maxWaitMillis(rounds),
      trying: (to) =>
        log.debug(`Trying to connect to route on ${hostAndPort(to)} (${addressOfTarget(to)})`),
      open: (socket) => {
        this.#joining.add(account);
        const { url, isConfigured, gossipMode } = this;
        return open(socket, { target: this, url, isConfigured, account, gossipMode });
      },
      failed: (to, error, attempt) => this.#failed(to, error, attempt),
    });
    this.#diallers.set(account, dialler);
    return dialler;
  }

  /** For example the IPv6 address of a name whose server listens on IPv4 only. */
  get #seemsUnused(): boolean {
    return this.hasWorkingSibling && this.outcome === "refused" && !this.hasAnswered;
  }

  #maxWaitMillis(rounds: number): number {
    const { connectRetries = 0, connectBackoff = false } = this.#deps.options().cluster ?? {};
    const silentMillis = this.#silentMillis;
    if (this.isConfigured) {
      const isSlow = silentMillis > 0 && (connectBackoff || this.#seemsUnused);
      return isSlow ? slowRetryMillis : steadyRetryMillis;
    }
    // A learned address that now rejects this server has probably been given to another cluster.
    const wasConnected = this.#wasConnected && this.outcome !== "rejected";
    const options = { connectRetries, connectBackoff };
    return maxLearnedWaitMillis({ wasConnected, silentMillis }, rounds, options);
  }

  #failed(to: DialUrl, error: NetworkError, attempt: number): void {
    const { log, options, onFailed } = this.#deps;
    const { cluster, connectErrorReports, reconnectErrorReports } = options();
    this.outcome = error.code === "ECONNREFUSED" ? "refused" : "unreachable";
    const reports = this.#wasConnected ? reconnectErrorReports : connectErrorReports;
    const isExpected = this.isConfigured
      ? !this.#seemsUnused
      : attempt <= (cluster?.connectRetries ?? 0) + 1;
    const isReported = isExpected && (attempt === 1 || attempt % reports === 0);
    const problem = dialError({ ...to, host: to.ip ?? to.host }, error);
    log[isReported ? "error" : "debug"](
      `Error trying to connect to route (attempt ${attempt}): ${problem}`,
    );
    onFailed(this);
  }

  [Symbol.dispose](): void {
    this.#names[Symbol.dispose]();
    for (const dialler of this.#diallers.values()) {
      dialler[Symbol.dispose]();
    }
  }
}

/** "address:port", which identifies a target. */
export function addressOfTarget({ ip, host, port }: DialUrl): string {
  return hostAndPort({ host: (ip ?? host).toLowerCase(), port });
}
