// Pings clients once soon after CONNECT to measure the round-trip time, then periodically while
// they are silent, and closes those that do not reply. Deadlines are kept in the shared wheel and
// measurements on the connection.

import type { Host } from "../../ports/host.ts";
import type { Log } from "../../ports/log.ts";
import { violation } from "../../protocol/violation.ts";
import type { Fabric } from "../../wasm/fabric.ts";
import type { Connection } from "./connection.ts";
import type { DeadlineWheel } from "./deadline-wheel.ts";

/** The delay of the first PING after CONNECT, unless the ping interval is shorter. */
export const firstPingMillis = 2000;
/** A round-trip time older than this is measured again, even if the client is busy. */
const roundTripAgeMillis = 60 * 60 * 1000;
/**
 * The first PING is delayed by up to this fraction, so that clients that connected together are not
 * pinged together.
 */
const spreadShare = 0.2;

/**
 * No PING is sent for this long after a wait for a rate limit, because a busy server may take a
 * while to read more.
 */
const minQuietAfterThrottleMillis = 1000;

const pingLine: Uint8Array = new TextEncoder().encode("PING\r\n");

export interface KeepaliveLimits {
  readonly pingIntervalMillis: number;
  readonly pingMax: number;
  /** The interval for WebSocket clients. With 0, `pingIntervalMillis` applies. */
  readonly websocketPingIntervalMillis: number;
}

export interface KeepaliveDeps extends Pick<Host, "clock" | "random"> {
  readonly fabric: Fabric;
  readonly log: Log;
  readonly wheel: DeadlineWheel<Connection>;
}

export class Keepalive {
  readonly #deps: KeepaliveDeps;
  #limits: KeepaliveLimits;
  #staleConnections = 0;

  constructor(deps: KeepaliveDeps, limits: KeepaliveLimits) {
    this.#deps = deps;
    this.#limits = limits;
  }

  applyLimits(limits: KeepaliveLimits): void {
    this.#limits = limits;
  }

  get staleConnections(): number {
    return this.#staleConnections;
  }

  /** Starts the keepalive of a connection that is not required to send CONNECT. */
  onAccepted(connection: Connection): void {
    this.#pingAfter(connection, this.#intervalOf(connection));
  }

  /** Until the first PONG, the round-trip time is estimated as the time from INFO to CONNECT. */
  onConnect(connection: Connection): void {
    connection.roundTripMillis = this.#deps.clock.monotonicMillis() - connection.startMillis;
  }

  onJoined(connection: Connection): void {
    const soon = Math.min(firstPingMillis, this.#intervalOf(connection));
    const spread = Math.floor(soon * spreadShare);
    this.#pingAfter(connection, soon + (spread > 0 ? this.#deps.random.below(spread) : 0));
  }

  onPong(connection: Connection): void {
    connection.pingsOut = 0;
    if (connection.pingedAtMillis > 0) {
      const now = this.#deps.clock.monotonicMillis();
      connection.roundTripMillis = now - connection.pingedAtMillis;
    }
  }

  onDue(connection: Connection, now: number): void {
    const { log } = this.#deps;
    if (log.isDebug) {
      log.debug(`${connection.label} - Client Ping Timer`);
    }
    // A suspended client is not silent: its PONG may be in the input that this server is not
    // reading.
    const silence = connection.isSuspended ? 0 : now - connection.lastInMillis;
    const isRoundTripKnown =
      connection.pingedAtMillis > 0 && now - connection.pingedAtMillis <= roundTripAgeMillis;
    // The PONG of a throttled client may be in the part of its backlog that is not read yet. If the
    // client has closed its socket, a PING would also make its operating system discard the
    // messages that it has not sent yet.
    const quietMillis = Math.max(this.#intervalOf(connection), minQuietAfterThrottleMillis);
    const isThrottled = connection.limited?.throttle.hasWaitedSince(now - quietMillis);
    if (isThrottled || (silence < this.#intervalOf(connection) && isRoundTripKnown)) {
      if (log.isDebug) {
        const ago = `${Math.round(silence / 1000)}s`;
        const text = `Delaying PING due to remote client data or ping ${ago} ago`;
        log.debug(`${connection.label} - ${text}`);
      }
    } else if (connection.pingsOut + 1 > this.#limits.pingMax) {
      this.#staleConnections += 1;
      if (log.isDebug) {
        log.debug(`${connection.label} - Stale Client Connection - Closing`);
      }
      connection.sendViolation(violation.staleConnection);
      return;
    } else {
      this.ping(connection);
    }
    this.#pingAfter(connection, this.#intervalOf(connection));
  }

  ping(connection: Connection): void {
    connection.pingedAtMillis = this.#deps.clock.monotonicMillis();
    connection.pingsOut += 1;
    this.#deps.fabric.awaitPong(connection.slot, true);
    connection.write(pingLine);
  }

  #intervalOf({ kind }: Connection): number {
    const { pingIntervalMillis, websocketPingIntervalMillis } = this.#limits;
    return (kind === "websocket" && websocketPingIntervalMillis) || pingIntervalMillis;
  }

  #pingAfter(connection: Connection, millis: number): void {
    this.#deps.wheel.set(connection, this.#deps.clock.monotonicMillis() + millis);
  }
}
