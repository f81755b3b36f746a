// Listening, dialling and sockets. A socket buffers nothing: what write did not take, the caller still has.

import type { NetworkError } from "../base/server-error.ts";
import type { TlsSession } from "./tls.ts";

export interface SocketHandlers {
  /** The chunk belongs to the receiver and may be kept. */
  data(chunk: Uint8Array): void;
  /** The socket can take bytes again after a short write. */
  drain(): void;
  /** Called exactly once, whoever ended the connection. `error` is given when it broke. */
  close(error?: Error): void;
}

export interface Socket {
  readonly remoteAddress: string;
  readonly remotePort: number;
  readonly localAddress: string;
  readonly localPort: number;
  /** "in-process" is a pipe inside this program. */
  readonly kind: "tcp" | "in-process" | "websocket";
  /** The TLS session that carries this socket, if there is one. Set after the handshake, before the socket is used. */
  tls?: TlsSession | null;
  /** Writes bytes[offset, offset + length), length > 0. Gives the count taken: 0 would block, -1 closed. */
  write(bytes: Uint8Array, offset: number, length: number): number;
  /** No more data() until resume(). A paused socket may not notice that the peer left. */
  pause(): void;
  resume(): void;
  /** Sends FIN behind what was written; data still arrives. Where the wire has words for it, the peer is told why. */
  shutdown(reason?: string): void;
  /** Ends both directions after what was written. */
  end(reason?: string): void;
  /** Resets the connection. */
  terminate(): void;
  /** What happens from now on is told to these, in the place of those that answered, or will, for it. */
  redirect(handlers: SocketHandlers): void;
}

/** Two ends inside this program. */
export interface Pipe {
  /** Answers for the end that is given to a server. */
  readonly accept: (socket: Socket) => SocketHandlers;
  /** Answers for the other one. */
  readonly dial: (socket: Socket) => SocketHandlers;
  /** Where the server finds the other end to be. */
  readonly address?: string;
  /** How many bytes one direction holds before writes come up short. */
  readonly capacity?: number;
}

export interface ListenAddress {
  readonly host: string;
  /** 0 asks for a free port. */
  readonly port: number;
}

export interface Listener extends Disposable {
  readonly host: string;
  readonly port: number;
  /** Stops accepting; accepted sockets live on. Same as disposing. */
  stop(): void;
}

export interface DialAddress {
  /** A name, or an address. */
  readonly host: string;
  /** The address to connect to, if the caller has resolved `host`. TLS still verifies `host`. */
  readonly ip?: string;
  readonly port: number;
  readonly timeoutMillis: number;
}

export interface Network {
  /** Throws NetworkError (code EADDRINUSE, EACCES, ...) when the address cannot be had. */
  listen(address: ListenAddress, accept: (socket: Socket) => SocketHandlers): Listener;
  /**
   * Connects to somebody who listens. Once, and not before this returns, either `open` is called when the connection is up,
   * or `fail` with why it is not: ECONNREFUSED, ENOTFOUND, ETIMEDOUT... Disposing before that gives up, and none is called.
   */
  dial(
    address: DialAddress,
    open: (socket: Socket) => SocketHandlers,
    fail: (error: NetworkError) => void,
  ): Disposable;
  /** Looks up all addresses of a host name. The callbacks follow the same rules as those of `dial`. */
  resolve(
    host: string,
    found: (addresses: readonly string[]) => void,
    fail: (error: NetworkError) => void,
  ): Disposable;
  /** The addresses of this machine's interfaces that are up, loopback too. */
  interfaceAddresses(): readonly string[];
}
