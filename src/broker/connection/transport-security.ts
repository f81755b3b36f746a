// Defines the interface through which the broker upgrades a listener's connections to TLS. The
// implementation selects and verifies the certificates.

import type { NetworkError } from "../../base/server-error.ts";
import type { Socket, SocketHandlers } from "../../ports/network.ts";
import type { TlsSession } from "../../ports/tls-session.ts";

export interface TlsPolicy {
  /** Clients start with the TLS handshake and receive INFO afterwards. */
  readonly isHandshakeFirst: boolean;
  /**
   * A client that has not started the handshake within this time receives a plaintext INFO instead.
   * 0 disables the fallback.
   */
  readonly fallbackMillis: number;
  /** Clients may continue without TLS. */
  readonly allowsPlain: boolean;
  /** The time allowed from INFO to the end of the handshake. */
  readonly timeoutMillis: number;
}

export interface TransportSecurity {
  /** The current policy; null if TLS is not configured. */
  readonly policy: TlsPolicy | null;
  /** Whether enough of the ClientHello has arrived to select a certificate. */
  isEnough(hello: Uint8Array): boolean;
  /** Returns false if the handshake rate limit is exceeded. Every call counts as one handshake. */
  mayBegin(): boolean;
  /**
   * Performs the server handshake, like the TLS port, on a socket from which `hello` has already
   * been read.
   */
  secure(
    socket: Socket,
    hello: Uint8Array,
    timeoutMillis: number,
    open: (socket: Socket, session: TlsSession) => SocketHandlers,
    fail: (error: NetworkError) => void,
  ): Disposable;
}
