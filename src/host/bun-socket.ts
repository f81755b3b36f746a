// One TCP connection of Bun's with the face of our port. The handlers that Bun calls are shared by all of a listener.

import { NetworkError } from "../base/server-error.ts";
import type { Socket, SocketHandlers } from "../ports/network.ts";
import { FairReading, quickChunkBytes, steadyChunkBytes } from "./fair-reading.ts";
import { exitingOnError, throwAsLast } from "./fatal-errors.ts";
import { loopTurns } from "./loop-turns.ts";
import { plainAddress } from "./network-failure.ts";

/** Behind so many small chunks a socket counts as one that usually gives little. */
const steadyChunks = 8;

export type Accept = (socket: Socket) => SocketHandlers;

/** Nothing is read from a socket before its handlers are known; this keeps the field's type simple. */
export const unanswered: SocketHandlers = { data() {}, drain() {}, close() {} };

/** In the place of a socket that goes on as another. */
const released: Pick<BunSocket, "read" | "drain" | "close" | "peerEnded"> = {
  read() {},
  drain() {},
  close() {},
  peerEnded() {},
};

export class BunSocket implements Socket {
  readonly kind = "tcp";
  readonly #socket: Bun.Socket<BunSocket>;
  #handlers: SocketHandlers = unanswered;
  #closed = false;
  /** By us. */
  #isEnded = false;
  #hasPeerEnded = false;
  /** The handlers know that it is closed. */
  #isOver = false;
  #remoteAddress: string | null = null;
  #remotePort = 0;
  /** Null: it never gave much at once. */
  #reading: FairReading | null = null;
  /** Since it gave much. */
  #quickChunks = 0;

  constructor(socket: Bun.Socket<BunSocket>) {
    this.#socket = socket;
  }

  // Bun forgets the address on closing, and who closed is still asked for it afterwards.
  get remoteAddress(): string {
    this.#remoteAddress ??= plainAddress(this.#socket.remoteAddress);
    return this.#remoteAddress;
  }

  get remotePort(): number {
    if (this.#remotePort === 0) {
      this.#remotePort = this.#socket.remotePort ?? 0;
    }
    return this.#remotePort;
  }

  get localAddress(): string {
    return plainAddress(this.#socket.localAddress);
  }

  get localPort(): number {
    return this.#socket.localPort ?? 0;
  }

  write(bytes: Uint8Array, offset: number, length: number): number {
    if (this.#closed) {
      // While the last that the peer said is handed over, what it is told is lost on the way.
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

  redirect(handlers: SocketHandlers): void {
    this.#handlers = handlers;
  }

  /** The connection goes on as another socket: this one takes and tells nothing more. */
  release(): Bun.Socket<BunSocket> {
    // Bun forgets the peer's address on the upgrade, and the log line of a failed handshake needs it.
    this.#remoteAddress = this.remoteAddress;
    this.#remotePort = this.remotePort;
    this.#closed = true;
    this.#isOver = true;
    this.#handlers = unanswered;
    // Bun still shows what comes: nobody shall wait for it, or count it.
    this.#socket.data = released as never;
    return this.#socket;
  }

  /** As answer, when the turn has time for it: thousands may come together. What it says before that waits. */
  answerInTime(accept: Accept): void {
    const { work } = loopTurns;
    if (!work.isSpent) {
      this.answer(accept);
      return;
    }
    const early: Uint8Array[] = [];
    const keep = (chunk: Uint8Array): void => {
      early.push(chunk);
      this.pauseReading();
    };
    this.#handlers = { ...unanswered, data: keep };
    work.add(() => {
      this.#handlers = unanswered;
      this.answer(accept, early);
    });
  }

  /** Lets the listener's owner answer the new connection, which may close it before it has answered. */
  answer(accept: Accept, early: readonly Uint8Array[] = []): void {
    const handlers = accept(this);
    // It may have been redirected already.
    this.#handlers = this.#handlers === unanswered ? handlers : this.#handlers;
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

  /** What Bun read. */
  read(chunk: Uint8Array): void {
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

  /** The peer says nothing more. Closing is work for the system, too, and thousands may leave in the same turn. */
  peerEnded(): void {
    this.#hasPeerEnded = true;
    // What it asked last is answered at the end of this turn.
    loopTurns.work.add(() => {
      if (!this.#closed) {
        this.#socket.end();
      }
    });
  }

  close(failure: Error | undefined): void {
    if (this.#closed) {
      return;
    }
    this.#closed = true;
    // What was written to it since then had nobody to read it.
    const error = this.#hasPeerEnded ? undefined : failure;
    if (this.#reading?.isBehind === true) {
      this.#reading.whenEmpty(() => this.#notifyClosed(error));
    } else if (this.#isEnded) {
      this.#notifyClosed(error);
    } else {
      // Thousands may leave in the same turn, each with much to clear up.
      loopTurns.work.doInTime(() => this.#notifyClosed(error));
    }
  }

  #notifyClosed(error: Error | undefined): void {
    this.#isOver = true;
    const handlers = this.#handlers;
    this.#handlers = unanswered;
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

/** There is no `error` among them: what our own handlers throw must stop the process, not be swallowed here. */
export function sharedHandlers(accept: Accept): Bun.SocketHandler<BunSocket> {
  return {
    binaryType: "uint8array",
    open(socket): void {
      const opened = new BunSocket(socket);
      socket.data = opened;
      socket.setNoDelay(true);
      exitingOnError(() => opened.answerInTime(accept));
    },
    data(socket, chunk): void {
      try {
        socket.data.read(chunk);
      } catch (error) {
        throwAsLast(error);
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
