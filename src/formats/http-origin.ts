// Parses web origins (scheme, host and port) as they appear in the Origin header and in configured lists of allowed origins.

import { accepted, type Result, refused } from "../base/result.ts";

export interface HttpOrigin {
  /** Without colon, in lower case. */
  readonly scheme: string;
  /** In lower case; an IPv6 address without its brackets. */
  readonly host: string;
  /** The scheme's default port if none is given. */
  readonly port: string;
}

const originForm = /^([a-z][a-z0-9+.-]*):\/\/(?:[^@/?#]*@)?([^/?#]*)(?:[/?][^#]*)?$/i;
const hostForm = /^(?:\[([^[\]]*)\]|([^[\]:]*))(?::([0-9]*))?$/;

/** On failure, the refusal describes the syntax error. */
export function parseOrigin(text: string): Result<HttpOrigin, string> {
  const parts = originForm.exec(text);
  const scheme = parts?.[1]?.toLowerCase();
  if (parts === null || scheme === undefined) {
    return refused(`parse "${text}": invalid URI for request`);
  }
  const written = parts[2] ?? "";
  const hostPort = splitHostPort(written, scheme === "https");
  if (hostPort !== null) {
    return accepted({ scheme, ...hostPort });
  }
  const port = written.slice(Math.max(0, written.lastIndexOf(":")));
  return !port.startsWith(":") || port.includes("]") || /^:\d*$/.test(port)
    ? refused(`address ${written}: too many colons in address`)
    : refused(`parse "${text}": invalid port "${port}" after host`);
}

/** Splits host, host:port or [host]:port, as in a Host header. Returns null for any other form. */
export function splitHostPort(
  text: string,
  isSecure: boolean,
): { readonly host: string; readonly port: string } | null {
  const parts = hostForm.exec(text);
  if (parts === null) {
    return null;
  }
  const host = (parts[1] ?? parts[2] ?? "").toLowerCase();
  return { host, port: parts[3] ?? (isSecure ? "443" : "80") };
}
