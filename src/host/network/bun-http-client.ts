// Implements the HTTP client port with Bun's fetch. It stops reading a response body at the size
// limit, and reuses a connection only for requests with the TLS settings that verified it.

import { X509Certificate } from "node:crypto";
import type { PeerCertificate } from "node:tls";
import { loggable } from "../../base/loggable.ts";
import { NetworkError } from "../../base/server-error.ts";
import type {
  HttpClient,
  HttpClientResponse,
  HttpRequestOptions,
} from "../../ports/http-client.ts";
import type { TlsSettings } from "../../ports/tls.ts";
import { occupyingThread } from "../shared-pool.ts";
import { tlsOptions } from "../tls/bun-tls-context.ts";
import { hostNameError } from "../tls/certificate-names.ts";
import { proxyFor } from "./proxy-rules.ts";
import { bodyWithin } from "./response-body.ts";

export const defaultTls: TlsSettings = {
  certificate: null,
  key: null,
  authorities: null,
  verifiesPeer: true,
  minVersion: "1.2",
};

/**
 * S3 closes a connection after about 20 idle seconds, and a NAT gateway may forget one without
 * notice.
 */
const idleSeconds = 10;
/** The redirects that a request to an account server or OCSP responder follows. */
const maxFollowedRedirects = 20;

export class BunHttpClient implements HttpClient {
  readonly #sessions: WeakMap<TlsSettings, Bun.FetchSession> = new WeakMap();

  async get(url: string, options: HttpRequestOptions): Promise<HttpClientResponse> {
    const response = await this.getBytes(url, options);
    return { ...response, body: new TextDecoder().decode(response.body) };
  }

  async getBytes(
    url: string,
    { timeoutMillis, maxBytes, tls, returnsRedirects }: HttpRequestOptions,
  ): Promise<Omit<HttpClientResponse, "body"> & { readonly body: Uint8Array }> {
    const signal = AbortSignal.timeout(timeoutMillis);
    try {
      const response = await (returnsRedirects ? countedFetch : followRedirects)(url, {
        signal,
        // Also for an http:// URL, which may redirect to an https:// one.
        session: this.#sessionFor(tls ?? defaultTls),
        redirect: "manual",
      });
      const location = response.headers.get("location");
      const body = await bodyWithin(response, maxBytes);
      if (body === null) {
        throw new RangeError(`the response exceeds ${maxBytes} bytes`);
      }
      return { status: response.status, body, ...(location !== null && { location }) };
    } catch (cause) {
      // Do not use fetch's own message, which may include the URL and its password.
      const reason = signal.aborted ? "the request timed out" : fetchFailure(cause);
      throw new Error(reason, { cause });
    }
  }

  #sessionFor(settings: TlsSettings): Bun.FetchSession {
    const session = this.#sessions.get(settings) ?? fetchSession(settings);
    this.#sessions.set(settings, session);
    return session;
  }
}

/**
 * Creates a pool of connections that are verified with these settings. Bun shares no connection
 * between sessions, and calls `checkServerIdentity` for each new one. A request that has this
 * function in its own options would never reuse a connection.
 */
export function fetchSession(settings: TlsSettings): Bun.FetchSession {
  const tls = {
    ...tlsOptions(settings),
    minVersion: `TLSv${settings.minVersion}` as const,
    rejectUnauthorized: settings.verifiesPeer,
    ...(settings.verifiesPeer ? { checkServerIdentity } : {}),
  };
  return new Bun.FetchSession({ tls, keepAlive: { idleTimeout: idleSeconds } });
}

/**
 * Sends a request, through the environment's proxy unless the options say otherwise. It may have to
 * look up its host, on a thread of the runtime's pool.
 */
export function countedFetch(url: string, options: BunFetchRequestInit): Promise<Response> {
  const target = new URL(url);
  const chosen = proxyFor(target, process.env);
  const proxy = chosen !== null && { url: chosen, respectNoProxy: false };
  return occupyingThread(fetch(url, { proxy, ...options }), `dial ${target.hostname}`);
}

/** The runtime would follow every redirect through the proxy of the first request. */
async function followRedirects(first: string, options: BunFetchRequestInit): Promise<Response> {
  let url = first;
  for (let count = 0; count <= maxFollowedRedirects; count++) {
    const response = await countedFetch(url, options);
    const location = response.headers.get("location");
    if (location === null || ![301, 302, 303, 307, 308].includes(response.status)) {
      return response;
    }
    await response.body?.cancel();
    url = URL.parse(location, url)?.href ?? "";
    if (!/^https?:/.test(url)) {
      throw new NetworkError("EPROTO", "the redirect target is not an HTTP URL");
    }
  }
  throw new RangeError(`stopped after ${maxFollowedRedirects} redirects`);
}

function checkServerIdentity(host: string, { raw }: PeerCertificate): Error | undefined {
  const error = hostNameError(new X509Certificate(raw), host);
  return error === null ? undefined : new NetworkError("EPROTO", `x509: ${loggable(error)}`);
}

/** Describes why `fetch` failed, without its own message. */
export function fetchFailure(cause: unknown): string {
  if (cause instanceof RangeError || cause instanceof NetworkError) {
    return cause.message;
  }
  return cause instanceof Error && "code" in cause ? String(cause.code) : "the request failed";
}
