// Sends one HTTP request to S3 or a source of credentials. A request has a
// deadline, follows no redirect, and reports a failure by its status and error code alone, because
// the rest of an error may quote credentials.

import { utf8Text } from "../../base/bytes.ts";
import { ServerError } from "../../base/server-error.ts";
import type { ObjectFailure } from "../../ports/object-store.ts";
import {
  countedFetch,
  defaultTls,
  fetchFailure,
  fetchSession,
} from "../network/bun-http-client.ts";
import { bodyPart } from "../network/response-body.ts";
import { parseXml, xmlText } from "./s3-xml.ts";

export interface HttpRequest {
  readonly method: string;
  readonly url: string;
  readonly headers: Headers;
  readonly body: Uint8Array | string | null;
  /** A proxy that the environment names is not used. */
  readonly isDirect?: boolean;
  /** Applies to the whole request, up to the last byte of the response. */
  readonly timeoutMillis: number;
}

/** A response with an error status. */
export interface ServiceFailure extends ObjectFailure {
  readonly status: number;
  /** The service's error code, or "" if the response has none. */
  readonly code: string;
}

export const timedOut: ObjectFailure = unreachable("the request timed out");
export const endedEarly: ObjectFailure = unreachable("the response ended early");
const closed: ObjectFailure = unreachable("the server is stopping");

const maxWordLength = 64;
const maxErrorBytes = 64 * 1024;
const bodySliceBytes = 1024 * 1024;
/** Codes that come with a 4xx status although a repeated request may succeed. */
const transientCodes: ReadonlySet<string> = new Set([
  "BadDigest",
  "ExpiredToken",
  "IDPCommunicationError",
  "IncompleteBody",
  "OperationAborted",
  "RequestTimeout",
  "Throttling",
  "XAmzContentChecksumMismatch",
]);
/**
 * Codes of a 400 response that a wrong region causes. A response to HEAD has no code. MinIO names
 * its region in every response.
 */
const regionCodes: ReadonlySet<string> = new Set([
  "",
  "AuthorizationHeaderMalformed",
  "IllegalLocationConstraintException",
  "InvalidRegion",
]);

export function unreachable(reason: string): ObjectFailure {
  return { failure: "unreachable", reason };
}

export function rejected(reason: string): ObjectFailure {
  return { failure: "rejected", reason };
}

export class HttpRequests implements Disposable {
  readonly #running: Set<AbortController> = new Set();
  readonly #authorities: () => string | null;
  /** The HTTPS connections that were verified with these CAs. */
  #pool: { readonly authorities: string | null; readonly session: Bun.FetchSession } | null = null;
  #isDisposed = false;

  /** `authorities` returns the trusted CAs, or null for the system's. It may throw ServerError. */
  constructor(authorities: () => string | null) {
    this.#authorities = authorities;
  }

  /** `read` is called for a 2xx response. Never rejects. */
  async send<T>(
    { method, url, headers, body, isDirect, timeoutMillis }: HttpRequest,
    read: (response: Response) => Promise<T | ObjectFailure>,
  ): Promise<T | ObjectFailure | ServiceFailure> {
    if (this.#isDisposed) {
      return closed;
    }
    const controller = new AbortController();
    const { signal } = controller;
    const timer = setTimeout(() => controller.abort(), timeoutMillis);
    this.#running.add(controller);
    let session: Bun.FetchSession | null = null;
    try {
      session = /^https:/i.test(url) ? this.#session() : null;
      const content = contentOf(headers, body);
      const options = { method, ...content, signal, redirect: "manual", decompress: false };
      const route = { ...(session && { session }), ...(isDirect && { proxy: false }) };
      const response = await countedFetch(url, { ...options, ...route } as RequestInit);
      return await (response.ok ? read(response) : serviceFailure(response));
    } catch (cause) {
      if (this.#isDisposed) {
        return closed;
      }
      if (signal.aborted) {
        // The idle connections may be dead too, and each would cost another timeout.
        session?.close();
        return timedOut;
      }
      const isBadFile = session === null && cause instanceof ServerError;
      return isBadFile ? rejected(cause.message) : unreachable(withTrustHint(fetchFailure(cause)));
    } finally {
      clearTimeout(timer);
      this.#running.delete(controller);
    }
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true;
    for (const controller of this.#running) {
      controller.abort();
    }
    this.#pool?.session.close();
  }

  #session(): Bun.FetchSession {
    const authorities = this.#authorities();
    if (this.#pool?.authorities !== authorities) {
      this.#pool?.session.close();
      this.#pool = { authorities, session: fetchSession({ ...defaultTls, authorities }) };
    }
    return this.#pool.session;
  }
}

function withTrustHint(reason: string): string {
  return /SELF_SIGNED|UNABLE_TO_|unknown authority/.test(reason)
    ? `${reason} (set ca_file or AWS_CA_BUNDLE to the endpoint's CA certificate)`
    : reason;
}

/**
 * `fetch` copies an array at once, which takes about a millisecond per MiB, so a large body becomes
 * a stream that yields a slice per turn. S3 requires the length, and rejects chunked transfer
 * encoding.
 */
function contentOf(
  headers: Headers,
  body: HttpRequest["body"],
): { readonly headers: Headers; readonly body: HttpRequest["body"] | ReadableStream<Uint8Array> } {
  if (!(body instanceof Uint8Array) || body.length <= bodySliceBytes) {
    return { headers, body };
  }
  let at = 0;
  const pull = async (stream: ReadableStreamDefaultController<Uint8Array>): Promise<void> => {
    await new Promise(setImmediate);
    stream.enqueue(body.subarray(at, at + bodySliceBytes));
    at += bodySliceBytes;
    if (at >= body.length) {
      stream.close();
    }
  };
  const sized = new Headers(headers);
  sized.set("content-length", `${body.length}`);
  return { headers: sized, body: new ReadableStream({ pull }) };
}

async function serviceFailure(response: Response): Promise<ServiceFailure> {
  const { status, headers } = response;
  const error = parseXml(utf8Text(await bodyPart(response, 0, maxErrorBytes)));
  const named = xmlText(error, "Code");
  const code = isWord(named) ? named : "";
  const region = headers.get("x-amz-bucket-region") ?? xmlText(error, "Region");
  const isMisplaced =
    (status === 301 || (status === 400 && regionCodes.has(code))) && isWord(region);
  const hint = isMisplaced ? ` (the bucket is in the region ${region})` : "";
  return { failure: kindOf(status, code), reason: `${status} ${code}`.trim() + hint, status, code };
}

/** Whether a text from the service is safe to log. */
function isWord(text: string): boolean {
  return text.length <= maxWordLength && /^[A-Za-z0-9.:-]+$/.test(text);
}

function kindOf(status: number, code: string): ObjectFailure["failure"] {
  if ((status === 404 && code === "NoSuchKey") || status === 416) {
    return "missing";
  }
  // A 404 without a code comes from a proxy, and says nothing about the key.
  const isTransient = [408, 429].includes(status) || (status === 404 && code === "");
  return status >= 500 || isTransient || transientCodes.has(code) ? "unreachable" : "rejected";
}
