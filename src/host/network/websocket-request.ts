// Performs the client side of a WebSocket upgrade over an open connection.

import { createHash, randomBytes } from "node:crypto";
import { NetworkError } from "../../base/server-error.ts";
import type { Socket, SocketHandlers } from "../../ports/network.ts";
import type { WebsocketRequest, Wire, WireHandlers } from "../../ports/websocket.ts";
import { timerMillis } from "../bun-clock.ts";
import { exitingOnError } from "../fatal-errors.ts";
import type { MessageCompression } from "./websocket-wire.ts";
import { WebsocketWire } from "./websocket-wire.ts";

/** The GUID that RFC 6455 appends to the key to compute Sec-WebSocket-Accept. */
export const keySuffix = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/**
 * If this header is "true" in both the request and the response, the client sends unmasked frames.
 */
export const unmaskedHeader = "Nats-No-Masking";
const offer = "permessage-deflate; server_no_context_takeover; client_no_context_takeover";
const keyBytes = 16;
const maxHeadBytes = 64 * 1024;
const headEnd = "\r\n\r\n";

export interface UpgradeAttempt {
  readonly socket: Socket;
  readonly request: WebsocketRequest;
  /** Used if the server agrees to compression. */
  readonly packing: MessageCompression;
  readonly open: (wire: Wire) => WireHandlers;
  readonly fail: (error: NetworkError) => void;
}

export class WebsocketRequester implements SocketHandlers {
  readonly #asking: UpgradeAttempt;
  readonly #key: string = randomBytes(keyBytes).toString("base64");
  readonly #deadline: ReturnType<typeof setTimeout>;
  #head: Uint8Array = new Uint8Array(0);
  #wire: WebsocketWire | null = null;
  #isOver = false;

  constructor(asking: UpgradeAttempt) {
    this.#asking = asking;
    const { timeoutMillis } = asking.request;
    const giveUp = (): void => this.#fail("no response to the WebSocket upgrade request");
    this.#deadline = setTimeout(exitingOnError, timerMillis(timeoutMillis), giveUp);
    this.#ask();
  }

  #ask(): void {
    const { socket, request } = this.#asking;
    const lines = [
      `GET ${request.path} HTTP/1.1`,
      `Host: ${request.host}`,
      // Common web application firewalls reject a request without this header.
      "User-Agent: Midge",
      "Upgrade: websocket",
      "Connection: Upgrade",
      `Sec-WebSocket-Key: ${this.#key}`,
      "Sec-WebSocket-Version: 13",
      ...(request.compresses ? [`Sec-WebSocket-Extensions: ${offer}`] : []),
      ...(request.isUnmasked ? [`${unmaskedHeader}: true`] : []),
    ];
    const head = Buffer.from(`${lines.join("\r\n")}${headEnd}`);
    // The send buffer of a new connection always has space for this short request.
    socket.write(head, 0, head.length);
  }

  #fail(reason: string): void {
    if (!this.#isOver) {
      this.#isOver = true;
      clearTimeout(this.#deadline);
      this.#asking.socket.terminate();
      this.#asking.fail(new NetworkError("EPROTO", reason));
    }
  }

  data(chunk: Uint8Array): void {
    if (this.#wire !== null) {
      this.#wire.data(chunk);
      return;
    }
    if (this.#isOver) {
      return;
    }
    const head = Buffer.concat([this.#head, chunk]);
    const end = head.indexOf(headEnd);
    if (end >= 0) {
      this.#read(head.toString("latin1", 0, end), head.subarray(end + headEnd.length));
    } else if (head.length > maxHeadBytes) {
      this.#fail("invalid websocket connection");
    } else {
      this.#head = head;
    }
  }

  #read(text: string, rest: Uint8Array): void {
    const [first = "", ...lines] = text.split("\r\n");
    const headers = new Map(
      lines.map((line) => {
        const at = line.indexOf(":");
        return [line.slice(0, at).trim().toLowerCase(), line.slice(at + 1).trim()] as const;
      }),
    );
    const accepted = createHash("sha1").update(`${this.#key}${keySuffix}`).digest("base64");
    const isUpgraded =
      /^HTTP\/1\.[01] 101\b/.test(first) &&
      headers.get("upgrade")?.toLowerCase() === "websocket" &&
      headers.get("sec-websocket-accept") === accepted;
    if (!isUpgraded) {
      this.#fail("invalid websocket connection");
      return;
    }
    clearTimeout(this.#deadline);
    this.#isOver = true;
    const { socket, request, packing, open } = this.#asking;
    const agreed = headers.get("sec-websocket-extensions")?.includes("permessage-deflate") ?? false;
    const isUnmasked = request.isUnmasked && headers.get(unmaskedHeader.toLowerCase()) === "true";
    this.#wire = new WebsocketWire(socket, agreed ? packing : null, {
      masks: !isUnmasked,
      wantsMasks: false,
    });
    this.#wire.open(new Uint8Array(0), open);
    if (rest.length > 0) {
      this.#wire.data(Uint8Array.from(rest));
    }
  }

  drain(): void {
    this.#wire?.drain();
  }

  close(error?: Error): void {
    if (this.#wire === null) {
      this.#fail(error?.message ?? "connection closed before the WebSocket upgrade completed");
    } else {
      this.#wire.closed(error);
    }
  }
}
