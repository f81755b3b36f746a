// Decodes a listen address, which is either a port or a "host:port" string.

import { isPort, type ListenOptions } from "../options/listen-options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { portOf } from "./expect.ts";

/**
 * The host is empty if only a port is given. Records an error and returns null if the address is
 * invalid.
 */
export function decodeListen(node: ConfigNode, diagnostics: Diagnostics): ListenOptions | null {
  if (node.content.kind === "integer") {
    return { host: "", port: portOf(node) };
  }
  const parts = node.content.kind === "string" ? splitHostPort(node.content.text) : null;
  if (parts === null || !/^[-+]?[0-9]+$/.test(parts.port) || !isPort(Number(parts.port))) {
    diagnostics.wrongValue(node, 'a port, or "host:port"');
    return null;
  }
  return { host: parts.host, port: Number(parts.port) };
}

/**
 * An IPv6 address must be in brackets. Returns null unless exactly one colon separates the host and
 * the port.
 */
export function splitHostPort(text: string): { host: string; port: string } | null {
  const parts = /^(?:\[([^[\]]*)\]|([^[\]:]*)):([^[\]:]*)$/.exec(text);
  return parts === null ? null : { host: parts[1] ?? parts[2] ?? "", port: parts[3] ?? "" };
}
