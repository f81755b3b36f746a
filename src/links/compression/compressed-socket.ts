// Wraps a socket so that both directions are S2 streams, behind the ordinary Socket interface. The
// caller decides when compression starts.

import { concatBytes } from "../../base/bytes.ts";
import { NetworkError } from "../../base/server-error.ts";
import { S2ChunkReader, s2Identifier } from "../../formats/s2-stream.ts";
import type { S2Codec } from "../../ports/compression.ts";
import type { Socket, SocketHandlers } from "../../ports/network.ts";
import type { Timers } from "../../ports/timers.ts";

/**
 * The maximum input of one S2 chunk. One chunk may be buffered here until the socket accepts it.
 */
const maxChunkBytes = 128 * 1024;
/**
 * A few bytes can expand to megabytes, so decompression yields to the event loop after this much
 * output.
 */
const maxOutputBytesPerTurn = 4 * 1024 * 1024;

const nothing: Uint8Array = new Uint8Array(0);

export interface CompressedSocketDeps {
  readonly s2: S2Codec;
  readonly timers: Timers;
}

export class CompressedSocket implements Socket, SocketHandlers {
  /** If false, chunks are written uncompressed. */
  compresses = false;
  readonly #deps: CompressedSocketDeps;
  readonly #socket: Socket;
  readonly #reader: S2ChunkReader;
  #handlers: SocketHandlers;
  /** The number of upcoming bytes that are still written without S2 framing. */
  #plainBytes: number;
  /** The bytes that the socket has not accepted yet. */
  #unsent: Uint8Array = nothing;
  /**
   * The identifier is sent with the first chunk, because until then the peer may still expect
   * unframed bytes.
   */
  #isIdentified = false;
  #isPaused = false;
  #isGiving = false;
  #deliveredChunks = 0;
  /** The timer that delivers the remaining input in a later turn. */
  #later: Disposable | null = null;
  /** Set by `shutdown`. Null while writes are allowed. */
  #endReason: string | null = null;
  /**
   * Set when the underlying socket has closed. The handlers are notified after the remaining input
   * is delivered.
   */
  #closing: { readonly error: Error | undefined } | null = null;
  #isClosed = false;

  /**
   * Takes over `socket`, whose handlers so far were `handlers`. The next `plainBytes` bytes written
   * were queued before compression started and are sent unchanged.
   */
  constructor(
    deps: CompressedSocketDeps,
    socket: Socket,
    handlers: SocketHandlers,
    plainBytes: number,
  ) {
    this.#deps = deps;
    this.#socket = socket;
    this.#handlers = handlers;
    this.#plainBytes = plainBytes;
    this.#reader = new S2ChunkReader(deps.s2);
    socket.redirect(this);
  }

  get kind(): Socket["kind"] {
    return this.#socket.kind;
  }

  get remoteAddress(): string {
    return this.#socket.remoteAddress;
  }

  get remotePort(): number {
    return this.#socket.remotePort;
  }

  get localAddress(): string {
    return this.#socket.localAddress;
  }

  get localPort(): number {
    return this.#socket.localPort;
  }

  redirect(handlers: SocketHandlers): void {
    this.#handlers = handlers;
  }

  // --- output

  write(bytes: Uint8Array, offset: number, length: number): number {
    if (this.#isClosed || this.#closing !== null || this.#endReason !== null) {
      return -1;
    }
    let taken = 0;
    if (this.#plainBytes > 0) {
      taken = this.#writePlain(bytes, offset, length);
      if (this.#plainBytes > 0) {
        return taken;
      }
    }
    while (taken < length && this.#send()) {
      const size = Math.min(length - taken, maxChunkBytes);
      const chunk = this.#deps.s2.encodeChunk(bytes, offset + taken, size, this.compresses);
      this.#unsent = this.#isIdentified ? chunk : concatBytes([s2Identifier, chunk]);
      this.#isIdentified = true;
      taken += size;
    }
    this.#send();
    return taken;
  }

  unsentBytes(): number {
    return this.#unsent.length + (this.#socket.unsentBytes?.() ?? 0);
  }

  #writePlain(bytes: Uint8Array, offset: number, length: number): number {
    const taken = this.#socket.write(bytes, offset, Math.min(length, this.#plainBytes));
    this.#plainBytes -= Math.max(taken, 0);
    return taken;
  }

  /** Returns whether all buffered bytes have been written. */
  #send(): boolean {
    const { length } = this.#unsent;
    if (length > 0) {
      const taken = this.#socket.write(this.#unsent, 0, length);
      // Copy the rest, because the chunk buffer is shared with other sockets. A socket that failed
      // will report its close.
      this.#unsent = taken === length ? nothing : this.#unsent.slice(Math.max(taken, 0));
    }
    return this.#unsent.length === 0;
  }

  drain(): void {
    if (!this.#send()) {
      return;
    }
    if (this.#endReason === null) {
      this.#handlers.drain();
    } else {
      this.#socket.shutdown(this.#endReason);
    }
  }

  // --- input

  data(chunk: Uint8Array): void {
    const before = this.#deliveredChunks;
    this.#reader.push(chunk);
    this.#deliver();
    if (this.#deliveredChunks === before) {
      this.partialData();
    }
  }

  hasUndelivered(): boolean {
    return this.#later !== null || this.#socket.hasUndelivered?.() === true;
  }

  partialData(): void {
    this.#handlers.partialData?.();
  }

  #deliver(): void {
    if (this.#isGiving || this.#later !== null) {
      return;
    }
    this.#isGiving = true;
    let given = 0;
    while (!this.#isPaused && !this.#isClosed && given < maxOutputBytesPerTurn) {
      const plain = this.#reader.next();
      if (plain === null) {
        break;
      }
      given += plain.length;
      this.#deliveredChunks += 1;
      this.#handlers.data(plain);
    }
    this.#isGiving = false;
    if (this.#isPaused || this.#isClosed) {
      return;
    }
    if (given >= maxOutputBytesPerTurn) {
      this.#deliverLater();
    } else if (this.#reader.isDamaged) {
      this.#notifyClosed(new NetworkError("EBADMSG", "s2: corrupt input"));
      this.#socket.end();
    } else if (this.#closing !== null) {
      this.#notifyClosed(this.#closing.error);
    }
  }

  #deliverLater(): void {
    this.#socket.pause();
    this.#later = this.#deps.timers.scheduler.reading.add("decompression", () => {
      this.#later = null;
      if (!this.#isPaused) {
        this.resume();
      }
    });
  }

  pause(): void {
    this.#isPaused = true;
    this.#socket.pause();
  }

  resume(): void {
    this.#isPaused = false;
    this.#deliver();
    if (!this.#isPaused && this.#later === null) {
      this.#socket.resume();
    }
  }

  // --- closing

  shutdown(reason = ""): void {
    if (this.#endReason === null) {
      this.#endReason = reason;
      if (this.#send()) {
        this.#socket.shutdown(reason);
      }
    }
  }

  end(reason = ""): void {
    this.#send();
    this.#socket.end(reason);
    this.#endWaiting();
  }

  hastenRetransmissions(): void {
    this.#socket.hastenRetransmissions?.();
  }

  terminate(): void {
    this.#socket.terminate();
    this.#endWaiting();
  }

  /**
   * If the peer has already closed, a local close does not wait for the remaining input to be
   * delivered.
   */
  #endWaiting(): void {
    if (this.#closing !== null) {
      this.#notifyClosed(this.#closing.error);
    }
  }

  close(error?: Error): void {
    if (this.#closing === null) {
      this.#closing = { error };
      this.#unsent = nothing;
      this.#deliver();
    }
  }

  #notifyClosed(error: Error | undefined): void {
    if (!this.#isClosed) {
      this.#isClosed = true;
      this.#later?.[Symbol.dispose]();
      this.#handlers.close(error);
    }
  }
}
