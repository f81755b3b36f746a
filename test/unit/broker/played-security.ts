// Implements fake TLS for tests, which set the listeners' policy and the result of each handshake.

import type { NetworkError } from "../../../src/base/server-error.ts";
import type {
  TlsPolicy,
  TransportSecurity,
} from "../../../src/broker/connection/transport-security.ts";
import type { Socket, SocketHandlers } from "../../../src/ports/network.ts";
import type { TlsSession } from "../../../src/ports/tls-session.ts";

export const plainSession: TlsSession = {
  version: "1.3",
  cipher: "TLS_AES_128_GCM_SHA256",
  serverName: null,
  peerCertificate: null,
  verifiedChain: () => [],
};

interface PlayedHandshake {
  readonly hello: Uint8Array;
  readonly timeoutMillis: number;
  readonly open: (socket: Socket, session: TlsSession) => SocketHandlers;
  readonly fail: (error: NetworkError) => void;
}

export class PlayedSecurity implements TransportSecurity {
  policy: TlsPolicy | null = null;
  /** The number of bytes of a ClientHello that must have arrived. */
  enough = 1;
  /** The number of handshakes that may still begin. */
  left: number = Number.POSITIVE_INFINITY;
  readonly handshakes: PlayedHandshake[] = [];
  givenUp = 0;

  isEnough(hello: Uint8Array): boolean {
    return hello.length >= this.enough;
  }

  mayBegin(): boolean {
    this.left -= 1;
    return this.left >= 0;
  }

  secure(
    _socket: Socket,
    hello: Uint8Array,
    timeoutMillis: number,
    open: PlayedHandshake["open"],
    fail: PlayedHandshake["fail"],
  ): Disposable {
    this.handshakes.push({ hello, timeoutMillis, open, fail });
    return {
      [Symbol.dispose]: (): void => {
        this.givenUp += 1;
      },
    };
  }
}
