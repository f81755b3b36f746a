// Decides whether another server has stopped answering: a PING is overdue, and none of the links to
// it shows any progress. Such a server is *silent*. Its links stay open, but queue groups prefer
// other members until it answers again.

import type { Connection } from "../broker/connection/connection.ts";
import type { SilentPeers } from "../broker/connection/silent-peers.ts";

/** A server that is alive sends something at least this often, unless its links are idle. */
const heartbeatMillis = 1000;
/** The time allowed for a PONG, in addition to twice the round-trip time. */
const answerMillis = 750;
/** A round-trip time that was measured during a stall must not delay detection for long. */
const maxRoundTripMillis = 1000;
/**
 * An overdue PING is checked again after this long, because this server may be the one that was
 * paused and has input to read.
 */
const confirmMillis = 250;
/** The heartbeats of all servers are checked at the multiples of this time, in one wake-up. */
const heartbeatCheckMillis = 500;

export class PeerLiveness {
  /**
   * When the server was last found silent. The PONG for an earlier PING measures that outage, and
   * not the network.
   */
  silentMillis: number = Number.NEGATIVE_INFINITY;
  /** The route that was last found to carry only heartbeats. */
  heartbeatLink: Connection | null = null;
  readonly #silentPeers: SilentPeers;
  /** May include links that have closed since the last one was added. */
  #links: Connection[] = [];
  #name = "";
  #isSilent = false;
  /** When the last PONG arrived, which a connection does not count as input. */
  #answeredMillis = 0;
  /** When a PING was first found overdue; null if there was progress since. */
  #overdueMillis: number | null = null;

  constructor(silentPeers: SilentPeers) {
    this.#silentPeers = silentPeers;
  }

  add(link: Connection, serverName: string): void {
    this.#name = serverName;
    this.#setSilent(false);
    this.#links = [...this.#openLinks.filter((other) => other !== link), link];
  }

  get #openLinks(): Connection[] {
    return this.#links.filter(({ isClosed }) => !isClosed);
  }

  onPong(nowMillis: number): void {
    this.#answeredMillis = nowMillis;
    this.#setSilent(false);
  }

  hasHeardRecently(nowMillis: number): boolean {
    return nowMillis - this.#progress(nowMillis).heardMillis <= heartbeatMillis;
  }

  /**
   * A PING before this time would not find the server silent any sooner, because `check` also waits
   * for the next heartbeat.
   */
  get provenAliveUntilMillis(): number {
    const link = this.heartbeatLink;
    if (link === null || link.isClosed || this.#isSilent) {
      return 0;
    }
    const missedMillis = link.lastInMillis + heartbeatMillis;
    return Math.floor(missedMillis / heartbeatCheckMillis) * heartbeatCheckMillis;
  }

  /** Checks a link whose unanswered PINGs began at `askedMillis`. Returns when to check again. */
  check(link: Connection, askedMillis: number, nowMillis: number): number {
    const { heardMillis, sentMillis } = this.#progress(nowMillis);
    if (this.#overdueMillis !== null && heardMillis >= this.#overdueMillis) {
      this.#setSilent(false);
    }
    if (this.#isSilent) {
      return this.#keepTrying(nowMillis);
    }
    const dueMillis =
      Math.max(askedMillis, heardMillis + heartbeatMillis, sentMillis + heartbeatMillis) +
      answerMillis +
      2 * Math.min(link.roundTripMillis, maxRoundTripMillis);
    if (nowMillis < dueMillis) {
      // A later PING on another link to the same server is no progress.
      if (sentMillis >= (this.#overdueMillis ?? 0)) {
        this.#overdueMillis = null;
      }
      return dueMillis;
    }
    this.#overdueMillis ??= nowMillis;
    if (nowMillis < this.#overdueMillis + confirmMillis) {
      return this.#overdueMillis + confirmMillis;
    }
    this.#setSilent(true);
    return this.#keepTrying(nowMillis);
  }

  /** Any link may have begun to retransmit since the last check. Returns when to check again. */
  #keepTrying(nowMillis: number): number {
    this.silentMillis = nowMillis;
    for (const { socket } of this.#openLinks) {
      socket.hastenRetransmissions?.();
    }
    return nowMillis + heartbeatMillis;
  }

  /** When the server last sent something, and when a full socket to it last accepted bytes. */
  #progress(nowMillis: number): { readonly heardMillis: number; readonly sentMillis: number } {
    let heardMillis = this.#answeredMillis;
    let sentMillis = 0;
    for (const { isSuspended, lastInMillis, blockedState } of this.#links) {
      // The PONG may be waiting in a link that this server does not read at present.
      heardMillis = Math.max(heardMillis, isSuspended ? nowMillis : lastInMillis);
      if (blockedState && blockedState.readBytes > 0) {
        sentMillis = Math.max(sentMillis, blockedState.progressAt);
      }
    }
    return { heardMillis, sentMillis };
  }

  #setSilent(isSilent: boolean): void {
    if (!isSilent) {
      this.#overdueMillis = null;
    }
    if (this.#isSilent !== isSilent) {
      this.#isSilent = isSilent;
      this.#silentPeers.set({ serverName: this.#name, links: this.#openLinks, isSilent });
    }
  }
}
