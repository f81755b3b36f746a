// Dials through an HTTP proxy with a CONNECT request. After the response, the proxy only relays
// bytes.

import { NetworkError } from "../base/server-error.ts";
import { textAt, utf8Bytes, utf8Length } from "../base/text.ts";
import { Timer } from "../base/timer.ts";
import type { LeafnodeProxy } from "../config/options/leafnode-options.ts";
import { hostAndPort } from "../formats/address.ts";
import { parseOrigin } from "../formats/http-origin.ts";
import type { Network, Socket, SocketHandlers } from "../ports/network.ts";
import type { Timers } from "../ports/timers.ts";

const maxHeadBytes = 64 * 1024;
const headEnd = "\r\n\r\n";

export function throughProxy(
  network: Pick<Network, "dial">,
  proxy: LeafnodeProxy,
  timers: Timers,
): Pick<Network, "dial"> {
  const origin = parseOrigin(proxy.url);
  if (!origin.ok) {
    throw new Error("the proxy URL is invalid although the configuration was validated");
  }
  const { host, port } = origin.value;
  return {
    dial: (address, open, fail) => {
      const target = hostAndPort(address);
      const timeoutMillis = proxy.timeoutMillis || address.timeoutMillis;
      return network.dial(
        { host, port: Number(port), timeoutMillis },
        (socket) => {
          const tunnel = new Tunnel(socket, requestFor(target, proxy), open, fail);
          tunnel.expireAfter(timers, timeoutMillis);
          return tunnel;
        },
        fail,
      );
    },
  };
}

function requestFor(target: string, { user, password }: LeafnodeProxy): Uint8Array {
  const login = utf8Bytes(`${user}:${password}`).toBase64();
  const authorization = user === "" ? "" : `Proxy-Authorization: Basic ${login}\r\n`;
  return utf8Bytes(`CONNECT ${target} HTTP/1.1\r\nHost: ${target}\r\n${authorization}\r\n`);
}

class Tunnel implements SocketHandlers {
  readonly #socket: Socket;
  readonly #open: (socket: Socket) => SocketHandlers;
  readonly #fail: (error: NetworkError) => void;
  readonly #deadline = new Timer();
  /** The response so far. */
  #text = "";
  #isOver = false;

  constructor(
    socket: Socket,
    request: Uint8Array,
    open: (socket: Socket) => SocketHandlers,
    fail: (error: NetworkError) => void,
  ) {
    this.#socket = socket;
    this.#open = open;
    this.#fail = fail;
    socket.write(request, 0, request.length);
  }

  expireAfter(timers: Timers, millis: number): void {
    this.#deadline.start(timers, millis, () =>
      this.#giveUp("failed to read proxy response: i/o timeout"),
    );
  }

  data(chunk: Uint8Array): void {
    if (this.#isOver) {
      return;
    }
    const chunkStart = utf8Length(this.#text);
    this.#text += textAt(chunk, 0, Math.min(chunk.length, maxHeadBytes));
    const end = this.#text.indexOf(headEnd);
    if (end < 0) {
      if (this.#text.length >= maxHeadBytes) {
        this.#giveUp("failed to read proxy response: too long");
      }
      return;
    }
    const [, status = ""] = /^HTTP\/1\.[01] ([^\r]*)/.exec(this.#text) ?? [];
    if (!status.startsWith("200")) {
      this.#giveUp(`proxy CONNECT failed: ${status}`);
      return;
    }
    this.#isOver = true;
    this.#deadline.stop();
    const handlers = this.#open(this.#socket);
    this.#socket.redirect(handlers);
    const rest = chunk.slice(utf8Length(this.#text.slice(0, end)) + headEnd.length - chunkStart);
    if (rest.length > 0) {
      handlers.data(rest);
    }
  }

  drain(): void {
    // The request is short, and nothing else was written.
  }

  close(error?: Error): void {
    this.#giveUp(error?.message ?? "the proxy closed the connection");
  }

  #giveUp(reason: string): void {
    if (!this.#isOver) {
      this.#isOver = true;
      this.#deadline.stop();
      this.#socket.terminate();
      this.#fail(new NetworkError("EPROTO", reason));
    }
  }
}
