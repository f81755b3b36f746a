// Implements the HTTP gateway's listener with node:http. Bun.serve cannot be used, because it hides
// a request's HTTP version and drops the Content-Length of a streamed response.

import { isUtf8 } from "node:buffer";
import type { IncomingMessage, Server, ServerResponse } from "node:http";
import type { AddressInfo, Socket } from "node:net";
import type { Duplex } from "node:stream";
import type { SecureContextOptions } from "node:tls";
import type {
  HttpAddress,
  HttpsSettings,
  WebHandler,
  WebListener,
  WebRequest,
  WebResponse,
} from "../../ports/http.ts";
import type { TlsSettings } from "../../ports/tls.ts";
import { loneClient } from "../disk/lone-client.ts";
import { rethrowFatal } from "../fatal-errors.ts";
import { namedCertificates } from "../tls/https-options.ts";
import { listenOn } from "./listening.ts";
import { plainAddress } from "./network-failure.ts";
import { targetOf } from "./request-target.ts";
import { serveWithEscapedUrl } from "./unescaped-urls.ts";

/** A connection is closed if no byte has moved for this long. */
const maxIdleMillis = 75_000;
/** Replaces `maxIdleMillis` while a closing connection discards the rest of a request. */
const maxLingerIdleMillis = 2000;
const connectionClosed = new Error("the connection has closed");
const beyondAscii = /[^\0-\x7f]/;

const serverOptions = {
  // An upload may take any time, as long as it makes progress.
  requestTimeout: 0,
  headersTimeout: maxIdleMillis,
  // The runtime adds a second. If the sum differed from the idle timeout, it would replace the
  // socket's timer twice for each request.
  keepAliveTimeout: maxIdleMillis - 1000,
};

export class NodeWebListener implements WebListener {
  readonly host: string;
  readonly port: number;
  readonly #handler: WebHandler;
  readonly #idleMillis: number;
  /** Includes the connections of servers that `renewTls` has replaced. */
  readonly #sockets: Set<Socket> = new Set();
  #server: Server;

  constructor(
    { host, port, tls }: HttpAddress,
    handler: WebHandler,
    idleMillis: number = maxIdleMillis,
  ) {
    this.#idleMillis = idleMillis;
    this.host = host;
    this.#handler = handler;
    this.#server = listenOn(host, port, (hostname) => this.#listen(hostname, port, tls));
    this.port = (this.#server.address() as AddressInfo).port;
  }

  /** A new server takes over the port while the old one finishes its requests. */
  renewTls(tls: HttpsSettings): void {
    const { host, port } = this;
    this.stop();
    this.#server = listenOn(host, port, (hostname) => this.#listen(hostname, port, tls));
  }

  stop(): void {
    this.#server.close();
  }

  [Symbol.dispose](): void {
    this.stop();
    for (const socket of this.#sockets) {
      socket.destroy();
    }
  }

  #listen(hostname: string, port: number, tls: HttpsSettings | null): Server {
    const server = createServer(tls);
    server.timeout = this.#idleMillis;
    server.on("connection", (socket) => {
      this.#sockets.add(socket);
      socket.once("close", () => this.#sockets.delete(socket));
    });
    const serve = (incoming: IncomingMessage, outgoing: ServerResponse): void => {
      loneClient.onRead(server, 0);
      latestResponses.set(incoming.socket, outgoing);
      const exchange = new Exchange(incoming, outgoing, this.#idleMillis);
      this.#handler(exchange)
        .then((response) => exchange.send(response, !server.listening))
        .catch((error: unknown) => setImmediate(rethrowFatal, error));
    };
    server.on("request", serve);
    server.on("clientError", (error: ParseError, socket: Socket) => {
      const { code, rawPacket } = error;
      const isRecoverable = code === "HPE_INVALID_URL" && rawPacket && isBetweenRequests(socket);
      // The bytes are already decrypted, so a plain server parses them.
      const parser = (): Server =>
        createServer(null).on("request", serve).on("clientError", rejectMalformed);
      if (!(isRecoverable && serveWithEscapedUrl(rawPacket, socket, parser()))) {
        rejectMalformed(error, socket);
      }
    });
    server.on("error", () => undefined);
    server.listen({ host: hostname, port, exclusive: true });
    if (server.address() === null) {
      // Bun binds at once, but reports a failure only later. This call throws the reason now.
      Bun.listen({ hostname, port, socket: { data: () => undefined } }).stop();
      throw Object.assign(new Error("the listener did not start"), { code: "EINVAL" });
    }
    return server;
  }
}

/** The modules take 5 MB, so they are loaded on first use. */
function createServer(tls: HttpsSettings | null): Server {
  if (tls === null) {
    return process.getBuiltinModule("node:http").createServer(serverOptions);
  }
  const [first, ...others] = tls;
  const https = process.getBuiltinModule("node:https");
  const server = https.createServer({ ...serverOptions, ...nodeOptions(first) });
  if (others.length > 0) {
    for (const { serverName, settings } of namedCertificates(tls)) {
      server.addContext(serverName, nodeOptions(settings));
    }
  }
  return server;
}

function nodeOptions({ certificate, key, minVersion, ciphers }: TlsSettings): SecureContextOptions {
  return {
    cert: certificate ?? undefined,
    key: key ?? undefined,
    minVersion: `TLSv${minVersion}`,
    ciphers: ciphers?.join(":") || undefined,
  };
}

const malformedReasons: Readonly<Record<string, readonly [status: string, message: string]>> = {
  HPE_INVALID_URL: ["400 Bad Request", "percent-encode spaces and non-ASCII characters in the URL"],
  HPE_HEADER_OVERFLOW: ["431 Request Header Fields Too Large", "the headers are too large"],
};

/** An error must not be sent in place of a response that is pending, or inside its body. */
const latestResponses: WeakMap<Duplex, ServerResponse> = new WeakMap();

/**
 * The responses that were sent before the request's body had ended, until the packet with that end
 * has been parsed.
 */
const answeredEarly: WeakSet<ServerResponse> = new WeakSet();

type ParseError = NodeJS.ErrnoException & { readonly rawPacket?: Buffer };

/** Whether the next packet is certain to begin with a request, and not with the end of a body. */
function isBetweenRequests(socket: Duplex): boolean {
  const latest = latestResponses.get(socket);
  return latest === undefined || (latest.writableEnded && !answeredEarly.has(latest));
}

function rejectMalformed({ code = "" }: NodeJS.ErrnoException, socket: Duplex): void {
  if (
    !socket.writable ||
    !code.startsWith("HPE_") ||
    latestResponses.get(socket)?.writableEnded === false
  ) {
    socket.destroy();
    return;
  }
  const [status, message] = malformedReasons[code] ?? ["400 Bad Request", "invalid HTTP request"];
  const body = JSON.stringify({ message, may_be_stored: false });
  const head = `content-type: application/json\r\ncontent-length: ${body.length}\r\nconnection: close`;
  socket.end(`HTTP/1.1 ${status}\r\n${head}\r\n\r\n${body}`, () => socket.destroy());
}

/** One request and its response. */
class Exchange implements WebRequest {
  readonly method: string;
  readonly path: string;
  readonly query: string;
  readonly remoteAddress: string;
  readonly isHttp10: boolean;
  readonly headers: Map<string, string> = new Map();
  isAborted = false;
  readonly #incoming: IncomingMessage;
  readonly #outgoing: ServerResponse;
  readonly #idleMillis: number;
  readonly #abortActions: (() => void)[] = [];
  /** The read that waits for the next part of the body. */
  #reader: PromiseWithResolvers<Uint8Array | null> | null = null;
  /** Continues a streamed response that waits for the socket. */
  #wakeWriter: (() => void) | null = null;

  constructor(incoming: IncomingMessage, outgoing: ServerResponse, idleMillis: number) {
    const { method = "", url = "", socket, httpVersion, rawHeaders } = incoming;
    ({ path: this.path, query: this.query } = targetOf(url));
    this.method = method;
    this.remoteAddress = plainAddress(socket.remoteAddress);
    this.isHttp10 = httpVersion === "1.0";
    this.#incoming = incoming;
    this.#outgoing = outgoing;
    this.#idleMillis = idleMillis;
    for (let at = 0; at < rawHeaders.length; at += 2) {
      const name = rawHeaders[at]?.toLowerCase() ?? "";
      const value = decodedValue(rawHeaders[at + 1] ?? "");
      const earlier = this.headers.get(name);
      this.headers.set(name, earlier === undefined ? value : `${earlier}, ${value}`);
    }
    outgoing.on("close", () => this.#onClosed());
  }

  onAborted(action: () => void): void {
    this.#abortActions.push(action);
  }

  read(): Promise<Uint8Array | null> {
    const incoming = this.#incoming;
    // A caller may close its connection as soon as it has sent its request.
    if (this.isAborted && !incoming.complete) {
      return Promise.reject(connectionClosed);
    }
    const part: Uint8Array | null = incoming.read();
    if (part !== null || incoming.complete) {
      return Promise.resolve(part);
    }
    this.#reader = Promise.withResolvers();
    incoming.push = (next: Uint8Array | null) => this.#push(next);
    return this.#reader.promise;
  }

  /** A waiting read takes the part directly, because the stream's buffer and events are costly. */
  #push(part: Uint8Array | null): boolean {
    const reader = this.#reader;
    this.#reader = null;
    reader?.resolve(part);
    const isTaken = reader !== null && part !== null;
    return isTaken || Object.getPrototypeOf(this.#incoming).push.call(this.#incoming, part);
  }

  send({ status, headers, body }: WebResponse, isLast: boolean): void {
    const outgoing = this.#outgoing;
    if (!this.#incoming.complete) {
      answeredEarly.add(outgoing);
      // Discard the rest of the body. Many callers read the response only after sending all of it.
      this.#incoming
        .on("data", () => undefined)
        .once("end", () => setImmediate(() => answeredEarly.delete(outgoing)))
        .resume();
    }
    const fields: Record<string, string | string[]> = isLast ? { connection: "close" } : {};
    for (const [name, value] of Object.entries(headers)) {
      fields[name] = typeof value === "string" ? encodedValue(value) : value.map(encodedValue);
    }
    if (body instanceof ReadableStream) {
      outgoing.writeHead(status, fields);
      this.#stream(body).catch(() => outgoing.destroy());
      return;
    }
    if (status !== 204 && status !== 304) {
      fields["content-length"] ??= `${Buffer.byteLength(body ?? "")}`;
    }
    outgoing.writeHead(status, fields);
    const willClose = this.isHttp10 || /\bclose\b/i.test(this.headers.get("connection") ?? "");
    if (this.#incoming.complete || !willClose || body === null) {
      outgoing.end(body ?? undefined);
      return;
    }
    // Ending the response closes the connection, and a caller that still sends would get a reset.
    outgoing.write(body);
    const linger = (): void => void this.#incoming.socket.setTimeout(maxLingerIdleMillis);
    this.#incoming.on("data", linger).once("end", () => outgoing.end());
    linger();
  }

  /**
   * Linux reports a socket as writable only when a third of its buffer is free, which can take a
   * slow reader many seconds. Bun tries earlier only for a write that is not empty.
   */
  retryOutput(filler: Uint8Array): number {
    const outgoing = this.#outgoing;
    if (this.isAborted || outgoing.writableEnded) {
      return 0;
    }
    if (outgoing.writableLength > 0 && outgoing.write(filler)) {
      this.#wakeWriter?.();
    }
    return outgoing.writableLength;
  }

  async #stream(body: ReadableStream<Uint8Array>): Promise<void> {
    const reader = body.getReader();
    const cancel = (): void => {
      this.#wakeWriter?.();
      reader.cancel().catch(() => undefined);
    };
    this.#outgoing.on("drain", () => this.#wakeWriter?.());
    this.onAborted(cancel);
    while (!this.isAborted) {
      const { done, value } = await reader.read();
      if (done) {
        this.#outgoing.end();
        return;
      }
      // Unlike Node.js, Bun does not count a write as activity.
      this.#incoming.socket.setTimeout(this.#idleMillis);
      if (!this.#outgoing.write(value) && !this.isAborted) {
        await new Promise<void>((resolve) => {
          this.#wakeWriter = resolve;
        });
      }
    }
    cancel();
  }

  #onClosed(): void {
    if (!this.#outgoing.writableEnded) {
      this.isAborted = true;
      this.#reader?.reject(connectionClosed);
      for (const action of this.#abortActions.splice(0)) {
        action();
      }
    }
  }
}

/** node:http has one character for each byte of a header. Browsers and Python send Latin-1. */
function decodedValue(value: string): string {
  const bytes = beyondAscii.test(value) ? Buffer.from(value, "latin1") : null;
  return bytes !== null && isUtf8(bytes) ? bytes.toString() : value;
}

function encodedValue(value: string): string {
  return beyondAscii.test(value) ? Buffer.from(value).toString("latin1") : value;
}
