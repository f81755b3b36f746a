// A connection that goes on as S2 streams in both directions, and looks like any other socket. When that begins, and what is
// spoken, others know.

import { concatBytes } from "../../base/bytes.ts";
import { NetworkError } from "../../base/server-error.ts";
import type { Socket, SocketHandlers } from "../../ports/network.ts";
import type { Timers } from "../../ports/timers.ts";
import type { S2Chunks } from "../../wasm/s2-chunks.ts";
import { StreamReader } from "./stream-reader.ts";

/** So much of what is written becomes one chunk, and may wait here until the socket takes it. */
const maxChunkBytes = 128 * 1024;
/** A few bytes may stand for megabytes: when so much has come out at once, others have their turn. */
const maxOutputBytesPerTurn = 4 * 1024 * 1024;

const nothing: Uint8Array = new Uint8Array(0);
/** Its chunk, whole. */
const identifier: Uint8Array = Uint8Array.of(0xff, 6, 0, 0, ...new TextEncoder().encode("S2sTwO"));

export interface CompressedSocketDeps {
  readonly chunks: S2Chunks;
  readonly timers: Timers;
}

export class CompressedSocket implements Socket, SocketHandlers {
  /** Otherwise chunks hold the bytes as they are. */
  compresses = false;
  readonly #deps: CompressedSocketDeps;
  readonly #socket: Socket;
  readonly #reader: StreamReader;
  #handlers: SocketHandlers;
  /** So much of what will be written leaves as it is. */
  #plainBytes: number;
  /** What the socket did not take yet. */
  #unsent: Uint8Array = nothing;
  /** The identifier leaves with the first chunk: before that, the other side may still read plain bytes. */
  #isIdentified = false;
  #isPaused = false;
  #isGiving = false;
  /** The rest of what came is given in a later turn. */
  #later: Disposable | null = null;
  /** Null: more may be written. */
  #endReason: string | null = null;
  /** The socket has closed; the handlers hear of it behind the last that came. */
  #closing: { readonly error: Error | undefined } | null = null;
  #isClosed = false;

  /**
   * In the place of `socket`, whose handlers so far were `handlers`. The next `plainBytes` that are written were so before
   * and leave as they are.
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
    this.#reader = new StreamReader(deps.chunks);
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

  // --- out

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
      const chunk = this.#deps.chunks.make(bytes, offset + taken, size, this.compresses);
      this.#unsent = this.#isIdentified ? chunk : concatBytes([identifier, chunk]);
      this.#isIdentified = true;
      taken += size;
    }
    this.#send();
    return taken;
  }

  #writePlain(bytes: Uint8Array, offset: number, length: number): number {
    const taken = this.#socket.write(bytes, offset, Math.min(length, this.#plainBytes));
    this.#plainBytes -= Math.max(taken, 0);
    return taken;
  }

  /** Whether nothing waits any more. */
  #send(): boolean {
    const { length } = this.#unsent;
    if (length > 0) {
      const taken = this.#socket.write(this.#unsent, 0, length);
      // It lies where the next chunk will be made, by whoever. A socket that takes nothing more will say that it closed.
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

  // --- in

  data(chunk: Uint8Array): void {
    this.#reader.push(chunk);
    this.#give();
  }

  #give(): void {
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
      this.#handlers.data(plain);
    }
    this.#isGiving = false;
    if (this.#isPaused || this.#isClosed) {
      return;
    }
    if (given >= maxOutputBytesPerTurn) {
      this.#giveLater();
    } else if (this.#reader.isDamaged) {
      this.#notifyClosed(new NetworkError("EBADMSG", "s2: corrupt input"));
      this.#socket.end();
    } else if (this.#closing !== null) {
      this.#notifyClosed(this.#closing.error);
    }
  }

  #giveLater(): void {
    this.#socket.pause();
    this.#later = this.#deps.timers.after(0, () => {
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
    this.#give();
    if (!this.#isPaused && this.#later === null) {
      this.#socket.resume();
    }
  }

  // --- the end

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

  terminate(): void {
    this.#socket.terminate();
    this.#endWaiting();
  }

  /** Who ends a connection that the other side has ended already does not wait for its last bytes. */
  #endWaiting(): void {
    if (this.#closing !== null) {
      this.#notifyClosed(this.#closing.error);
    }
  }

  close(error?: Error): void {
    if (this.#closing === null) {
      this.#closing = { error };
      this.#unsent = nothing;
      this.#give();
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
