// Reads the INFO with which a dialled server greets, before the connection has a session. Nothing
// is sent, so the server sees no login and keeps its existing link to this server.

import { concatBytes, utf8Text } from "../base/bytes.ts";
import { ignoringHandlers } from "../broker/connection/connection-opener.ts";
import { maxLinkLineBytes } from "../broker/connection/slot-options.ts";
import type { Socket, SocketHandlers } from "../ports/network.ts";
import type { Timers } from "../ports/timers.ts";
import { type LinkInfo, readLinkInfo } from "../protocol/server-info.ts";

const lineFeed = 0x0a;
const verb = "INFO ";

export interface FirstInfoDeps {
  readonly timers: Timers;
  readonly timeoutMillis: number;
  /**
   * Called once, unless the reader is disposed. `info` is null after a timeout, a close or other
   * input. Returns the handlers that take over the socket and receive all its input from the first
   * byte, or null to close it.
   */
  readonly decide: (info: LinkInfo | null) => SocketHandlers | null;
}

export class FirstInfoReader implements SocketHandlers, Disposable {
  readonly #socket: Socket;
  readonly #decide: FirstInfoDeps["decide"];
  readonly #timeout: Disposable;
  #input: Uint8Array = new Uint8Array(0);
  #isOver = false;

  constructor(socket: Socket, { timers, timeoutMillis, decide }: FirstInfoDeps) {
    this.#socket = socket;
    this.#decide = decide;
    this.#timeout = timers.after(timeoutMillis, () => this.#finish(null));
  }

  data(chunk: Uint8Array): void {
    if (this.#isOver) {
      return;
    }
    this.#input = concatBytes([this.#input, chunk]);
    if (chunk.includes(lineFeed)) {
      this.#finish(infoIn(this.#input.subarray(0, this.#input.indexOf(lineFeed))));
    } else if (this.#input.length > maxLinkLineBytes) {
      this.#finish(null);
    }
  }

  readonly drain: SocketHandlers["drain"] = ignoringHandlers.drain;

  close(): void {
    this.#finish(null);
  }

  #finish(info: LinkInfo | null): void {
    if (!this.#stop()) {
      return;
    }
    const handlers = this.#decide(info);
    if (handlers === null) {
      this.#socket.end();
    } else {
      this.#socket.redirect(handlers);
      handlers.data(this.#input);
    }
  }

  /** Returns false if the reader had stopped before. */
  #stop(): boolean {
    const wasReading = !this.#isOver;
    this.#isOver = true;
    this.#timeout[Symbol.dispose]();
    return wasReading;
  }

  [Symbol.dispose](): void {
    if (this.#stop()) {
      this.#socket.end();
    }
  }
}

function infoIn(line: Uint8Array): LinkInfo | null {
  const isInfo = utf8Text(line.subarray(0, verb.length)) === verb;
  const read = isInfo ? readLinkInfo(line.subarray(verb.length)) : null;
  return read?.ok ? read.value : null;
}
