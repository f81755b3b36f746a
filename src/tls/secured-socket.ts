// Runs the server side of a TLS handshake on a new connection before the connection is passed to
// its protocol handler.

import { concatBytes } from "../base/bytes.ts";
import type { Socket, SocketHandlers } from "../ports/network.ts";
import type { Timers } from "../ports/timers.ts";
import type { TlsSession } from "../ports/tls-session.ts";
import type { ListenerSecurity } from "./listener-security.ts";

export interface SecuringDeps {
  readonly security: ListenerSecurity;
  readonly timers: Timers;
  /** Called once, with the reason, if the connection fails before it is accepted. */
  readonly failed: (from: string, reason: string) => void;
}

type Accept = (socket: Socket, session: TlsSession) => SocketHandlers;

export class SecuredSocket implements SocketHandlers {
  readonly #deps: SecuringDeps;
  readonly #socket: Socket;
  readonly #accept: Accept;
  readonly #timeoutMillis: number;
  readonly #deadline: Disposable;
  #hello: Uint8Array = new Uint8Array(0);
  #hasBegun = false;

  constructor(deps: SecuringDeps, socket: Socket, accept: Accept) {
    this.#deps = deps;
    this.#socket = socket;
    this.#accept = accept;
    this.#timeoutMillis = deps.security.policy?.timeoutMillis ?? 0;
    this.#deadline = deps.timers.after(this.#timeoutMillis, () => this.#giveUp("i/o timeout"));
  }

  data(chunk: Uint8Array): void {
    const { security } = this.#deps;
    if (this.#hasBegun) {
      return;
    }
    this.#hello = concatBytes([this.#hello, chunk]);
    if (!security.isEnough(this.#hello)) {
      return;
    }
    if (!security.mayBegin()) {
      this.#giveUp("too many handshakes");
      return;
    }
    this.#hasBegun = true;
    this.#deadline[Symbol.dispose]();
    const { remoteAddress, remotePort } = this.#socket;
    security.secure(this.#socket, this.#hello, this.#timeoutMillis, this.#accept, (error) =>
      this.#deps.failed(`${remoteAddress}:${remotePort}`, error.message),
    );
  }

  drain(): void {
    // Nothing is written here.
  }

  close(): void {
    this.#deadline[Symbol.dispose]();
  }

  #giveUp(reason: string): void {
    this.#hasBegun = true;
    this.#deadline[Symbol.dispose]();
    this.#deps.failed(`${this.#socket.remoteAddress}:${this.#socket.remotePort}`, reason);
    this.#socket.end();
  }
}
