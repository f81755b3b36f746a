// Loads the signing keys of an OpenID Connect issuer: from a file, from a JWKS URL, or from the URL
// that discovery names. Every URL, including the target of a redirect, must use HTTPS or stay on
// loopback.

import { accepted, type Result, refused } from "../../base/result.ts";
import { messageOf } from "../../base/server-error.ts";
import { isLoopbackHost } from "../../config/options/listen-options.ts";
import { type OidcKeySource, providerUrlError } from "../../config/options/oidc-options.ts";
import { isJsonObject, type JsonObject, parseJsonObject } from "../../formats/json-fields.ts";
import type { Host } from "../../ports/host.ts";
import type { TlsSettings } from "../../ports/tls.ts";
import { quoted } from "./token.ts";

export type KeySourceDeps = Pick<Host, "httpClient" | "disk" | "tls">;

export interface LoadedKeys {
  readonly keys: readonly JsonObject[];
  /** The URL that discovery named, or the configured one. Null for a file. */
  readonly jwksUrl: string | null;
}

const maxDocumentBytes = 1024 * 1024;
const maxRequestMillis = 5000;
const maxRedirects = 3;
const maxKeys = 256;
const redirectStatuses: readonly number[] = [301, 302, 303, 307, 308];

/** Returns what is wrong with the files that the source names, or null. */
export function keyFilesError(source: OidcKeySource, deps: KeySourceDeps): string | null {
  const read = source.jwksFile === null ? tlsOf(source, deps) : readKeys(source.jwksFile, deps);
  return read.ok ? null : read.refusal;
}

export function readKeys(path: string, deps: KeySourceDeps): Result<LoadedKeys, string> {
  const text = readFile("jwks_file", path, deps);
  return text.ok ? keysIn(text.value, path, null) : text;
}

/** Discovery is skipped if `knownUrl` is given. Never rejects. */
export async function fetchKeys(
  source: OidcKeySource,
  knownUrl: string | null,
  deps: KeySourceDeps,
): Promise<Result<LoadedKeys, string>> {
  const tls = tlsOf(source, deps);
  if (!tls.ok) {
    return tls;
  }
  const url = knownUrl === null ? await discover(source, tls.value, deps) : accepted(knownUrl);
  if (!url.ok) {
    return url;
  }
  const body = await get(url.value, tls.value, deps);
  return body.ok ? keysIn(body.value, shown(url.value), url.value) : body;
}

async function discover(
  { issuer }: OidcKeySource,
  tls: TlsSettings | null,
  deps: KeySourceDeps,
): Promise<Result<string, string>> {
  const url = `${issuer.replace(/\/$/, "")}/.well-known/openid-configuration`;
  const body = await get(url, tls, deps);
  if (!body.ok) {
    return body;
  }
  const document = parseJsonObject(body.value);
  if (!document.ok) {
    return refused(`${shown(url)} is not a discovery document`);
  }
  const { issuer: named, jwks_uri: jwksUrl } = document.value;
  if (named !== issuer) {
    return refused(`the discovery document is for the issuer ${quoted(named)}`);
  }
  return referredUrl("jwks_uri", jwksUrl, url);
}

async function get(
  first: string,
  tls: TlsSettings | null,
  { httpClient }: KeySourceDeps,
): Promise<Result<string, string>> {
  const settings = {
    timeoutMillis: maxRequestMillis,
    maxBytes: maxDocumentBytes,
    tls,
    returnsRedirects: true,
  };
  let url = first;
  try {
    for (let redirects = 0; redirects <= maxRedirects; redirects++) {
      const response = await httpClient.get(url, settings);
      if (!redirectStatuses.includes(response.status)) {
        return response.status === 200
          ? accepted(response.body)
          : refused(`GET ${shown(url)}: status ${response.status}`);
      }
      const next = referredUrl("redirect target", response.location, url);
      if (!next.ok) {
        return next;
      }
      url = next.value;
    }
    return refused(`GET ${shown(first)}: more than ${maxRedirects} redirects`);
  } catch (failure) {
    return refused(`GET ${shown(url)}: ${messageOf(failure)}`);
  }
}

/**
 * Checks a URL that the response from `base` named. A remote provider cannot direct the server to
 * plain HTTP on loopback.
 */
function referredUrl(what: string, text: unknown, base: string): Result<string, string> {
  const url = typeof text === "string" && text !== "" ? URL.parse(text, base) : null;
  if (url === null) {
    return refused(`the response from ${shown(base)} has no valid ${what}`);
  }
  const leavesHttps = url.protocol === "http:" && !isLoopbackHost(new URL(base).hostname);
  const error = leavesHttps ? "must use HTTPS" : providerUrlError(url.href);
  return error === null ? accepted(url.href) : refused(`the ${what} ${shown(url.href)} ${error}`);
}

/** Omits the login and the query, which may be secret. */
function shown(text: string): string {
  const { protocol, host, pathname } = new URL(text);
  return quoted(`${protocol}//${host}${pathname}`);
}

function keysIn(text: string, origin: string, jwksUrl: string | null): Result<LoadedKeys, string> {
  const document = parseJsonObject(text);
  const keys = document.ok ? document.value["keys"] : null;
  if (!Array.isArray(keys)) {
    return refused(`${origin} is not a JSON Web Key Set`);
  }
  return keys.length > maxKeys
    ? refused(`${origin} has more than ${maxKeys} keys`)
    : accepted({ keys: keys.filter(isJsonObject), jwksUrl });
}

function tlsOf({ caFile }: OidcKeySource, deps: KeySourceDeps): Result<TlsSettings | null, string> {
  if (caFile === null) {
    return accepted(null);
  }
  const text = readFile("ca_file", caFile, deps);
  if (!text.ok) {
    return text;
  }
  const settings: TlsSettings = {
    certificate: null,
    key: null,
    authorities: text.value,
    verifiesPeer: true,
    minVersion: "1.2",
  };
  const examined = deps.tls.examine(settings);
  if (!examined.ok) {
    return refused(`ca_file ${caFile}: ${examined.refusal}`);
  }
  const [line] = examined.value.damagedAuthorityLines;
  return line === undefined
    ? accepted(settings)
    : refused(`ca_file ${caFile}: damaged certificate at line ${line}`);
}

function readFile(key: string, path: string, { disk }: KeySourceDeps): Result<string, string> {
  try {
    return disk.size(path) > maxDocumentBytes
      ? refused(`${key} ${path} is larger than ${maxDocumentBytes} bytes`)
      : accepted(disk.readText(path));
  } catch (failure) {
    return refused(`cannot read ${key}: ${messageOf(failure)}`);
  }
}
