// Implements a fake cluster peer that sends scripted lines and records what it receives. It
// responds to PING automatically.

import {
  emptyLinkConnect,
  type LinkConnect,
  linkConnectLine,
} from "../../../../src/links/link-connect.ts";
import type { Socket, SocketHandlers } from "../../../../src/ports/network.ts";
import {
  emptyLinkInfo,
  type LinkInfo,
  linkInfoLine,
} from "../../../../src/protocol/server-info.ts";

const encoder: TextEncoder = new TextEncoder();
const decoder: TextDecoder = new TextDecoder("latin1");

export class PlayedPeer implements SocketHandlers {
  readonly name: string;
  readonly #said: Partial<LinkInfo>;
  #socket: Socket | null = null;
  readonly #unsent: Uint8Array[] = [];
  #text = "";
  #connections = 0;
  isClosed = false;
  pings = 0;
  answersPings = true;

  constructor(name: string, said: Partial<LinkInfo> = {}) {
    this.name = name;
    this.#said = said;
  }

  get connections(): number {
    return this.#connections;
  }

  opened(socket: Socket): SocketHandlers {
    this.#socket = socket;
    this.#text = "";
    this.isClosed = false;
    this.#connections += 1;
    return this;
  }

  data(chunk: Uint8Array): void {
    this.#text += decoder.decode(chunk);
    const isPing = /^PING\r\n/m.test(decoder.decode(chunk));
    this.pings += Number(isPing);
    if (this.answersPings && isPing) {
      this.send("PONG\r\n");
    }
  }

  drain(): void {
    for (let next = this.#unsent.shift(); next !== undefined; next = this.#unsent.shift()) {
      const taken = Math.max(0, this.#socket?.write(next, 0, next.length) ?? 0);
      if (taken < next.length) {
        this.#unsent.unshift(next.subarray(taken));
        return;
      }
    }
  }

  close(): void {
    this.isClosed = true;
  }

  send(text: string | Uint8Array): void {
    this.#unsent.push(typeof text === "string" ? encoder.encode(text) : text);
    this.drain();
  }

  stopReading(): void {
    this.#socket?.pause();
  }

  end(): void {
    this.#socket?.end();
  }

  /** Performs the handshake of the dialling side. */
  introduce(connect: Partial<LinkConnect> = {}, info: Partial<LinkInfo> = {}): void {
    const said = { name: `N${this.name}`, cluster: "c", headers: true, ...connect };
    this.send(linkConnectLine({ ...emptyLinkConnect, ...said }, false));
    this.tell(info);
  }

  tell(info: Partial<LinkInfo> = {}): void {
    const { name } = this;
    const own = {
      serverId: `N${name}`,
      serverName: name,
      cluster: "c",
      host: "10.0.0.9",
      port: 6222,
    };
    const able = {
      headers: true,
      compression: "off",
      takesLeafOrigin: true,
      takesLeafOriginBack: true,
    };
    this.send(linkInfoLine({ ...emptyLinkInfo, ...own, ...able, ...this.#said, ...info }));
  }

  /** Lines since the last call, without pings and the JSON of INFO and CONNECT. */
  heard(): string[] {
    const lines = this.#text.split("\r\n").slice(0, -1);
    this.#text = "";
    return lines
      .filter((line) => !/^(PING|PONG)$/.test(line))
      .map((line) => line.replace(/^(INFO|CONNECT) .*$/, "$1"));
  }

  /** The last INFO that it received. */
  info(): Record<string, unknown> {
    const found = [...this.#text.matchAll(/^INFO (.*)\r$/gm)].at(-1)?.[1] ?? "{}";
    return JSON.parse(found) as Record<string, unknown>;
  }
}
