// Formats a failure to dial another server with the wording found in nats-server logs.

import type { NetworkError } from "../base/server-error.ts";
import type { LinkUrl } from "../config/options/link-options.ts";
import { hostAndPort } from "../formats/address.ts";
import { tlsError } from "../tls/dial-security.ts";

const words: Readonly<Record<string, string>> = {
  ECONNREFUSED: "connect: connection refused",
  ECONNRESET: "connect: connection reset by peer",
  EHOSTUNREACH: "connect: no route to host",
  ENETUNREACH: "connect: network is unreachable",
  ENOTFOUND: "lookup: no such host",
  ETIMEDOUT: "i/o timeout",
};

export function dialError(to: LinkUrl, { code, message }: NetworkError): string {
  if (code === tlsError) {
    return message;
  }
  return `dial tcp ${hostAndPort(to)}: ${words[code] ?? message}`;
}
