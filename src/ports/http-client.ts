// Asking others over HTTP.

import type { TlsSettings } from "./tls.ts";

export interface HttpClientResponse {
  readonly status: number;
  readonly body: string;
}

export interface HttpRequestOptions {
  /** For everything, the last byte included. */
  readonly timeoutMillis: number;
  /** Of the body; a longer one rejects. */
  readonly maxBytes: number;
  /** Of https: addresses; null is what the host does for everybody. */
  readonly tls: TlsSettings | null;
}

export interface HttpClient {
  /** Follows redirections. Rejects, with a reason that names no secret, when there is no whole answer in time. */
  get(url: string, options: HttpRequestOptions): Promise<HttpClientResponse>;
}
