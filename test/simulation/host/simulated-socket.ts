// Simulates one end of a TCP connection. Bytes are delayed by the link, and the window limits the
// bytes in flight or unread. A reader that stops, or a cut in the reverse direction, therefore
// causes backpressure on the writer.

import { NetworkError } from "../../../src/base/server-error.ts";
import type { Socket, SocketHandlers } from "../../../src/ports/network.ts";
import { type SimulatedFlow, timeoutMillis } from "./simulated-link.ts";
import type { SimulatedScheduler } from "./simulated-scheduler.ts";

export type Accept = (socket: Socket) => SocketHandlers;

export interface SocketAddress {
  readonly address: string;
  readonly port: number;
}

/** The process that owns a socket, and its machine. */
export interface SocketOwner {
  readonly hasPower: boolean;
  readonly scheduler: SimulatedScheduler;
  after(millis: number, action: () => void): Disposable;
  heard(bytes: Uint8Array): void;
  closed(socket: SimulatedSocket): void;
}

/**
 * A window update is sent after this many bytes have been read, or after a quarter of a smaller
 * window.
 */
const ackBytes = 64 * 1024;
/** The retransmission interval for a peer that does not respond. */
const retryMillis = 1000;

export const unanswered: SocketHandlers = { data() {}, drain() {}, close() {} };

export class SimulatedSocket implements Socket {
  readonly kind = "tcp";
  readonly remoteAddress: string;
  readonly remotePort: number;
  readonly localAddress: string;
  readonly localPort: number;
  /** Only recorded, because simulated retransmissions never back off. */
  isHastened = false;
  readonly #owner: SocketOwner;
  readonly #flow: SimulatedFlow;
  #peer: SimulatedSocket | null = null;
  #handlers: SocketHandlers = unanswered;
  /** Bytes written that the peer has not acknowledged. */
  #outstanding = 0;
  #wantsDrain = false;
  #unread: Uint8Array[] = [];
  /** Bytes read but not yet acknowledged to the peer. */
  #unacknowledged = 0;
  #isPaused = false;
  /** The peer has finished sending. */
  #isFinished = false;
  #isShutDown = false;
  #isClosed = false;
  /** The socket was abandoned, for example because its process or machine ended. */
  #isForgotten = false;
  #failure: NetworkError | undefined;
  #tries = 0;

  constructor(
    owner: SocketOwner,
    flow: SimulatedFlow,
    local: SocketAddress,
    remote: SocketAddress,
  ) {
    this.#owner = owner;
    this.#flow = flow;
    flow.onStuck = () => this.#giveUp();
    this.localAddress = local.address;
    this.localPort = local.port;
    this.remoteAddress = remote.address;
    this.remotePort = remote.port;
  }

  join(peer: SimulatedSocket): void {
    this.#peer = peer;
    peer.#peer = this;
  }

  /** Hands the socket to its owner, then delivers any data that has already arrived. */
  answer(accept: Accept): void {
    if (this.#owner.scheduler.isFrozen) {
      this.#owner.scheduler.run(this, () => this.answer(accept));
      return;
    }
    if (this.#isForgotten) {
      return;
    }
    const handlers = accept(this);
    if (this.#isClosed) {
      handlers.close(this.#failure);
      return;
    }
    this.#handlers = this.#handlers === unanswered ? handlers : this.#handlers;
    this.#read();
  }

  // --- the Socket interface

  write(bytes: Uint8Array, offset: number, length: number): number {
    if (this.#isClosed || this.#isShutDown) {
      return -1;
    }
    const { windowBytes, packetBytes } = this.#flow;
    const taken = Math.max(0, Math.min(length, windowBytes - this.#outstanding));
    this.#wantsDrain ||= taken < length;
    this.#outstanding += taken;
    const end = offset + taken;
    for (let at = offset; at < end; at += packetBytes) {
      const chunk = new Uint8Array(bytes.subarray(at, Math.min(end, at + packetBytes)));
      this.#send((peer) => peer.#receive(chunk), chunk.length);
    }
    return taken;
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    if (this.#isPaused) {
      this.#isPaused = false;
      // Deliver asynchronously, never from within this call.
      this.#owner.after(0, () => this.#read());
    }
  }

  shutdown(): void {
    if (!this.#isClosed && !this.#isShutDown) {
      this.#isShutDown = true;
      this.#send((peer) => peer.#finish());
    }
  }

  end(): void {
    if (!this.#isClosed) {
      this.shutdown();
      this.#close(undefined);
    }
  }

  terminate(): void {
    if (!this.#isClosed) {
      this.#flow.discardUnsent();
      this.#flow.discardBlocked();
      this.#send((peer) => peer.#reset());
      this.#close(undefined);
    }
  }

  hastenRetransmissions(): void {
    this.isHastened = true;
  }

  redirect(handlers: SocketHandlers): void {
    this.#handlers = handlers;
  }

  // --- simulation controls

  /** Breaks the connection and reports the error to this end. */
  fail(code: string, text: string): void {
    this.#flow.discardUnsent();
    this.#close(new NetworkError(code, text));
  }

  /** Resets an established connection at this end, and sends nothing to the peer. */
  resetLocally(): void {
    if (this.#handlers !== unanswered) {
      this.fail("ECONNRESET", "connection reset by peer");
      this.#isForgotten = true;
    }
  }

  /**
   * Abandons the socket because its process has ended. A running machine closes the connection
   * (`saysGoodbye`); one without power sends nothing.
   */
  forget(saysGoodbye: boolean): void {
    this.#handlers = unanswered;
    if (saysGoodbye) {
      this.end();
    } else {
      this.#flow.discardUnsent();
    }
    this.#isForgotten = true;
    this.#isClosed = true;
  }

  // --- internals

  #send(arrive: (peer: SimulatedSocket) => void, bytes = 0): void {
    this.#flow.send(() => this.#reachPeer(arrive), bytes);
  }

  #reachPeer(arrive: (peer: SimulatedSocket) => void): void {
    const peer = this.#peer;
    if (peer === null) {
      return;
    }
    if (!peer.#isForgotten) {
      arrive(peer);
    } else if (peer.#owner.hasPower) {
      // A machine with no state for the connection responds with a reset.
      peer.#flow.send(() => this.#reset());
    } else if (!this.#isClosed) {
      this.#tryAgain();
    }
  }

  #tryAgain(): void {
    this.#tries += 1;
    if (this.#tries * retryMillis > timeoutMillis) {
      this.#giveUp();
    } else {
      this.#owner.after(retryMillis, () => this.#send(() => undefined));
    }
  }

  #giveUp(): void {
    this.fail("ETIMEDOUT", "connection timed out");
    // The system drops its state, so it answers later segments with a reset.
    this.#isForgotten = true;
  }

  #receive(chunk: Uint8Array): void {
    if (!this.#isClosed) {
      this.#unread.push(chunk);
      this.#read();
    }
  }

  #finish(): void {
    this.#isFinished = true;
    this.#read();
  }

  #reset(): void {
    if (!this.#isClosed) {
      this.#unread = [];
      this.#failure = new NetworkError("ECONNRESET", "connection reset by peer");
      this.#finish();
    }
  }

  /**
   * Delivers received data to the handlers. A paused socket receives nothing, not even the end of
   * the stream.
   */
  #read(): void {
    if (this.#handlers === unanswered && !this.#isClosed) {
      return;
    }
    if (this.#owner.scheduler.isFrozen) {
      this.#owner.scheduler.run(this, () => this.#read());
      return;
    }
    while (!this.#isPaused && !this.#isClosed) {
      const chunk = this.#unread.shift();
      if (chunk === undefined) {
        break;
      }
      this.#acknowledge(chunk.length);
      this.#owner.heard(chunk);
      this.#owner.scheduler.call(() => this.#handlers.data(chunk));
    }
    if (this.#isFinished && !this.#isPaused && !this.#isClosed) {
      if (this.#failure === undefined) {
        this.shutdown();
      }
      this.#close(this.#failure);
    }
  }

  #acknowledge(bytes: number): void {
    this.#unacknowledged += bytes;
    if (this.#unacknowledged >= Math.min(ackBytes, this.#flow.windowBytes / 4)) {
      const count = this.#unacknowledged;
      this.#unacknowledged = 0;
      this.#flow.acknowledge(() => this.#reachPeer((peer) => peer.#roomMade(count)));
    }
  }

  #roomMade(bytes: number): void {
    this.#outstanding -= bytes;
    if (this.#wantsDrain && !this.#isClosed) {
      this.#wantsDrain = false;
      this.#owner.scheduler.run(this, () => this.#handlers.drain());
    }
  }

  #close(failure: NetworkError | undefined): void {
    if (!this.#isClosed) {
      this.#isClosed = true;
      this.#failure = failure;
      this.#unread = [];
      this.#owner.closed(this);
      const handlers = this.#handlers;
      this.#handlers = unanswered;
      this.#owner.scheduler.run(this, () => handlers.close(failure));
    }
  }
}
