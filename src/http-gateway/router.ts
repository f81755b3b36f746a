// Finds the route of a request and validates its parameters. The path is matched before it is decoded, so that an escaped slash
// cannot change the route.

import { TrieRouter } from "hono/router/trie-router";
import type { WebRequest } from "../ports/http.ts";
import type { Arguments } from "./call.ts";
import { causedBy, HttpFailure } from "./http-failure.ts";
import { type ParameterName, type PathName, parameters } from "./parameters.ts";
import type { Route } from "./route.ts";
import { coreRoutes } from "./routes/core.ts";
import { keyValueRoutes } from "./routes/key-values.ts";
import { objectRoutes } from "./routes/objects.ts";
import { streamRoutes } from "./routes/streams.ts";

export const routes: readonly Route[] = [
  ...coreRoutes,
  ...keyValueRoutes,
  ...objectRoutes,
  ...streamRoutes,
];
export const methods: readonly string[] = ["GET", "PUT", "POST", "DELETE"];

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
  router.add(route.method, `/v1${pattern}`, { route, names: pathNamesOf(route) });
}

export function pathNamesOf({ path }: Route): readonly PathName[] {
  return Array.from(path.matchAll(/\{(\w+)\}/g), ([, name]) => name as PathName);
}

/** Throws HttpFailure. */
export function matchRequest({ method, headers, path, query }: WebRequest): Match {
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
      given.set(name, checked(name, value));
    }
  }
  checkWriteHeaders(route, headers);
  const inQuery = query === "" ? "" : readQuery(route, query, given);
  return { route, given, authorization: headers.get("authorization") ?? inQuery };
}

/** A write must not ignore its condition, or store the rest of a resumed upload as the whole value. */
function checkWriteHeaders(route: Route, headers: WebRequest["headers"]): void {
  if (route.body !== undefined && headers.has("content-range")) {
    throw new HttpFailure(400, "Content-Range is not supported: send the whole body");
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

/** Adds the parameters to `given`, and returns the credentials. Unknown names are errors, because one may be a misspelled condition. */
function readQuery(route: Route, query: string, given: Map<ParameterName, string>): string {
  let authorization = "";
  for (const [key, value] of new URLSearchParams(query)) {
    const name = route.query?.find((known) => known === key);
    if (key === "authorization") {
      if (!route.returns.includes("events")) {
        throw new HttpFailure(401, "only event streams accept credentials in the query");
      }
      authorization = value;
    } else if (name === undefined) {
      throw new HttpFailure(400, `unknown query parameter ${JSON.stringify(key)}`);
    } else if (value !== "" || name === "previousRevision") {
      given.set(name, checked(name, value));
    }
  }
  return authorization;
}

function unmatched(path: string): HttpFailure {
  const allow = methods.filter((method) => router.match(method, path)[0].length > 0).join(", ");
  return allow === ""
    ? new HttpFailure(404, "no such route: see /v1/openapi.json")
    : new HttpFailure(405, `this path allows ${allow}`, { headers: { allow } });
}

function checked(name: ParameterName, value: string): string {
  const { accepts, form } = parameters[name];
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
