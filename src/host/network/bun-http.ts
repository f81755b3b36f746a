// Implements the HTTP server port with Bun.serve. A request is handled in the turn in which it
// arrives, unless the handler returns a promise. A long response is produced over several turns.

import { concatBytes } from "../../base/bytes.ts";
import { type LoadCause, loadKind } from "../../base/load-cause.ts";
import { passingBytesOfPieces } from "../../base/passing-bytes.ts";
import type {
  Http,
  HttpAddress,
  HttpListener,
  HttpReply,
  HttpRequest,
  HttpResponse,
  HttpsSettings,
  WebHandler,
  WebListener,
} from "../../ports/http.ts";
import { loopScheduler } from "../bun-clock.ts";
import { loneClient } from "../disk/lone-client.ts";
import { rethrowFatal } from "../fatal-errors.ts";
import { httpsOptions } from "../tls/https-options.ts";
import { listenOn } from "./listening.ts";
import { plainAddress } from "./network-failure.ts";
import { targetOf } from "./request-target.ts";
import { NodeWebListener } from "./web-listener.ts";

type RequestHandler = (request: HttpRequest) => HttpReply;

/** The number of characters collected before they are sent as one chunk. */
const partLength = 64 * 1024;
/**
 * The first part is longer, because a response that fits in it needs no stream, which is costly.
 */
const firstPartLength = 512 * 1024;

const maxAgentLength = 64;

const { requests: work, load } = loopScheduler;

/** A path with invalid percent escapes is returned unchanged. */
function decodedPath(path: string): string {
  try {
    return decodeURIComponent(path);
  } catch {
    return path;
  }
}

function responseTo(
  request: Request,
  remoteAddress: string,
  handler: RequestHandler,
): Response | Promise<Response> {
  const { path, query } = targetOf(request.url);
  const cause = causeOf(request, remoteAddress);
  const incoming: HttpRequest = {
    method: request.method,
    path: decodedPath(path),
    query,
    remoteAddress,
    ...(mayBeHttp10(request) && { mayBeHttp10: true }),
    header: (name) => request.headers.get(name) ?? "",
    body: (maxBytes) => bytesWithin(request, maxBytes),
  };
  return load.charge(cause, () => {
    const answered = handler(incoming);
    return answered instanceof Promise
      ? answered.then((response) => load.charge(cause, () => sent(request, response)))
      : sent(request, answered);
  });
}

/** The requests of one program on one host count as one client. */
function causeOf({ headers }: Request, address: string): LoadCause {
  const name = (headers.get("user-agent") ?? "").slice(0, maxAgentLength);
  const details = { kind: "HTTP", name, cid: 0, user: "", address };
  const client = { serverId: "", account: "", key: `${address} ${name}`, describe: () => details };
  return { kind: loadKind.monitoring, client, stream: null };
}

/**
 * Bun.serve does not report the HTTP version. A proxy that uses HTTP/1.0 puts `Connection: close`
 * before the headers that it passes on. Browsers never send it, and HTTP libraries put it last.
 */
function mayBeHttp10({ headers }: Request): boolean {
  if (headers.get("connection")?.toLowerCase() !== "close") {
    return false;
  }
  const names = Object.keys(headers.toJSON());
  return names.indexOf("connection") < names.indexOf("content-type");
}

function sent(
  request: Request,
  { status, contentType, headers, body }: HttpResponse,
): Response | Promise<Response> {
  const init = { status, headers: { "content-type": contentType, ...headers } };
  if (typeof body === "string") {
    return new Response(body, init);
  }
  if (body instanceof Uint8Array) {
    return new Response(new Uint8Array(body), init);
  }
  const pieces = body[Symbol.iterator]();
  const { cause } = load;
  const respond = (part: Part): Response =>
    new Response(
      part.isLast ? passingBytesOfPieces(part.pieces) : streamOf(part, pieces, cause),
      init,
    );
  const first = nextPart(pieces, firstPartLength, request);
  return first instanceof Promise ? first.then(respond) : respond(first);
}

/**
 * Returns null if the body exceeds `maxBytes` or the client disconnects before sending all of it.
 */
async function bytesWithin(request: Request, maxBytes: number): Promise<Uint8Array | null> {
  const chunks: Uint8Array[] = [];
  let length = 0;
  try {
    for await (const chunk of request.body ?? []) {
      length += chunk.length;
      if (length > maxBytes) {
        return null;
      }
      chunks.push(chunk);
    }
  } catch {
    return null;
  }
  return concatBytes(chunks);
}

function serveOn(
  hostname: string,
  port: number,
  tls: HttpsSettings | null,
  handler: RequestHandler,
): Bun.Server<undefined> {
  return Bun.serve({
    hostname,
    port,
    ...(tls === null ? {} : { tls: httpsOptions(tls) }),
    development: false,
    // Under `bun --hot`, listeners on the same address, even on port 0, would otherwise become one.
    id: null,
    // Outside development mode Bun enables port reuse by default, and a second server would take
    // half of the requests.
    reusePort: false,
    fetch: (request, server) => {
      loneClient.onRead(server, 0);
      return responseTo(request, plainAddress(server.requestIP(request)?.address), handler);
    },
    error: (error) => {
      // An exception here is a bug and must stop the process, so rethrow it outside Bun's request
      // handling.
      if (error !== undefined) {
        setImmediate(rethrowFatal, error);
      }
      return new Response("internal error", { status: 500 });
    },
  });
}

class BunHttpListener implements HttpListener {
  readonly host: string;
  readonly port: number;
  readonly #handler: RequestHandler;
  /** The replaced servers that still have requests. */
  readonly #former: Set<Bun.Server<undefined>> = new Set();
  #server: Bun.Server<undefined>;

  constructor({ host, port, tls }: HttpAddress, handler: RequestHandler) {
    this.host = host;
    this.#handler = handler;
    this.#server = listenOn(host, port, (hostname) => serveOn(hostname, port, tls, handler));
    this.port = this.#server.port ?? port;
  }

  /**
   * Bun cannot replace a server's certificates, so a new server takes over the port while the old
   * one finishes its requests.
   */
  renewTls(settings: HttpsSettings): void {
    const former = this.#server;
    this.#former.add(former);
    void former.stop().then(() => this.#former.delete(former));
    this.#server = listenOn(this.host, this.port, (hostname) =>
      serveOn(hostname, this.port, settings, this.#handler),
    );
  }

  [Symbol.dispose](): void {
    for (const server of [this.#server, ...this.#former]) {
      void server.stop(true);
    }
  }
}

export class BunHttp implements Http {
  serve(address: HttpAddress, handler: RequestHandler): HttpListener {
    return new BunHttpListener(address, handler);
  }

  serveWeb(address: HttpAddress, handler: WebHandler): WebListener {
    return new NodeWebListener(address, handler);
  }
}

/**
 * Generates the rest of a lazy response body that does not fit in its first part. The stream
 * advances no faster than the client reads.
 */
function streamOf(
  first: Part,
  pieces: Iterator<string>,
  cause: LoadCause,
): ReadableStream<Uint8Array> {
  const reading = new AbortController();
  return new ReadableStream<Uint8Array>({
    start: (controller): void => controller.enqueue(passingBytesOfPieces(first.pieces).slice()),
    pull: async (controller): Promise<void> => {
      const part = await load.charge(cause, () => nextPart(pieces, partLength, reading));
      if (reading.signal.aborted) {
        return;
      }
      if (part.length > 0) {
        controller.enqueue(passingBytesOfPieces(part.pieces).slice());
      }
      if (part.isLast) {
        controller.close();
      }
    },
    // The client has disconnected.
    cancel: (): void => {
      reading.abort();
      pieces.return?.();
    },
  });
}

interface Part {
  readonly pieces: string[];
  /** In characters. */
  length: number;
  isLast: boolean;
}

/**
 * Collects pieces until they have `length` characters, a few per turn. The result is a promise only
 * if that takes more than the current turn. The client's signal ends the body early.
 */
function nextPart(
  pieces: Iterator<string>,
  length: number,
  client: { readonly signal: AbortSignal },
): Part | Promise<Part> {
  const part: Part = { pieces: [], length: 0, isLast: false };
  if (!work.isSpent && fill(part, pieces, length)) {
    return part;
  }
  const { signal } = client;
  const { promise, resolve, reject } = Promise.withResolvers<Part>();
  work.add("HTTP response", () => {
    try {
      if (signal.aborted) {
        pieces.return?.();
        resolve({ pieces: [], length: 0, isLast: true });
      } else if (fill(part, pieces, length)) {
        resolve(part);
      } else {
        return true;
      }
    } catch (failure) {
      reject(failure);
    }
    return false;
  });
  return promise;
}

/** Adds pieces while the turn has time. Returns whether the part is complete. */
function fill(part: Part, pieces: Iterator<string>, length: number): boolean {
  try {
    do {
      const piece = pieces.next();
      if (piece.done === true) {
        part.isLast = true;
      } else if (piece.value !== "") {
        part.pieces.push(piece.value);
        part.length += piece.value.length;
      }
      if (part.isLast || part.length >= length) {
        return true;
      }
    } while (!work.isSpent);
    return false;
  } catch (failure) {
    // The exception is a bug and must stop the process, but a stream would only end its response.
    setImmediate(rethrowFatal, failure);
    throw failure;
  }
}
