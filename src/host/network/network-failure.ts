// Converts the errors of Bun's listen, connect and lookup calls into NetworkError with consistent
// messages.

import { NetworkError } from "../../base/server-error.ts";
import { addressOf } from "../../formats/address.ts";

const words: Readonly<Record<string, string>> = {
  EADDRINUSE: "address already in use",
  EACCES: "permission denied",
  EADDRNOTAVAIL: "cannot assign requested address",
  EAFNOSUPPORT: "address family not supported by protocol",
  ECONNREFUSED: "connection refused",
  ECONNRESET: "connection reset by peer",
  ENETUNREACH: "network is unreachable",
  EHOSTUNREACH: "no route to host",
  ETIMEDOUT: "connection timed out",
  EMFILE: "too many open files",
  ENFILE: "too many open files in system",
};

const notFound: ReadonlySet<string> = new Set(["ENOTFOUND", "DNS_ENOTFOUND", "ENODATA"]);

export function listenFailure(host: string, port: number, cause: unknown): NetworkError {
  const code = cause instanceof Error && "code" in cause ? String(cause.code) : "EINVAL";
  const where = addressOf(host, port);
  if (notFound.has(code)) {
    return new NetworkError("ENOTFOUND", `listen tcp: lookup ${host}: no such host`, cause);
  }
  if (code === "ERR_OUT_OF_RANGE") {
    return new NetworkError(code, `listen tcp: address ${port}: invalid port`, cause);
  }
  return new NetworkError(code, `listen tcp ${where}: bind: ${words[code] ?? code}`, cause);
}

export function dialFailure(host: string, port: number, cause: unknown): NetworkError {
  const code = cause instanceof Error && "code" in cause ? String(cause.code) : "EINVAL";
  const where = addressOf(host, port);
  if (notFound.has(code)) {
    return lookupFailure(host, cause);
  }
  const reason = words[code] ?? (cause instanceof Error ? cause.message : code);
  return new NetworkError(code, `dial tcp ${where}: connect: ${reason}`, cause);
}

export function lookupFailure(host: string, cause: unknown): NetworkError {
  return new NetworkError("ENOTFOUND", `dial tcp: lookup ${host}: no such host`, cause);
}

export function dialTimeout(host: string, port: number): NetworkError {
  return new NetworkError("ETIMEDOUT", `dial tcp ${addressOf(host, port)}: i/o timeout`);
}

/**
 * Converts an IPv4-mapped address to plain IPv4. Listeners on "0.0.0.0" and "::" are dual-stack, so
 * IPv4 peers appear mapped.
 */
export function plainAddress(address: string | undefined): string {
  if (address === undefined) {
    return "";
  }
  return address.startsWith("::ffff:") && address.includes(".") ? address.slice(7) : address;
}
