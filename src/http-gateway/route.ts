// Defines a route, from which both the router and the OpenAPI description are built, and the
// replies that it can give.

import type { WebResponse } from "../ports/http.ts";
import type { Call } from "./call.ts";
import type { HeaderName, QueryName } from "./parameters.ts";
import type { SchemaName } from "./schemas.ts";

export interface Route {
  /** The operation's ID in OpenAPI. */
  readonly id: string;
  readonly summary: string;
  readonly method: "GET" | "PUT" | "POST" | "DELETE";
  /** Relative to /v1, with parameters in braces. */
  readonly path: string;
  readonly query?: readonly QueryName[];
  readonly headers?: readonly HeaderName[];
  readonly body?: "bytes" | "file" | SchemaName;
  /** The status of a success. Default: 200. */
  readonly status?: 201;
  /** The forms of a successful response. A file has a content type of its own. */
  readonly returns: readonly ("bytes" | "file" | "events" | SchemaName)[];
  /** Rate limits do not delay this request. */
  readonly isUnmetered?: true;
  /** The sender of a CloudEvents webhook may deliver to this route. */
  readonly takesWebhooks?: true;
  handle(call: Call): Promise<Reply>;
}

/** EventSource and media elements cannot set headers. */
export function acceptsQueryLogin({ returns }: Route): boolean {
  return returns.includes("events") || returns.includes("file");
}

export function acceptsHead({ method, returns }: Route): boolean {
  return method === "GET" && !returns.includes("events");
}

export interface Reply {
  /** Replaces the route's status. */
  readonly status?: number;
  /** A stream ends the call when it is complete. */
  readonly body: string | Uint8Array | ReadableStream<Uint8Array> | null;
  readonly headers?: WebResponse["headers"];
}

export const emptyReply: Reply = { body: null };

export function jsonReply(value: unknown, headers: Reply["headers"] = {}): Reply {
  return {
    body: JSON.stringify(value),
    headers: { "content-type": "application/json", ...headers },
  };
}

/** The type is fixed, so that a browser never renders or runs a user's bytes. */
export function bytesReply(body: Reply["body"], headers: Reply["headers"] = {}): Reply {
  return { body, headers: { "content-type": "application/octet-stream", ...headers } };
}
