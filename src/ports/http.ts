// Answering HTTP requests, in clear or over TLS.

import type { TlsSettings } from "./tls.ts";

export interface HttpRequest {
  readonly method: string;
  /** Path without the query, its escapes resolved. */
  readonly path: string;
  /** Behind the question mark, as it was sent; "" without one. */
  readonly query: string;
  readonly remoteAddress: string;
  /** By its name in small letters; "" when it was not sent. Good only until the request is answered. */
  header(name: string): string;
  /** What came with it; null when that is more than so many bytes. */
  body(maxBytes: number): Promise<Uint8Array | null>;
}

/** What an answer that only reads needs to know. */
export type HttpRequestHead = Omit<HttpRequest, "body">;

export interface HttpResponse {
  readonly status: number;
  readonly contentType: string;
  /** Pieces are asked for while they are sent, a few in each turn. */
  readonly body: string | Uint8Array | Iterable<string>;
  readonly headers?: Readonly<Record<string, string>>;
}

/** At once, or when somebody else has answered: other requests do not wait for it. */
export type HttpReply = HttpResponse | Promise<HttpResponse>;

export interface HttpListener extends Disposable {
  readonly host: string;
  readonly port: number;
  /**
   * For connections that come from now on, of a listener that had TLS from the beginning. Throws NetworkError when its
   * address cannot be had again.
   */
  renewTls(settings: TlsSettings): void;
}

export interface HttpAddress {
  readonly host: string;
  readonly port: number;
  /** Null serves in clear. Clients are not asked for certificates, and curves are not chosen. */
  readonly tls: TlsSettings | null;
}

export interface Http {
  /** Throws NetworkError when the address cannot be had. */
  serve(address: HttpAddress, answer: (request: HttpRequest) => HttpReply): HttpListener;
}
