// Defines the interface for outgoing HTTP requests.

import type { TlsSettings } from "./tls.ts";

export interface HttpClientResponse {
  readonly status: number;
  readonly body: string;
  /** The Location header, if the response has one. */
  readonly location?: string;
}

export interface HttpRequestOptions {
  /** Applies to the whole request, up to the last byte of the response. */
  readonly timeoutMillis: number;
  /** The maximum size of the response body. The request fails if the body is larger. */
  readonly maxBytes: number;
  /** TLS settings for https: URLs. Null selects the host's defaults. */
  readonly tls: TlsSettings | null;
  /** A redirect is returned instead of followed. */
  readonly returnsRedirects?: boolean;
}

export interface HttpClient {
  /** Rejects if no complete response arrives in time; the error message contains no secrets. */
  get(url: string, options: HttpRequestOptions): Promise<HttpClientResponse>;
}
