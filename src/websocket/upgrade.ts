// Validates a WebSocket upgrade request against the handshake rules and the allowed origins, and
// extracts the cookie credentials and the forwarded address. Authentication happens later.

import type { OfferedCredentials } from "../broker/connection/connection-origin.ts";
import type { WebsocketOptions } from "../config/options/websocket-options.ts";
import {
  type HttpOrigin,
  isForeignHost,
  isLocalOrigin,
  parseOrigin,
  splitHostPort,
} from "../formats/http-origin.ts";
import type { UpgradeRequest } from "../ports/websocket.ts";

export type UpgradeRules = Pick<
  WebsocketOptions,
  "sameOrigin" | "allowedOrigins" | "jwtCookie" | "userCookie" | "passwordCookie" | "tokenCookie"
> &
  Partial<Pick<WebsocketOptions, "host" | "isForLocalPages">>;

export type UpgradeResult =
  | { readonly kind: "refused"; readonly status: number; readonly reason: string }
  | {
      readonly kind: "accepted";
      readonly credentials: OfferedCredentials;
      /** The client's address from X-Forwarded-For, or "" if there is no valid one. */
      readonly forwardedAddress: string;
      readonly isBrowser: boolean;
      readonly isLeafnode: boolean;
      readonly isMqtt: boolean;
      /**
       * A browser fails the connection if the response names a subprotocol that the request did not
       * offer.
       */
      readonly subprotocol: string | null;
      /** Only leaf nodes may send unmasked frames. */
      readonly isUnmasked: boolean;
    };

/** In order of preference. */
const mqttSubprotocols: readonly string[] = ["mqtt", "mqttv3.1", "mqttv3.1.1"];
const keyForm = /^[A-Za-z0-9+/]{21}[AQgw]==$/;
const octet = /^(?:25[0-5]|2[0-4]\d|1?\d?\d)$/;
const ipv6Characters = /^[0-9a-f:.]+$/i;

export function validateUpgrade(
  request: UpgradeRequest,
  rules: UpgradeRules,
  hasMqtt = false,
): UpgradeResult {
  const isLeafnode = request.path.endsWith("/leafnode");
  const offered = (request.header("sec-websocket-protocol") ?? "")
    .split(",")
    .map((name) => name.trim());
  const subprotocol = mqttSubprotocols.find((name) => offered.includes(name)) ?? null;
  const isMqtt = request.path.endsWith("/mqtt") || (hasMqtt && !isLeafnode && subprotocol !== null);
  const refused =
    isMqtt && !hasMqtt
      ? refusal(404, "mqtt websocket endpoint not enabled")
      : handshakeError(request);
  if (refused !== null) {
    return refused;
  }
  const foreign = originError(request, rules);
  if (foreign !== null) {
    return refusal(403, `origin not allowed: ${foreign}`);
  }
  const forwarded = request.header("x-forwarded-for") ?? "";
  return {
    kind: "accepted",
    credentials: credentialsIn(request.header("cookie") ?? "", rules),
    forwardedAddress: isAddress(forwarded) ? forwarded : "",
    isBrowser: (request.header("user-agent") ?? "").startsWith("Mozilla/"),
    isLeafnode,
    isMqtt,
    subprotocol: isMqtt ? subprotocol : null,
    isUnmasked: isLeafnode && request.header("nats-no-masking") === "true",
  };
}

function isAddress(text: string): boolean {
  const parts = text.split(".", 5);
  const isIpv4 = parts.length === 4 && parts.every((part) => octet.test(part));
  return isIpv4 || (ipv6Characters.test(text) && URL.canParse(`http://[${text}]/`));
}

function refusal(status: number, reason: string): UpgradeResult {
  return { kind: "refused", status, reason };
}

function handshakeError(request: UpgradeRequest): UpgradeResult | null {
  if (request.method !== "GET") {
    return refusal(405, "request method must be GET");
  }
  if ((request.header("host") ?? "") === "") {
    return refusal(400, "'Host' missing in request");
  }
  if (!hasToken(request, "upgrade", "websocket")) {
    return refusal(400, "invalid value for header 'Upgrade'");
  }
  if (!hasToken(request, "connection", "upgrade")) {
    return refusal(400, "invalid value for header 'Connection'");
  }
  const key = request.header("sec-websocket-key") ?? "";
  if (key === "") {
    return refusal(400, "key missing");
  }
  if (!keyForm.test(key)) {
    return refusal(400, "invalid websocket key");
  }
  return hasToken(request, "sec-websocket-version", "13") ? null : refusal(400, "invalid version");
}

function hasToken(request: UpgradeRequest, name: string, token: string): boolean {
  const tokens = (request.header(name) ?? "").split(",");
  return tokens.some((one) => one.trim().toLowerCase() === token);
}

/**
 * A request without an origin is allowed: it does not come from a browser, and such a client could
 * claim any origin.
 */
function originError(request: UpgradeRequest, rules: UpgradeRules): string | null {
  const { isForLocalPages = false, host = "" } = rules;
  if (isForLocalPages && isForeignHost(request.header("host") ?? "", host)) {
    return "the Host header does not name this machine";
  }
  const hasList = isForLocalPages || rules.allowedOrigins.length > 0;
  if (!rules.sameOrigin && !hasList) {
    return null;
  }
  const text = request.header("origin") || request.header("sec-websocket-origin") || "";
  if (text === "" || (isForLocalPages && isLocalOrigin(text))) {
    return null;
  }
  const origin = parseOrigin(text);
  if (!origin.ok) {
    return origin.refusal;
  }
  if (rules.sameOrigin && !isOwn(origin.value, request)) {
    return "not same origin";
  }
  return !hasList || isListed(origin.value, rules.allowedOrigins)
    ? null
    : "not in the allowed list";
}

function isOwn({ scheme, host, port }: HttpOrigin, request: UpgradeRequest): boolean {
  const isSecure = request.tls !== null;
  const own = splitHostPort(request.header("host") ?? "", isSecure);
  const ownScheme = isSecure ? "https" : "http";
  return own !== null && scheme === ownScheme && host === own.host && port === own.port;
}

function isListed({ scheme, host, port }: HttpOrigin, list: readonly string[]): boolean {
  return list.some((text) => {
    const allowed = parseOrigin(text);
    return (
      allowed.ok &&
      allowed.value.scheme === scheme &&
      allowed.value.host === host &&
      allowed.value.port === port
    );
  });
}

function credentialsIn(cookies: string, rules: UpgradeRules): OfferedCredentials {
  const values = cookieValues(cookies);
  const of = (name: string | null): string => (name === null ? "" : (values.get(name) ?? ""));
  return {
    jwt: of(rules.jwtCookie),
    user: of(rules.userCookie),
    password: of(rules.passwordCookie),
    token: of(rules.tokenCookie),
  };
}

/** Parses a Cookie header. If a name is repeated, the last value wins. */
export function cookieValues(header: string): ReadonlyMap<string, string> {
  const values = new Map<string, string>();
  for (const part of header.split(";")) {
    const text = part.trim();
    const at = text.indexOf("=");
    if (at > 0) {
      const value = text.slice(at + 1);
      values.set(text.slice(0, at), /^".*"$/.test(value) ? value.slice(1, -1) : value);
    }
  }
  return values;
}
