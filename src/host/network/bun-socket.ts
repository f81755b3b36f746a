// Adapts a Bun TCP connection to the `Socket` port. The connections of a listener share the
// handlers that Bun calls.

import { NetworkError } from "../../base/server-error.ts";
import type { Socket, SocketHandlers } from "../../ports/network.ts";
import { loopScheduler } from "../bun-clock.ts";
import { loneClient } from "../disk/lone-client.ts";
import { exitingOnError, rethrowFatal } from "../fatal-errors.ts";
import { FairReading, quickChunkBytes, steadyChunkBytes } from "./fair-reading.ts";
import { plainAddress } from "./network-failure.ts";
import { Retransmissions } from "./retransmissions.ts";
import { type TcpOptions, tcpOptionsOf, unsentBytesOf } from "./tcp-options.ts";

/**
 * After this many small chunks, a socket counts as "steady" (usually low-volume). See
 * fair-reading.ts.
 */
const steadyChunks = 8;

export type Accept = (socket: Socket) => SocketHandlers;

/**
 * Placeholder until a socket's real handlers are set, so that the field need not be nullable. No
 * data is delivered to it.
 */
export const placeholderHandlers: SocketHandlers = { data() {}, drain() {}, close() {} };

/** Replaces a socket that has been upgraded to TLS as the target of Bun's events. */
const released: Pick<BunSocket, "read" | "drain" | "close" | "peerEnded"> = {
  read() {},
  drain() {},
  close() {},
  peerEnded() {},
};

/** Only links that have had an outage are listed, so client sockets need no field for it. */
const retransmissions: WeakMap<BunSocket, Retransmissions> = new WeakMap();

export class BunSocket implements Socket {
  readonly kind = "tcp";
  // Read when the socket opens: Bun no longer knows the peer's address after a reset, a close or a
  // TLS upgrade.
  readonly remoteAddress: string;
  readonly remotePort: number;
  readonly #socket: Bun.Socket<BunSocket>;
  #handlers: SocketHandlers = placeholderHandlers;
  #closed = false;
  /** True if this side ended the connection. */
  #isEnded = false;
  #hasPeerEnded = false;
  /** True once the handlers have been notified of the close. */
  #isOver = false;
  /** Null until the socket delivers a large chunk. */
  #reading: FairReading | null = null;
  /** The number of small chunks since the last large one, capped at `steadyChunks`. */
  #quickChunks = 0;

  constructor(socket: Bun.Socket<BunSocket>) {
    this.#socket = socket;
    this.remoteAddress = plainAddress(socket.remoteAddress);
    this.remotePort = socket.remotePort ?? 0;
  }

  get localAddress(): string {
    return plainAddress(this.#socket.localAddress);
  }

  get localPort(): number {
    return this.#socket.localPort ?? 0;
  }

  write(bytes: Uint8Array, offset: number, length: number): number {
    if (this.#closed) {
      // While the peer's last data is still being delivered, writes appear to succeed and are
      // discarded.
      return this.#isOver ? -1 : length;
    }
    return this.#socket.write(bytes, offset, length);
  }

  pause(): void {
    this.#reading?.pause();
    this.pauseReading();
  }

  resume(): void {
    if (this.#reading?.resume() !== false) {
      this.resumeReading();
    }
  }

  pauseReading(): void {
    if (!this.#closed) {
      this.#socket.pause();
    }
  }

  resumeReading(): void {
    if (!this.#closed) {
      this.#socket.resume();
    }
  }

  shutdown(): void {
    if (!this.#closed) {
      this.#socket.shutdown();
    }
  }

  end(): void {
    this.#isEnded = true;
    this.#reading?.drop();
    if (!this.#closed) {
      this.#socket.end();
    }
  }

  terminate(): void {
    this.#isEnded = true;
    this.#reading?.drop();
    if (!this.#closed) {
      this.#socket.terminate();
    }
  }

  hastenRetransmissions(): void {
    const own = retransmissions.get(this) ?? new Retransmissions(this.#tcpOptions());
    retransmissions.set(this, own);
    own.hasten();
  }

  unsentBytes(): number {
    return unsentBytesOf(this.#tcpOptions());
  }

  hasUndelivered(): boolean {
    return this.#reading?.isWaiting === true;
  }

  #tcpOptions(): TcpOptions {
    const socket = this.#socket;
    return tcpOptionsOf(() => (!this.#closed && "fd" in socket ? Number(socket.fd) : -1));
  }

  redirect(handlers: SocketHandlers): void {
    this.#handlers = handlers;
  }

  /**
   * Detaches the underlying connection for a TLS upgrade. This object then accepts no writes and
   * emits no events.
   */
  release(): Bun.Socket<BunSocket> {
    this.#closed = true;
    this.#isOver = true;
    this.#handlers = placeholderHandlers;
    // Bun still reports incoming data on the old socket. It must not be queued or counted.
    this.#socket.data = released as never;
    return this.#socket;
  }

  /**
   * Like `answer`, but deferred if the turn's budget is spent, as thousands may connect at once.
   * Early data is buffered.
   */
  answerInTime(accept: Accept): void {
    const work = loopScheduler.connections;
    if (!work.isSpent) {
      this.answer(accept);
      return;
    }
    const early: Uint8Array[] = [];
    const keep = (chunk: Uint8Array): void => {
      early.push(chunk);
      this.pauseReading();
    };
    this.#handlers = { ...placeholderHandlers, data: keep };
    work.add("connect", () => {
      this.#handlers = placeholderHandlers;
      this.answer(accept, early);
    });
  }

  /**
   * Passes the new connection to `accept`, which may close the socket before returning its
   * handlers.
   */
  answer(accept: Accept, early: readonly Uint8Array[] = []): void {
    const handlers = accept(this);
    // `accept` may already have called `redirect`.
    this.#handlers = this.#handlers === placeholderHandlers ? handlers : this.#handlers;
    if (early.length > 0) {
      this.resumeReading();
    }
    for (const chunk of early) {
      this.data(chunk);
    }
    if (this.#isOver) {
      this.#handlers.close();
    }
  }

  /** Handles a chunk that Bun has read. Large chunks go through `FairReading`. */
  read(chunk: Uint8Array): void {
    loneClient.onRead(this, chunk.length);
    if (chunk.length < quickChunkBytes && this.#reading?.isBehind !== true) {
      this.#quickChunks = Math.min(this.#quickChunks + 1, steadyChunks);
      this.#handlers.data(chunk);
    } else {
      this.#quickChunks = chunk.length < steadyChunkBytes ? this.#quickChunks : 0;
      this.#reading ??= new FairReading(this);
      this.#reading.take(chunk, this.#quickChunks === steadyChunks);
    }
  }

  data(chunk: Uint8Array): void {
    this.#handlers.data(chunk);
  }

  drain(): void {
    if (!this.#closed) {
      this.#handlers.drain();
    }
  }

  /**
   * Handles the peer's FIN. The close is queued because it takes time, and thousands of peers may
   * disconnect in one turn.
   */
  peerEnded(): void {
    this.#hasPeerEnded = true;
    const end = (): void => {
      if (!this.#closed && this.#handlers.peerEnded?.() !== true) {
        this.#socket.end();
      }
    };
    // The replies to the peer's last requests must go out first, and the scheduler may run before
    // this turn's flush.
    const endSoon = (): void =>
      void setImmediate(exitingOnError, () => loopScheduler.connections.begin("disconnect", end));
    if (this.#reading?.isBehind === true) {
      this.#reading.whenEmpty(endSoon);
    } else {
      endSoon();
    }
  }

  close(failure: Error | undefined): void {
    if (this.#closed) {
      return;
    }
    this.#closed = true;
    // An error after the peer's FIN only means that later writes had no reader, so it is not
    // reported.
    const error = this.#hasPeerEnded ? undefined : failure;
    if (this.#reading?.isBehind === true) {
      this.#reading.whenEmpty(() => this.#notifyClosed(error));
    } else if (this.#isEnded) {
      this.#notifyClosed(error);
    } else {
      // Thousands of peers may disconnect in the same turn, and each can need a lot of cleanup.
      loopScheduler.connections.begin("disconnect", () => this.#notifyClosed(error));
    }
  }

  #notifyClosed(error: Error | undefined): void {
    this.#isOver = true;
    const handlers = this.#handlers;
    this.#handlers = placeholderHandlers;
    if (error === undefined) {
      handlers.close();
    } else {
      handlers.close(new NetworkError(codeOf(error), error.message, error));
    }
  }
}

export function codeOf(error: Error): string {
  return "code" in error ? String(error.code) : "EIO";
}

/**
 * There is deliberately no `error` handler: an exception from the server's handlers must stop the
 * process, not be swallowed.
 */
export function sharedHandlers(
  accept: Accept,
  isRejected?: (socket: object) => boolean,
): Bun.SocketHandler<BunSocket> {
  return {
    binaryType: "uint8array",
    open(socket): void {
      const opened = new BunSocket(socket);
      socket.data = opened;
      if (isRejected?.(socket) === true) {
        opened.terminate();
        return;
      }
      socket.setNoDelay(true);
      exitingOnError(() => opened.answerInTime(accept));
    },
    data(socket, chunk): void {
      try {
        socket.data.read(chunk);
      } catch (error) {
        rethrowFatal(error);
      }
    },
    drain(socket): void {
      exitingOnError(() => socket.data.drain());
    },
    end(socket): void {
      exitingOnError(() => socket.data.peerEnded());
    },
    close(socket, error): void {
      exitingOnError(() => socket.data.close(error));
    },
  };
}
