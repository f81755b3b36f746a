// Closes sockets gracefully: it sends FIN first and closes fully a little later, so that a peer
// that is still writing reads the final bytes instead of a reset. One timer serves all sockets.

import { Timer } from "../../base/timer.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Socket } from "../../ports/network.ts";
import type { Timers } from "../../ports/timers.ts";
import { type ClosedReason, closedReason } from "../../protocol/closed-reason.ts";

/**
 * The delay between FIN and the full close. A client that reads the final -ERR closes sooner by
 * itself.
 */
const lingerMillis = 50;
/**
 * An MQTT client that exceeded the Receive Maximum answers thousands of packets before it reads why
 * it was disconnected.
 */
const longLingerMillis = 10_000;
/** A socket that has not accepted the final bytes within this time is closed anyway. */
const giveUpMillis = 1000;

export class Lingering {
  readonly #clock: Clock;
  readonly #timers: Timers;
  /** The time at which each socket is closed. */
  readonly #sockets: Map<Socket, number> = new Map();
  /** The sockets that are reset rather than closed normally. */
  readonly #refused: WeakSet<Socket> = new WeakSet();
  readonly #timer = new Timer();

  constructor(clock: Clock, timers: Timers) {
    this.#clock = clock;
    this.#timers = timers;
  }

  /**
   * Starts the close after everything was written. The caller must keep reading and discarding
   * input. A client that exceeded max_payload is reset after it had time to read the error, because
   * clients of nats-server expect a broken connection.
   */
  finish(socket: Socket, reason: ClosedReason): void {
    if (reason === closedReason.maxPayloadExceeded && socket.kind === "tcp") {
      this.#refused.add(socket);
    } else {
      socket.shutdown(reason);
    }
    this.#endAfter(
      socket,
      reason === closedReason.receiveMaximumExceeded ? longLingerMillis : lingerMillis,
    );
  }

  /** Sets a deadline for closing a socket that still has bytes to write. */
  giveUpLater(socket: Socket): void {
    this.#endAfter(socket, giveUpMillis);
  }

  /** Call this when the peer closed first. */
  forget(socket: Socket): void {
    this.#sockets.delete(socket);
  }

  /** Closes all sockets immediately, at shutdown. */
  stop(): void {
    this.#timer.stop();
    const sockets = [...this.#sockets.keys()];
    this.#sockets.clear();
    for (const socket of sockets) {
      socket.end();
    }
  }

  #endAfter(socket: Socket, millis: number): void {
    this.#sockets.set(socket, this.#clock.monotonicMillis() + millis);
    this.#arm();
  }

  #arm(): void {
    this.#timer.ensure(this.#timers, lingerMillis, () => this.#endDue());
  }

  #endDue(): void {
    const now = this.#clock.monotonicMillis();
    for (const [socket, at] of this.#sockets) {
      if (at <= now) {
        this.#sockets.delete(socket);
        if (this.#refused.has(socket)) {
          socket.terminate();
        } else {
          socket.end();
        }
      }
    }
    if (this.#sockets.size > 0) {
      this.#arm();
    }
  }
}
