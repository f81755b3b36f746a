// Represents another cluster of the supercluster: its configured and learned addresses, and the one
// outbound gateway to it, which is redialled whenever it closes.

import type { Broker } from "../../broker/broker.ts";
import type { SilentPeers } from "../../broker/connection/silent-peers.ts";
import type { LinkUrl } from "../../config/options/link-options.ts";
import type { Options } from "../../config/options/options.ts";
import { hostAndPort } from "../../formats/address.ts";
import { goQuote } from "../../formats/go-quote.ts";
import type { Log } from "../../ports/log.ts";
import type { Socket, SocketHandlers } from "../../ports/network.ts";
import { DialOrder } from "../dial-order.ts";
import {
  Dialler,
  type DiallerDeps,
  dialError,
  slowRetryMillis,
  stableMillis,
  steadyRetryMillis,
} from "../dialler.ts";
import { forgetAfterMillis, maxLearnedWaitMillis } from "../learned-address.ts";
import { LinkMove } from "../link-move.ts";
import { NameDialler, type NameDiallerDeps } from "../name-dialler.ts";
import { SilentFailover } from "../silent-failover.ts";
import type { GatewaySession } from "./gateway-session.ts";

const dialTimeoutMillis = 1000;

export interface ClusterDialDeps extends Omit<DiallerDeps & NameDiallerDeps, "network"> {
  /** Each cluster may be dialled with different certificates. */
  networkFor(cluster: string, configured: readonly LinkUrl[]): DiallerDeps["network"];
  readonly log: Log;
  readonly broker: Broker;
  readonly silentPeers: SilentPeers;
  readonly options: () => Options;
  open(cluster: RemoteCluster, socket: Socket, to: LinkUrl): SocketHandlers;
}

/** The owner of all remote clusters. */
export interface ClusterOwner {
  /** Whether a server of that cluster has an inbound gateway to this server. */
  hasInbound(cluster: RemoteCluster): boolean;
  /** Removes a discovered cluster that has been unreachable for too long. */
  forget(cluster: RemoteCluster): void;
}

export class RemoteCluster implements Disposable {
  readonly name: string;
  readonly hash: string;
  /** The configured URLs. Empty for a discovered cluster. */
  readonly configured: readonly LinkUrl[];
  /** The outbound connection, which may still be in its handshake. */
  session: GatewaySession | null = null;
  /** Dials with the TLS settings for this cluster. */
  readonly network: NameDialler;
  readonly #deps: ClusterDialDeps;
  readonly #owner: ClusterOwner;
  readonly #dialler: Dialler;
  readonly #failover: SilentFailover;
  readonly #move: LinkMove;
  readonly #order: DialOrder;
  /** The latest connection has been registered. */
  #hasJoined = false;
  #wasConnected = false;
  /** When the last outbound gateway was registered, which precedes its authentication. */
  #connectedMillis = Number.NEGATIVE_INFINITY;
  /** When the cluster was last known to be up. */
  #aliveMillis: number;

  constructor(
    deps: ClusterDialDeps,
    owner: ClusterOwner,
    { name, hash }: { readonly name: string; readonly hash: string },
    configured: readonly LinkUrl[],
  ) {
    this.#deps = deps;
    this.#owner = owner;
    this.name = name;
    this.hash = hash;
    this.configured = configured;
    this.#order = new DialOrder({
      random: deps.random,
      configured,
      isFixed: false,
      prefersConfigured: false,
    });
    this.#aliveMillis = deps.clock.monotonicMillis();
    const network = new NameDialler({ ...deps, network: deps.networkFor(name, configured) });
    this.network = network;
    this.#dialler = new Dialler(
      { ...deps, network },
      {
        addresses: () => this.#order.urls,
        dialTimeoutMillis,
        maxWaitMillis: (rounds) => this.#maxWaitMillis(rounds),
        trying: (to, round) => this.#report("Connecting to", to, round, "", "notice"),
        open: (socket, to) => {
          this.#order.current = to;
          this.#hasJoined = false;
          return deps.open(this, socket, to);
        },
        failed: (to, error, round) => this.#failed(to, round, dialError(to, error)),
      },
    );
    this.#move = new LinkMove(deps.broker, deps.timers);
    this.#failover = new SilentFailover({
      ...deps,
      network,
      link: () => this.session,
      order: this.#order,
      open: (socket, to) => this.#dialler.adopt(socket, to),
    });
  }

  get isConfigured(): boolean {
    return this.configured.length > 0;
  }

  /** The addresses in the form that is gossiped to other servers. */
  get urls(): readonly string[] {
    return this.#order.urls.map(hostAndPort);
  }

  dial(): void {
    this.#dialler.dial();
  }

  /**
   * The connection ended. `isIncompatible`: the two clusters cannot be linked as they are
   * configured now.
   */
  dialAgain(isIncompatible = false): void {
    this.#aliveMillis = this.#deps.clock.monotonicMillis();
    this.#order.ended(this.#hasJoined && this.#aliveMillis - this.#connectedMillis >= stableMillis);
    this.#dialler.redial(isIncompatible ? slowRetryMillis : 0);
  }

  /** The cluster is known to be up: if there is no gateway to it, it is dialled now. */
  dialNow(): void {
    this.#aliveMillis = this.#deps.clock.monotonicMillis();
    // Servers announce each gateway to each other. If the cluster then rejects it, they would
    // otherwise make each other dial without a pause.
    if (this.#aliveMillis - this.#connectedMillis >= stableMillis) {
      this.#dialler.dialNow();
    }
  }

  connected(gateway: GatewaySession): void {
    this.#move.onJoined(gateway);
    this.#hasJoined = true;
    this.#wasConnected = true;
    this.#connectedMillis = this.#deps.clock.monotonicMillis();
  }

  /** Adds advertised addresses. With `isAll`, they replace those learned earlier. */
  learn(advertised: readonly string[], isAll: boolean): void {
    this.#order.learn(advertised, isAll);
  }

  [Symbol.dispose](): void {
    this.#dialler[Symbol.dispose]();
    this.#failover[Symbol.dispose]();
    this.#move[Symbol.dispose]();
    this.network[Symbol.dispose]();
  }

  #report(what: string, to: LinkUrl, round: number, why: string, level: "notice" | "error"): void {
    const { log, options } = this.#deps;
    const { gateway, connectErrorReports, reconnectErrorReports } = options();
    const reports = this.#wasConnected ? reconnectErrorReports : connectErrorReports;
    const isExpected = this.isConfigured || round <= (gateway?.connectRetries ?? 0) + 1;
    const isReported = isExpected && (round === 1 || round % reports === 0);
    const kind = this.isConfigured ? "explicit" : "implicit";
    const where = hostAndPort(to);
    const text = `${what} ${kind} gateway ${goQuote(this.name)} (${where}) at ${where} (attempt ${round})${why}`;
    log[isReported ? level : "debug"](text);
  }

  #failed(to: LinkUrl, round: number, why: string): void {
    this.#move.onDialFailed(this.#order.urls.length);
    this.#report("Error connecting to", to, round, `: ${why}`, "error");
    if (!this.isConfigured && this.#silentMillis >= forgetAfterMillis) {
      this.#owner.forget(this);
    }
  }

  /** 0 while a server of the cluster has a gateway to this server. */
  get #silentMillis(): number {
    const now = this.#deps.clock.monotonicMillis();
    if (this.#owner.hasInbound(this)) {
      this.#aliveMillis = now;
      return 0;
    }
    return Math.max(1, now - this.#aliveMillis);
  }

  #maxWaitMillis(rounds: number): number {
    const { connectRetries = 0, connectBackoff = false } = this.#deps.options().gateway ?? {};
    const silentMillis = this.#silentMillis;
    if (this.isConfigured) {
      return connectBackoff && silentMillis > 0 ? slowRetryMillis : steadyRetryMillis;
    }
    const address = { wasConnected: this.#wasConnected, silentMillis };
    return maxLearnedWaitMillis(address, rounds, { connectRetries, connectBackoff });
  }
}
