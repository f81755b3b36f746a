// Where to listen: a port, or host and port in one text.

import { isPort } from "../options/port.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { portOf } from "./expect.ts";

export interface HostPort {
  /** Empty when only a port was given. */
  readonly host: string;
  readonly port: number;
}

/** Null with an error found when it cannot be read. */
export function decodeListen(node: ConfigNode, diagnostics: Diagnostics): HostPort | null {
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

/** An IPv6 address stands in brackets. Null when there is no single port. */
export function splitHostPort(text: string): { host: string; port: string } | null {
  const parts = /^(?:\[([^[\]]*)\]|([^[\]:]*)):([^[\]:]*)$/.exec(text);
  return parts === null ? null : { host: parts[1] ?? parts[2] ?? "", port: parts[3] ?? "" };
}
