// Implements in-process pipes that behave like sockets, with partial writes, back-pressure and a
// single close event. Except for `close`, no handler runs before the call that triggered it has
// returned.

import { NetworkError } from "../../base/server-error.ts";
import type { Pipe, Socket, SocketHandlers } from "../../ports/network.ts";
import type { Timers } from "../../ports/timers.ts";

type Accept = (socket: Socket) => SocketHandlers;

/** The bytes that each direction buffers before writes become partial. */
const pipeCapacity: number = 256 * 1024;

const loopback = "127.0.0.1";
const placeholderHandlers: SocketHandlers = { data() {}, drain() {}, close() {} };

class PipeEnd implements Socket {
  readonly kind = "in-process";
  readonly remoteAddress: string;
  readonly localAddress: string;
  readonly remotePort: number;
  readonly localPort: number;
  bufferedBytes: Pipe["bufferedBytes"];
  readonly #timers: Timers;
  readonly #capacity: number;
  #handlers: SocketHandlers = placeholderHandlers;
  #other: PipeEnd | null = null;
  /** Data written by the other end that has not been delivered yet. */
  #waiting: Uint8Array[] = [];
  #waitingBytes = 0;
  #isPaused = false;
  #isScheduled = false;
  /** Set after a partial write, so that `drain` is called when the other end has space. */
  #wantsDrain = false;
  /**
   * `#isShutDown` means that this end sends no more data; `#isFinished` means that the other end
   * does not.
   */
  #isShutDown = false;
  #isFinished = false;
  #isClosed = false;
  #failure: Error | undefined;

  constructor(
    timers: Timers,
    capacity: number,
    address: string,
    localPort: number,
    remotePort: number,
  ) {
    this.#timers = timers;
    this.#capacity = capacity;
    this.remoteAddress = address;
    this.localAddress = address;
    this.localPort = localPort;
    this.remotePort = remotePort;
  }

  join(other: PipeEnd): void {
    this.#other = other;
    other.#other = this;
  }

  answer(accept: Accept): void {
    const handlers = accept(this);
    this.#handlers = this.#handlers === placeholderHandlers ? handlers : this.#handlers;
    if (this.#isClosed) {
      handlers.close(this.#failure);
    }
  }

  write(bytes: Uint8Array, offset: number, length: number): number {
    const other = this.#other;
    if (this.#isClosed || this.#isShutDown || other === null || other.#isClosed) {
      return -1;
    }
    const taken = Math.min(length, this.#capacity - other.#waitingBytes);
    if (taken < length) {
      this.#wantsDrain = true;
    }
    if (taken > 0) {
      other.#waiting.push(bytes.slice(offset, offset + taken));
      other.#waitingBytes += taken;
      other.#schedule();
    }
    return taken;
  }

  unsentBytes(): number {
    const other = this.#other;
    return other?.bufferedBytes === undefined ? 0 : other.#waitingBytes + other.bufferedBytes();
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#schedule();
  }

  shutdown(): void {
    if (!this.#isClosed && !this.#isShutDown) {
      this.#isShutDown = true;
      this.#other?.finish(undefined);
    }
  }

  end(): void {
    if (!this.#isClosed) {
      this.#other?.finish(undefined);
      this.#close(undefined);
    }
  }

  terminate(): void {
    if (!this.#isClosed) {
      const other = this.#other;
      if (other !== null) {
        other.#waiting = [];
        other.#waitingBytes = 0;
        other.finish(new NetworkError("ECONNRESET", "connection reset by peer"));
      }
      this.#close(undefined);
    }
  }

  redirect(handlers: SocketHandlers): void {
    this.#handlers = handlers;
  }

  /**
   * Records that the other end has stopped writing. This end closes once all buffered data has been
   * delivered.
   */
  finish(failure: Error | undefined): void {
    if (!this.#isFinished) {
      this.#isFinished = true;
      this.#failure = failure;
    }
    this.#schedule();
  }

  #schedule(): void {
    if (!this.#isScheduled && !this.#isClosed) {
      this.#isScheduled = true;
      this.#timers.endOfTurn(() => {
        this.#isScheduled = false;
        this.#deliver();
      });
    }
  }

  #deliver(): void {
    if (this.#wantsDrain && (this.#other?.hasSpace() ?? false)) {
      this.#wantsDrain = false;
      this.#handlers.drain();
    }
    while (!this.#isPaused && !this.#isClosed) {
      const chunk = this.#waiting.shift();
      if (chunk === undefined) {
        break;
      }
      this.#waitingBytes -= chunk.length;
      this.#other?.onDrained();
      this.#handlers.data(chunk);
    }
    if (this.#isFinished && !this.#isPaused && this.#waiting.length === 0) {
      this.#other?.finish(undefined);
      this.#close(this.#failure);
    }
  }

  hasSpace(): boolean {
    return this.#waitingBytes < this.#capacity;
  }

  onDrained(): void {
    if (this.#wantsDrain) {
      this.#schedule();
    }
  }

  #close(failure: Error | undefined): void {
    if (!this.#isClosed) {
      this.#isClosed = true;
      this.#waiting = [];
      this.#waitingBytes = 0;
      this.#failure = failure;
      const handlers = this.#handlers;
      this.#handlers = placeholderHandlers;
      handlers.close(failure);
    }
  }
}

let nextPort = 1;

/** Creates a connected pair of pipe ends and returns the client's end. */
export function openPipe(
  timers: Timers,
  { accept, dial, address = loopback, capacity = pipeCapacity, bufferedBytes }: Pipe,
  port = 0,
): Socket {
  const clientPort = nextPort;
  nextPort = nextPort === 65_535 ? 1 : nextPort + 1;
  const server = new PipeEnd(timers, capacity, address, port, clientPort);
  const client = new PipeEnd(timers, capacity, address, clientPort, port);
  client.bufferedBytes = bufferedBytes;
  server.join(client);
  client.answer(dial);
  server.answer(accept);
  return client;
}
