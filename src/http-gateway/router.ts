// Finds the route of a request and validates its parameters. The path is matched before it is
// decoded, so that an escaped slash cannot change the route.

import { TrieRouter } from "hono/router/trie-router";
import type { WebRequest } from "../ports/http.ts";
import type { Arguments } from "./call.ts";
import { causedBy, HttpFailure } from "./http-failure.ts";
import { maxFilters, type ParameterName, type PathName, parameters } from "./parameters.ts";
import { acceptsHead, acceptsQueryLogin, type Route } from "./route.ts";
import { coreRoutes } from "./routes/core.ts";
import { keyValueRoutes } from "./routes/key-values.ts";
import { objectRoutes } from "./routes/objects.ts";
import { streamRoutes } from "./routes/streams.ts";
import type { WebhookSettings } from "./webhooks.ts";

export const routes: readonly Route[] = [
  ...coreRoutes,
  ...keyValueRoutes,
  ...objectRoutes,
  ...streamRoutes,
];
export const methods: readonly string[] = ["GET", "HEAD", "PUT", "POST", "DELETE"];

export interface Match {
  readonly route: Route;
  readonly given: Arguments;
  readonly authorization: string;
}

const router = new TrieRouter<{ route: Route; names: readonly PathName[] }>();
for (const route of routes) {
  // Subjects, keys and object names may contain slashes.
  const pattern = route.path
    .replace(/\{(subject|key|name)\}/, ":$1{.+}")
    .replace(/\{(\w+)\}/g, ":$1");
  for (const method of acceptsHead(route) ? ["GET", "HEAD"] : [route.method]) {
    router.add(method, `/v1${pattern}`, { route, names: pathNamesOf(route) });
  }
}

export function pathNamesOf({ path }: Route): readonly PathName[] {
  return Array.from(path.matchAll(/\{(\w+)\}/g), ([, name]) => name as PathName);
}

export function isDownload({ method, path }: WebRequest): boolean {
  return router.match(method, path)[0][0]?.[0].route.returns.includes("file") ?? false;
}

/** Whether the request can be a webhook's delivery or handshake. */
export function isForWebhooks({ method, path }: WebRequest): boolean {
  const found = router.match(method === "OPTIONS" ? "POST" : method, path)[0][0];
  return found?.[0].route.takesWebhooks ?? false;
}

/** Throws HttpFailure. */
export function matchRequest(
  { method, headers, path, query }: WebRequest,
  settings: WebhookSettings,
): Match {
  const found = router.match(method, path)[0][0];
  if (found === undefined) {
    throw unmatched(path);
  }
  const [{ route, names }, values] = found;
  const given = new Map<ParameterName, string>();
  for (const name of names) {
    given.set(name, checked(name, decoded(String(values[name]))));
  }
  for (const name of route.headers ?? []) {
    const value = headers.get(name.toLowerCase());
    if (value !== undefined && !(value === "" && name === "Last-Event-ID")) {
      // A read also accepts an ETag whose quotes the shell has removed.
      const isBareTag = name === "If-Match" && route.method === "GET" && /^[\w.-]+$/.test(value);
      given.set(name, checked(name, isBareTag ? `"${value}"` : value));
    }
  }
  checkWriteHeaders(route, headers, given);
  const inQuery = query === "" ? "" : readQuery(route, query, given, settings);
  return { route, given, authorization: headers.get("authorization") ?? inQuery };
}

/**
 * A write must not ignore its condition, or store the rest of a resumed upload as the whole value.
 */
function checkWriteHeaders(route: Route, headers: WebRequest["headers"], given: Arguments): void {
  if (route.body !== undefined && headers.has("content-range")) {
    throw new HttpFailure(400, "Content-Range is not supported: send the whole body");
  }
  if (route.method !== "GET" && given.has("If-None-Match")) {
    checked("If-None-Match", given.get("If-None-Match") ?? "", parameters["If-Match"]);
  }
  for (const name of ["If-Match", "If-None-Match"] as const) {
    if (
      route.method !== "GET" &&
      headers.has(name.toLowerCase()) &&
      !route.headers?.includes(name)
    ) {
      throw new HttpFailure(400, `this route does not support ${name}`);
    }
  }
}

/**
 * Adds the parameters to `given`, and returns the credentials. Unknown names are errors, because
 * one may be a misspelled condition.
 */
function readQuery(
  route: Route,
  query: string,
  given: Map<ParameterName, string>,
  settings: WebhookSettings,
): string {
  let authorization = "";
  for (const [key, value] of new URLSearchParams(query)) {
    const name = route.query?.find((known) => known === key);
    if (key === "authorization") {
      if (!acceptsQueryLogin(route)) {
        throw new HttpFailure(
          401,
          "only event streams and downloads accept credentials in the query",
        );
      }
      authorization = value;
    } else if (key === "access_token" && route.takesWebhooks) {
      authorization = bearerOf(value, settings);
    } else if (key === "lastEventId" && route.headers?.includes("Last-Event-ID")) {
      readLastEventId(value, given);
    } else if (name === undefined) {
      throw new HttpFailure(400, `unknown query parameter ${JSON.stringify(key)}`);
    } else if (value !== "" || name === "previousRevision") {
      given.set(name, combined(name, given.get(name), checked(name, value)));
    }
  }
  return authorization;
}

/**
 * event-source-polyfill resumes with a query parameter instead of the header. An EventSource keeps
 * its URL when it reconnects, so a header is more recent.
 */
function readLastEventId(value: string, given: Map<ParameterName, string>): void {
  if (value !== "" && !given.has("Last-Event-ID")) {
    given.set("Last-Event-ID", checked("Last-Event-ID", value));
  }
}

function bearerOf(accessToken: string, { webhookOrigins }: WebhookSettings): string {
  if (webhookOrigins.length === 0) {
    throw new HttpFailure(400, "access_token requires the setting webhook_origins");
  }
  return `Bearer ${accessToken}`;
}

/** Only `filter` can have several values. */
function combined(name: ParameterName, earlier: string | undefined, value: string): string {
  if (earlier === undefined || earlier === value) {
    return value;
  }
  if (name !== "filter") {
    throw new HttpFailure(400, `${name} is given more than once`);
  }
  if (earlier.split(" ").length >= maxFilters) {
    throw new HttpFailure(400, `more than ${maxFilters} filters`);
  }
  return `${earlier} ${value}`;
}

function unmatched(path: string): HttpFailure {
  const allow = methods.filter((method) => router.match(method, path)[0].length > 0).join(", ");
  return allow === ""
    ? new HttpFailure(404, "no such route: see /v1/openapi.json")
    : new HttpFailure(405, `this path allows ${allow}`, { headers: { allow } });
}

function checked(name: ParameterName, value: string, { accepts, form } = parameters[name]): string {
  if (!accepts(value)) {
    throw new HttpFailure(400, `${name} must be ${form}`);
  }
  return value;
}

function decoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch (cause) {
    throw causedBy(cause, 400, "the path has an invalid percent escape");
  }
}
