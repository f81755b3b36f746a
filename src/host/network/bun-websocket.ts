// Implements the WebSocket port on top of BunNetwork. It reads each connection's upgrade request,
// passes it to a validator, and then opens a WebSocket or sends an HTTP error.

import type { NetworkError } from "../../base/server-error.ts";
import { trim } from "../../base/trim.ts";
import type { Listener, Network, Socket, SocketHandlers } from "../../ports/network.ts";
import type { TlsSession } from "../../ports/tls-session.ts";
import type {
  UpgradeRequest,
  UpgradeResponse,
  WebsocketListener,
  WebsocketRequest,
  WebsocketServeOptions,
  Websockets,
  Wire,
  WireHandlers,
} from "../../ports/websocket.ts";
import { timerMillis } from "../bun-clock.ts";
import { exitingOnError } from "../fatal-errors.ts";
import { loadZlib } from "../libraries.ts";
import { BunNetwork } from "./bun-network.ts";
import { targetOf } from "./request-target.ts";
import { keySuffix, unmaskedHeader, WebsocketRequester } from "./websocket-request.ts";
import { type MessageCompression, WebsocketWire } from "./websocket-wire.ts";

type UpgradeValidator = (request: UpgradeRequest) => UpgradeResponse;
type Refused = Extract<UpgradeResponse, { kind: "refused" }>;
type Accepted = Extract<UpgradeResponse, { kind: "accepted" }>;

const extension = "permessage-deflate";
const agreed = `${extension}; server_no_context_takeover; client_no_context_takeover`;
/**
 * The tail of an empty deflate block, which senders strip from each compressed message (RFC 7692).
 */
const emptyBlock: Uint8Array = new Uint8Array([0, 0, 0xff, 0xff]);
const reasons: Readonly<Record<number, string>> = {
  400: "Bad Request",
  403: "Forbidden",
  404: "Not Found",
  405: "Method Not Allowed",
  431: "Request Header Fields Too Large",
  501: "Not Implemented",
  503: "Service Unavailable",
};

/** The same limit as in nats-server. */
const maxHeadBytes = 1024 * 1024;
const headEnd = "\r\n\r\n";
const oneCharacterPerByte: TextDecoder = new TextDecoder("latin1");
const textDecoder: TextDecoder = new TextDecoder("utf-8", { ignoreBOM: true });

interface UpgradeHead {
  readonly method: string;
  readonly path: string;
  /**
   * Keyed by lower-case name. Repeated headers, except X-Forwarded-For, are joined into one value.
   */
  readonly headers: ReadonlyMap<string, string>;
  /** The bytes received after the headers. */
  readonly rest: Uint8Array;
}

const requestLine = /^([!#$%&'*+.^_`|~\w-]+) (\S+) HTTP\/1\.[01]$/;
const headerLine = /^[!#$%&'*+.^_`|~\w-]+:.*$/;

function packingUpTo(longestBytes: () => number): MessageCompression {
  return {
    longestBytes,
    deflate: (bytes) => {
      const { constants, deflateRawSync } = loadZlib();
      return deflateRawSync(bytes, {
        level: 1,
        // RFC 7692 also allows a final block, but Node.js and Safari read nothing after one.
        finishFlush: constants.Z_SYNC_FLUSH,
        chunkSize: bytes.length + constants.Z_MIN_CHUNK,
      }).subarray(0, -emptyBlock.length);
    },
    inflate: (packed, maxOutputLength) => {
      const { constants, inflateRawSync } = loadZlib();
      const options = { finishFlush: constants.Z_SYNC_FLUSH, maxOutputLength };
      try {
        return inflateRawSync(Buffer.concat([...packed, emptyBlock]), options);
      } catch (failure) {
        if (failure instanceof Error && "code" in failure && failure.code === tooLarge) {
          return null;
        }
        throw failure;
      }
    },
  };
}

const tooLarge = "ERR_BUFFER_TOO_LARGE";

/**
 * Ignores offers with server_max_window_bits, which could require a smaller window than Bun uses.
 */
function offersCompression(head: UpgradeHead): boolean {
  const offers = head.headers.get("sec-websocket-extensions")?.split(",") ?? [];
  return offers.some((offer) => {
    const [name = "", ...parameters] = offer.split(";").map((part) => part.trim().toLowerCase());
    return name === extension && !parameters.some((one) => one.startsWith("server_max_window"));
  });
}

function responseOf(first: string, headers: Readonly<Record<string, string>>, body = ""): Buffer {
  let text = `HTTP/1.1 ${first}\r\n`;
  for (const name of Object.keys(headers)) {
    // A line break in a value would inject another header.
    text += `${name}: ${headers[name]?.replace(/[\r\n]+/g, " ")}\r\n`;
  }
  return Buffer.from(`${text}\r\n${body}`);
}

/**
 * Handles one connection: it reads the upgrade request, then either carries a WebSocket or sends an
 * error.
 */
class PendingUpgrade implements SocketHandlers {
  readonly #listener: BunWebsocketListener;
  readonly #socket: Socket;
  readonly #tls: TlsSession | null;
  readonly #head: HeadReader = new HeadReader();
  readonly #deadline: ReturnType<typeof setTimeout>;
  #isRefused = false;
  wire: WebsocketWire | null = null;

  constructor(
    listener: BunWebsocketListener,
    socket: Socket,
    tls: TlsSession | null,
    requestTimeoutMillis: number,
  ) {
    this.#listener = listener;
    this.#socket = socket;
    this.#tls = tls;
    const giveUp = (): void => socket.terminate();
    this.#deadline = setTimeout(exitingOnError, timerMillis(requestTimeoutMillis), giveUp);
  }

  data(chunk: Uint8Array): void {
    if (this.wire !== null) {
      this.wire.data(chunk);
    } else if (!this.#isRefused) {
      this.#takeHead(chunk);
    }
  }

  drain(): void {
    this.wire?.drain();
  }

  close(error?: Error): void {
    clearTimeout(this.#deadline);
    this.#listener.pendingUpgrades.delete(this);
    this.wire?.closed(error);
  }

  /** Closes the connection because the server is stopping. */
  end(): void {
    if (this.wire === null) {
      this.#socket.terminate();
    } else {
      this.wire.goAway();
    }
  }

  #takeHead(chunk: Uint8Array): void {
    const head = this.#head.take(chunk);
    if (typeof head === "number") {
      this.#refuse({ kind: "refused", status: head, headers: {}, body: `${reasons[head]}\n` });
    } else if (head !== null) {
      this.#validate(head);
    }
  }

  #validate(head: UpgradeHead): void {
    const { remoteAddress, remotePort } = this.#socket;
    const decision = this.#listener.validate({
      method: head.method,
      path: head.path,
      remoteAddress,
      remotePort,
      tls: this.#tls,
      header: (name) => head.headers.get(name.toLowerCase()) ?? null,
    });
    if (decision.kind === "refused") {
      this.#refuse(decision);
    } else {
      this.#open(head, decision);
    }
  }

  /**
   * Half-closes the connection, because a full close while the peer is still sending could discard
   * the response.
   */
  #refuse({ status, headers, body }: Refused): void {
    this.#isRefused = true;
    const all = { ...headers, "content-length": String(body.length), connection: "close" };
    const response = responseOf(`${status} ${reasons[status] ?? ""}`, all, body);
    this.#socket.write(response, 0, response.length);
    this.#socket.shutdown();
  }

  #open(head: UpgradeHead, decision: Accepted): void {
    clearTimeout(this.#deadline);
    const packing = offersCompression(head) ? this.#listener.packing : null;
    const key = head.headers.get("sec-websocket-key") ?? "";
    const response = responseOf("101 Switching Protocols", {
      Upgrade: "websocket",
      Connection: "Upgrade",
      "Sec-WebSocket-Accept": Bun.SHA1.hash(key + keySuffix, "base64"),
      ...(packing === null ? {} : { "Sec-WebSocket-Extensions": agreed }),
      ...(decision.isUnmasked ? { [unmaskedHeader]: "true" } : {}),
      ...decision.headers,
    });
    this.wire = new WebsocketWire(this.#socket, packing, {
      masks: false,
      wantsMasks: decision.isUnmasked !== true,
    });
    this.wire.open(response, decision.open);
    if (head.rest.length > 0) {
      this.wire.data(head.rest);
    }
  }
}

const unavailable: UpgradeResponse = {
  kind: "refused",
  status: 503,
  headers: {},
  body: "Service Unavailable\n",
};

class BunWebsocketListener implements WebsocketListener {
  readonly host: string;
  readonly port: number;
  readonly packing: MessageCompression | null;
  readonly pendingUpgrades: Set<PendingUpgrade> = new Set();
  readonly #listener: Listener;
  readonly #validate: UpgradeValidator;
  #isStopped = false;

  constructor(network: Network, serving: WebsocketServeOptions, validate: UpgradeValidator) {
    this.packing = serving.compresses ? packingUpTo(serving.maxCompressedBytes) : null;
    this.#validate = validate;
    const enter = (socket: Socket, tls: TlsSession | null): PendingUpgrade => {
      const pendingUpgrade = new PendingUpgrade(this, socket, tls, serving.requestTimeoutMillis);
      this.pendingUpgrades.add(pendingUpgrade);
      return pendingUpgrade;
    };
    const { secure } = serving;
    this.#listener = network.listen(serving, (socket) =>
      secure === null ? enter(socket, null) : secure(socket, enter),
    );
    this.host = serving.host;
    this.port = this.#listener.port;
  }

  /** Connections accepted before `stop` can still send requests, which get a 503 response. */
  validate(request: UpgradeRequest): UpgradeResponse {
    return this.#isStopped ? unavailable : this.#validate(request);
  }

  stop(): void {
    this.#isStopped = true;
    this.#listener.stop();
  }

  [Symbol.dispose](): void {
    this.stop();
    for (const pendingUpgrade of [...this.pendingUpgrades]) {
      pendingUpgrade.end();
    }
  }
}

export class BunWebsockets implements Websockets {
  readonly #network: Network;

  constructor(network: Network = new BunNetwork()) {
    this.#network = network;
  }

  serve(serving: WebsocketServeOptions, validate: UpgradeValidator): WebsocketListener {
    return new BunWebsocketListener(this.#network, serving, validate);
  }

  ask(
    socket: Socket,
    request: WebsocketRequest,
    open: (wire: Wire) => WireHandlers,
    fail: (error: NetworkError) => void,
  ): SocketHandlers {
    const packing = packingUpTo(request.maxCompressedBytes);
    return new WebsocketRequester({ socket, request, packing, open, fail });
  }
}

/** Reads and parses the request line and headers of a WebSocket upgrade request. */
export class HeadReader {
  readonly #chunks: Uint8Array[] = [];
  #length = 0;
  /** The last characters received, because the blank line that ends the headers may span chunks. */
  #tail = "";

  /** Returns the parsed head, null if more data is needed, or an HTTP error status. */
  take(chunk: Uint8Array): UpgradeHead | number | null {
    const text = this.#tail + oneCharacterPerByte.decode(chunk);
    const found = text.indexOf(headEnd);
    const end = this.#length - this.#tail.length + found;
    this.#chunks.push(chunk);
    this.#length += chunk.length;
    this.#tail = text.slice(1 - headEnd.length);
    if ((found < 0 ? this.#length : end) > maxHeadBytes) {
      return 431;
    }
    if (found < 0) {
      return null;
    }
    const all = this.#chunks.length === 1 ? chunk : Buffer.concat(this.#chunks);
    const rest = all.subarray(end + headEnd.length);
    return headOf(textDecoder.decode(all.subarray(0, end)), rest) ?? 400;
  }
}

function headOf(text: string, rest: Uint8Array): UpgradeHead | null {
  const [first = "", ...lines] = text.split("\r\n");
  const [, method, target] = requestLine.exec(first) ?? [];
  if (method === undefined || target === undefined) {
    return null;
  }
  const headers = new Map<string, string>();
  for (const line of lines) {
    if (!headerLine.test(line)) {
      return null;
    }
    const colon = line.indexOf(":");
    const key = line.slice(0, colon).toLowerCase();
    const value = trim(line.slice(colon + 1), " \t");
    const before = headers.get(key);
    if (before !== undefined && key === "x-forwarded-for") {
      // The first line names the client. Later ones name proxies.
      continue;
    }
    const between = key === "cookie" ? "; " : ", ";
    headers.set(key, before === undefined ? value : before + between + value);
  }
  return { method, path: targetOf(target).path, headers, rest };
}
