// Protects dashboard sessions against cross-site requests, and decides when a login without credentials is allowed.

import { splitHostPort } from "../../formats/http-origin.ts";
import type { HttpRequest } from "../../ports/http.ts";

type CheckedRequest = Pick<HttpRequest, "header" | "remoteAddress">;

const loopback = /^(?:127\.|::1$|::ffff:127\.|localhost$)/;
const address = /^[\d.]+$|:/;

/**
 * Returns why a request is rejected as cross-site, or null if it is allowed. Browsers cannot send JSON cross-origin without a
 * preflight, and they report the page's origin in headers.
 */
export function crossSiteRefusal(request: CheckedRequest): string | null {
  if (!request.header("content-type").startsWith("application/json")) {
    return "the request must be JSON";
  }
  const site = request.header("sec-fetch-site");
  const origin = request.header("origin");
  const hosts = [request.header("host"), request.header("x-forwarded-host")];
  const isOwn = origin === "" || hosts.some((host) => host !== "" && origin.endsWith(`://${host}`));
  return (site === "" || site === "same-origin") && isOwn
    ? null
    : "cross-origin requests are not allowed";
}

/**
 * Returns why a login without credentials is rejected, or null if it is allowed. On a server without authentication, access
 * depends on reaching the client port, and the dashboard must not widen that: not for remote users of a server that listens on
 * loopback, not through a proxy, and not through DNS rebinding.
 */
export function openRefusal(request: CheckedRequest, clientHost: string): string | null {
  const host = splitHostPort(request.header("host"), false)?.host ?? "";
  const isPlainHost = address.test(host) || !host.includes(".") || host.endsWith(".localhost");
  const isProxied = ["forwarded", "x-forwarded-for", "via"].some(
    (name) => request.header(name) !== "",
  );
  const isNear = !loopback.test(clientHost) || loopback.test(request.remoteAddress);
  return isPlainHost && !isProxied && isNear
    ? null
    : "without credentials, this is allowed only through the server's own address: configure users or http_auth";
}
