// Sends and answers the PINGs of one link. Keepalive PINGs measure the round-trip time and find a
// stale connection. The more frequent probes find a peer that is silent or has rebooted, and show
// the link's backlog.

import type { Broker } from "../broker/broker.ts";
import type { Connection } from "../broker/connection/connection.ts";
import type { Host } from "../ports/host.ts";
import type { SlotCounters } from "../wasm/fabric.ts";
import { AwaitedPongs, type OnPong } from "./awaited-pongs.ts";
import { isHeartbeatTraffic } from "./heartbeat-traffic.ts";
import type { PeerLiveness } from "./peer-liveness.ts";

/** The first PING measures the round-trip time. It is delayed at random by up to a fifth. */
const firstPingMillis = 1000;
const spreadShare = 0.2;
/**
 * A link is probed this long after the last PING or PONG sent on it. The accepting side waits
 * longer, so normally only one side probes.
 */
const diallerProbeMillis = 1000;
const acceptorProbeMillis = 1250;
/**
 * The side that only answers probes sends one too after this much output, because only a PING shows
 * its backlog.
 */
const bulkBytes = 64 * 1024;
/**
 * Input counts as flowing for this long after its last byte, which covers a few retransmissions.
 */
const maxInputGapMillis = 3000;
/**
 * A link that this server has suspended keeps probing for this long. After that, the peer's write
 * deadline can end a circular wait.
 */
const maxSuspendedProbingMillis = 5000;
/** A burst has ended when no input has arrived for this long. */
const burstGapMillis = 250;
/** A burst postpones a probe by at most this long, because only a PING shows a link's backlog. */
const maxProbeDelayMillis = 5000;

const pingLine: Uint8Array = new TextEncoder().encode("PING\r\n");
const pongLine: Uint8Array = new TextEncoder().encode("PONG\r\n");

export interface KeepaliveDeps extends Pick<Host, "clock" | "random"> {
  readonly broker: Pick<Broker, "fabric" | "slowConsumers">;
}

export interface PingTiming {
  readonly pingIntervalMillis: number;
  readonly pingMax: number;
  /**
   * Whether the link is probed with a PING every second even if it is idle. A peer whose machine
   * has rebooted answers with a TCP reset, so the link is redialled at once. An unanswered probe
   * never closes the link.
   */
  readonly probesIdle: boolean;
}

export interface PingedLink {
  readonly connection: Connection;
  readonly isDialled: boolean;
  /** Only a route carries the Raft heartbeats that can replace probes. */
  isRoute(): boolean;
  /** Whether this link is one that `probesIdle` applies to. */
  sendsProbes(): boolean;
  /** Whether the other server keeps this link open until its last messages are read. */
  drainsBeforeStop(): boolean;
  /** Called with each PONG that can measure the round-trip time. */
  onRoundTrip(): void;
  /** Called when too many PINGs are unanswered. It must close the link. */
  onStale(): void;
}

export class LinkKeepalive {
  /** Null until `start`. */
  liveness: PeerLiveness | null = null;
  readonly #deps: KeepaliveDeps;
  readonly #timing: PingTiming;
  readonly #link: PingedLink;
  readonly #connection: Connection;
  #nextPingMillis = 0;
  /** When the last probe was due, or the last PING or PONG was sent. */
  #probedMillis = 0;
  /** Since when a burst has postponed the probe that is due. */
  #postponedMillis: number | null = null;
  /** The bytes that had been sent at the peer's last probe. */
  #probedOutBytes = 0;
  /** The counters when a probe of this route was last due. */
  #checkedCounters: SlotCounters | null = null;
  /** Since when PINGs have been unanswered without interruption. */
  #askedMillis = 0;
  #hasMeasured = false;
  readonly #awaitedPongs: AwaitedPongs = new AwaitedPongs();

  constructor(deps: KeepaliveDeps, timing: PingTiming, link: PingedLink) {
    this.#deps = deps;
    this.#timing = timing;
    this.#link = link;
    this.#connection = link.connection;
  }

  /** Call this once the peer is identified. The connection's timer must then call `onDue`. */
  start(liveness: PeerLiveness): void {
    const { clock, random } = this.#deps;
    this.liveness = liveness;
    const spread = Math.floor(firstPingMillis * spreadShare);
    const soon = Math.min(firstPingMillis, this.#timing.pingIntervalMillis);
    const firstMillis = soon + random.below(spread);
    this.#nextPingMillis = clock.monotonicMillis() + firstMillis;
    this.#connection.dueAfter(firstMillis);
  }

  onPing(): void {
    const connection = this.#connection;
    const deps = this.#deps;
    const now = deps.clock.monotonicMillis();
    const isProbe = now - this.#probedMillis >= diallerProbeMillis / 2;
    this.#probedMillis = now;
    this.#postponedMillis = null;
    connection.write(pongLine);
    deps.broker.slowConsumers.onPeerReading(connection);
    if (isProbe && this.liveness !== null && !connection.isClosed) {
      const { outBytes } = deps.broker.fabric.slotCounters(connection.slot);
      if (outBytes - this.#probedOutBytes >= bulkBytes) {
        this.#sendPing(null);
      }
      this.#probedOutBytes = outBytes;
    }
  }

  onPong(): void {
    const connection = this.#connection;
    const deps = this.#deps;
    connection.pingsOut = 0;
    this.liveness?.onPong(deps.clock.monotonicMillis());
    deps.broker.slowConsumers.onPeerReading(connection);
    this.#awaitedPongs.answer();
  }

  /**
   * Probes do not measure the round trip: gateway order and compression level would change too
   * often.
   */
  readonly #measure: OnPong = (sentMillis) => {
    const spansOutage = this.liveness !== null && sentMillis <= this.liveness.silentMillis;
    if (!(spansOutage && this.#hasMeasured)) {
      this.#hasMeasured = true;
      this.#connection.roundTripMillis = this.#deps.clock.monotonicMillis() - sentMillis;
    }
    this.#link.onRoundTrip();
  };

  get backlogMillis(): number {
    const { isSuspended, lastInMillis } = this.#connection;
    const now = this.#deps.clock.monotonicMillis();
    const isFlowing = isSuspended || now - lastInMillis <= maxInputGapMillis;
    return isFlowing ? now - (this.#awaitedPongs.oldestMillis ?? now) : 0;
  }

  /**
   * Whether the PONG of the last keepalive PING may be queued after input that is arriving, or that
   * this server is not reading.
   */
  get hasInputSincePing(): boolean {
    const { isSuspended, lastInMillis, pingedAtMillis } = this.#connection;
    return isSuspended || lastInMillis > pingedAtMillis;
  }

  ping(): void {
    this.#connection.pingedAtMillis = this.#deps.clock.monotonicMillis();
    this.#connection.pingsOut += 1;
    this.#sendPing(this.#measure);
  }

  /** Measures the round-trip time with a PING that does not count towards `pingMax`. */
  measure(): void {
    this.#sendPing(this.#measure);
  }

  #sendPing(onPong: OnPong | null): void {
    this.#probedMillis = this.#deps.clock.monotonicMillis();
    this.#postponedMillis = null;
    if (this.#awaitedPongs.oldestMillis === null) {
      this.#askedMillis = this.#probedMillis;
    }
    this.#awaitedPongs.add(this.#probedMillis, onPong);
    this.#connection.write(pingLine);
  }

  /**
   * Calls back when the peer has processed everything written so far; at once if too many PINGs are
   * unanswered.
   */
  flush(onFlushed: () => void): void {
    if (this.#awaitedPongs.isFull) {
      onFlushed();
      return;
    }
    this.#sendPing(onFlushed);
  }

  get unansweredSinceMillis(): number | null {
    return this.#awaitedPongs.oldestMillis;
  }

  /**
   * Makes the peer's system reset the connection if it no longer knows it. One probe in flight is
   * enough for that: TCP resends it. More are sent while input arrives, to show that this server is
   * alive to a peer whose own PINGs wait behind a backlog.
   */
  probe(): void {
    const { isSuspended, lastInMillis } = this.#connection;
    const now = this.#deps.clock.monotonicMillis();
    const isReading =
      lastInMillis > (isSuspended ? now - maxSuspendedProbingMillis : this.#probedMillis);
    this.#probedMillis = now;
    if (isReading || this.#awaitedPongs.oldestMillis === null) {
      this.#sendPing(null);
    }
  }

  onDue(nowMillis: number): void {
    const connection = this.#connection;
    const { pingMax, pingIntervalMillis } = this.#timing;
    if (nowMillis >= this.#nextPingMillis) {
      if (this.hasInputSincePing) {
        connection.pingsOut = 0;
      }
      if (connection.pingsOut + 1 > pingMax) {
        this.#link.onStale();
        return;
      }
      if (connection.isSuspended) {
        // The peer's own PINGs are not answered now, so it needs other input in each interval.
        this.probe();
      } else {
        this.ping();
      }
      this.#nextPingMillis = nowMillis + pingIntervalMillis;
    }
    let dueMillis = Math.min(this.#nextPingMillis, this.#probeIfDue(nowMillis));
    if (this.liveness !== null && this.#awaitedPongs.oldestMillis !== null) {
      dueMillis = Math.min(
        dueMillis,
        this.liveness.check(connection, this.#askedMillis, nowMillis),
      );
    }
    if (!connection.isClosed) {
      connection.dueAt(Math.max(nowMillis + 1, dueMillis));
    }
  }

  /**
   * A link that carries messages is probed, unless they are heartbeats. Returns when the next probe
   * may be due.
   */
  #probeIfDue(nowMillis: number): number {
    const pauseMillis = this.#link.isDialled ? diallerProbeMillis : acceptorProbeMillis;
    const dueMillis = this.#probedMillis + pauseMillis;
    if (nowMillis < dueMillis) {
      return dueMillis;
    }
    const isUsed =
      this.#connection.isSuspended || this.#connection.lastActiveMillis > this.#probedMillis;
    if (isUsed || (this.#timing.probesIdle && this.#link.sendsProbes())) {
      const provenMillis = this.#provenAliveUntil(isUsed);
      if (nowMillis < provenMillis) {
        return provenMillis;
      }
      if (this.#waitsForBurst(nowMillis)) {
        return nowMillis + burstGapMillis;
      }
      this.probe();
      return nowMillis + pauseMillis;
    }
    // All unused links are checked in one wake-up.
    return (Math.floor(nowMillis / diallerProbeMillis) + 1) * diallerProbeMillis;
  }

  /**
   * A stopping nats-server closes its socket while the system still sends the end of a burst. A
   * probe would cause a reset, which discards that end.
   */
  #waitsForBurst(nowMillis: number): boolean {
    const { isSuspended, socket, lastInMillis } = this.#connection;
    const isInBurst =
      !this.#link.drainsBeforeStop() &&
      (isSuspended || socket.hasUndelivered?.() || nowMillis - lastInMillis < burstGapMillis);
    const sinceMillis = this.#postponedMillis ?? nowMillis;
    const mustWait = isInBurst && nowMillis - sinceMillis < maxProbeDelayMillis;
    this.#postponedMillis = mustWait ? sinceMillis : null;
    return mustWait;
  }

  /**
   * Until when heartbeats replace the probes of this link. An unused route relies on those of
   * another route to the same server.
   */
  #provenAliveUntil(isUsed: boolean): number {
    const connection = this.#connection;
    const liveness = this.liveness;
    if (!this.#link.isRoute() || liveness === null || connection.isSuspended) {
      return 0;
    }
    if (isUsed) {
      const before = this.#checkedCounters;
      const counters = this.#deps.broker.fabric.slotCounters(connection.slot);
      this.#checkedCounters = counters;
      if (before === null || !isHeartbeatTraffic(before, counters)) {
        return 0;
      }
      liveness.heartbeatLink = connection;
    }
    return liveness.provenAliveUntilMillis;
  }
}
