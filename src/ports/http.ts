// Defines the interface for serving HTTP and HTTPS requests.

import type { TlsSettings } from "./tls.ts";

export interface HttpRequest {
  readonly method: string;
  /** The percent-decoded path, without the query. */
  readonly path: string;
  /** The raw query string after the question mark, or "" if there is none. */
  readonly query: string;
  readonly remoteAddress: string;
  /** Set if the request uses HTTP/1.0, or has the signs of a proxy that does. */
  readonly mayBeHttp10?: boolean;
  /**
   * Returns a header by its lower-case name, or "" if it is absent. Valid only until the response
   * is sent.
   */
  header(name: string): string;
  /** Reads the request body. Resolves to null if it is larger than `maxBytes`. */
  body(maxBytes: number): Promise<Uint8Array | null>;
}

/** A request without its body, which is all that read-only endpoints need. */
export type HttpRequestHead = Omit<HttpRequest, "body">;

export interface HttpResponse {
  readonly status: number;
  readonly contentType: string;
  /** An iterable is consumed while the response is being sent, a few pieces per turn. */
  readonly body: string | Uint8Array | Iterable<string>;
  readonly headers?: Readonly<Record<string, string>>;
}

/** A response, or a promise of one. A pending response does not block other requests. */
export type HttpReply = HttpResponse | Promise<HttpResponse>;

/**
 * One entry for each certificate. A client gets the first one that covers the name in its SNI, or
 * else the first of all.
 */
export type HttpsSettings = readonly [TlsSettings, ...TlsSettings[]];

export interface HttpListener extends Disposable {
  readonly host: string;
  readonly port: number;
  /**
   * Replaces the TLS settings for new connections. The listener must have been started with TLS.
   * Throws NetworkError if its address cannot be bound again.
   */
  renewTls(settings: HttpsSettings): void;
}

export interface HttpAddress {
  readonly host: string;
  readonly port: number;
  /**
   * Null serves plaintext. Client certificates are not requested, and curve preferences are
   * ignored.
   */
  readonly tls: HttpsSettings | null;
}

export interface WebRequest {
  readonly method: string;
  /** Not percent-decoded. */
  readonly path: string;
  readonly query: string;
  readonly remoteAddress: string;
  readonly isHttp10: boolean;
  /** By lower-case name. Repeated headers are joined. A value is read as UTF-8, or else Latin-1. */
  readonly headers: ReadonlyMap<string, string>;
  /** The connection has closed before the response was complete. */
  readonly isAborted: boolean;
  onAborted(action: () => void): void;
  /** Resolves with the next part of the body, or null at its end. Rejects if it is incomplete. */
  read(): Promise<Uint8Array | null>;
  /**
   * Offers the buffered part of a streamed response to the system again, and returns the bytes that
   * remain. That may append `filler` to the body, between two of its chunks.
   */
  retryOutput(filler: Uint8Array): number;
}

export interface WebResponse {
  readonly status: number;
  /** By lower-case name. Values are sent as UTF-8, and must have no control characters. */
  readonly headers: Readonly<Record<string, string | readonly string[]>>;
  /** A stream may have a `content-length`. If it fails, the connection is closed. */
  readonly body: string | Uint8Array | ReadableStream<Uint8Array> | null;
}

/** Must not reject. */
export type WebHandler = (request: WebRequest) => Promise<WebResponse>;

export interface WebListener extends HttpListener {
  /** Stops accepting connections; requests in progress continue. Disposing ends them too. */
  stop(): void;
}

export interface Http {
  /** Throws NetworkError if the address cannot be bound. */
  serve(address: HttpAddress, handler: (request: HttpRequest) => HttpReply): HttpListener;
  /**
   * Like `serve`, with bodies of any size that are streamed in both directions, with back-pressure.
   */
  serveWeb(address: HttpAddress, handler: WebHandler): WebListener;
}
