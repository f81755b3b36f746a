// Which requests may act for somebody: those of the dashboard's own page, not of pages from elsewhere that a browser has
// open, too. And who may come in without credentials.

import { splitHostPort } from "../../base/http-origin.ts";
import type { HttpRequest } from "../../ports/http.ts";

type Asking = Pick<HttpRequest, "header" | "remoteAddress">;

const loopback = /^(?:127\.|::1$|::ffff:127\.|localhost$)/;
const address = /^[\d.]+$|:/;

/**
 * Why a request may not change anything; null when it may. JSON cannot be sent to others without asking them first, and
 * browsers tell where a page comes from.
 */
export function foreignRefusal(request: Asking): string | null {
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
 * Why somebody without credentials may not come in this way; null when they may. Where a server asks for none, reaching
 * its port for clients is what counts, so this one must not lead further: not from outside to a server that listens on
 * loopback, not through a proxy, and not from a page whose name was made to lead here.
 */
export function openRefusal(request: Asking, clientHost: string): string | null {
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
