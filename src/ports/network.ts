// Defines the interfaces for listening, dialling and sockets. Sockets do not buffer: the caller
// keeps any bytes that `write` did not accept.

import type { NetworkError } from "../base/server-error.ts";
import type { TlsSession } from "./tls-session.ts";

export interface SocketHandlers {
  /** The chunk belongs to the receiver and may be kept. */
  data(chunk: Uint8Array): void;
  /**
   * Bytes have arrived that cannot be decompressed yet. On a thin line, the rest can take many
   * seconds.
   */
  partialData?(): void;
  /** The socket can take bytes again after a short write. */
  drain(): void;
  /**
   * The peer has sent FIN. Returning true keeps the socket writable until the receiver ends it. Not
   * every transport calls this.
   */
  peerEnded?(): boolean;
  /**
   * Called exactly once, whichever side ended the connection. `error` is set if the connection
   * failed.
   */
  close(error?: Error): void;
}

export interface Socket {
  readonly remoteAddress: string;
  readonly remotePort: number;
  readonly localAddress: string;
  readonly localPort: number;
  /** "in-process" is a pipe inside this program. */
  readonly kind: "tcp" | "in-process" | "websocket";
  /**
   * The TLS session that carries this socket, if there is one. Set after the handshake, before the
   * socket is used.
   */
  tls?: TlsSession | null;
  /**
   * Writes bytes[offset, offset + length), length > 0. Returns the bytes accepted: 0 if it would
   * block, -1 if closed.
   */
  write(bytes: Uint8Array, offset: number, length: number): number;
  /**
   * The bytes that `write` has accepted, but that wait because the peer or the network is slow.
   * Absent or 0 where the system does not tell.
   */
  unsentBytes?(): number;
  /** Whether input waits to be passed to `data`, or the socket waits for its turn to be read. */
  hasUndelivered?(): boolean;
  /** No more data() until resume(). A paused socket may not notice that the peer left. */
  pause(): void;
  resume(): void;
  /**
   * Sends FIN after the written data; data can still be received. The peer gets the reason if the
   * transport supports that.
   */
  shutdown(reason?: string): void;
  /** Ends both directions after what was written. */
  end(reason?: string): void;
  /** Resets the connection. */
  terminate(): void;
  /**
   * The peer has stopped answering. If packets are being lost, they are retransmitted without
   * back-off until one gets through.
   */
  hastenRetransmissions?(): void;
  /**
   * Sends all future events to these handlers, replacing those that were, or are about to be,
   * returned for this socket.
   */
  redirect(handlers: SocketHandlers): void;
}

/** Describes an in-process connection. */
export interface Pipe {
  /** Returns the handlers for the server's end. */
  readonly accept: (socket: Socket) => SocketHandlers;
  /** Returns the handlers for the client's end. */
  readonly dial: (socket: Socket) => SocketHandlers;
  /** The remote address that the server sees. */
  readonly address?: string;
  /** The bytes that each direction buffers before writes become partial. */
  readonly capacity?: number;
  /**
   * Set if the client passes its input on: the bytes that it still holds. The server's end counts
   * them, and those in the pipe, as unsent.
   */
  readonly bufferedBytes?: () => number;
}

export interface ListenAddress {
  readonly host: string;
  /** 0 selects a free port. */
  readonly port: number;
}

export interface Listener extends Disposable {
  readonly host: string;
  readonly port: number;
  /** Stops accepting connections; accepted sockets stay open. Same as disposing. */
  stop(): void;
}

export interface DialAddress {
  /** A host name or an IP address. */
  readonly host: string;
  /** The address to connect to, if the caller has resolved `host`. TLS still verifies `host`. */
  readonly ip?: string;
  readonly port: number;
  readonly timeoutMillis: number;
}

export interface Network {
  /** Throws NetworkError (code EADDRINUSE, EACCES, ...) if the address cannot be bound. */
  listen(address: ListenAddress, accept: (socket: Socket) => SocketHandlers): Listener;
  /**
   * Opens a connection. Exactly one callback is called, never before `dial` returns: `open` on
   * success, or `fail` with the error (ECONNREFUSED, ENOTFOUND, ETIMEDOUT, ...). Disposing earlier
   * cancels the attempt, and neither is called.
   */
  dial(
    address: DialAddress,
    open: (socket: Socket) => SocketHandlers,
    fail: (error: NetworkError) => void,
  ): Disposable;
  /**
   * Looks up all addresses of a host name. The callbacks follow the same rules as those of `dial`.
   */
  resolve(
    host: string,
    found: (addresses: readonly string[]) => void,
    fail: (error: NetworkError) => void,
  ): Disposable;
  /**
   * Calls back for each connection that a listener closes at once because the process has almost
   * `limit` files open. Absent if there is no such limit.
   */
  watchDescriptors?(onRejected: (limit: number) => void): Disposable;
  /** The addresses of this machine's interfaces that are up, loopback too. */
  interfaceAddresses(): readonly string[];
}
