// Chooses the address that Bun listens on for a configured host, matching the behaviour of nats-server.

import { ipv4OfName } from "./ipv4-of-name.ts";
import { listenFailure } from "./network-failure.ts";

/** Calls `open` for each candidate address and returns the first success. Throws NetworkError if none can be bound. */
export function listenOn<T>(host: string, port: number, open: (hostname: string) => T): T {
  let cause: unknown;
  for (const hostname of hostnamesOf(host)) {
    try {
      return open(hostname);
    } catch (failure) {
      cause = failure;
      // A machine without IPv6 rejects "::", so "0.0.0.0" is tried next, unless the port is in use and would fail there too.
      if (failure instanceof Error && "code" in failure && failure.code === "EADDRINUSE") {
        break;
      }
    }
  }
  throw listenFailure(host, port, cause);
}

/** 0.0.0.0 means all IPv4 and IPv6 addresses. A host name means its IPv4 address, if it has one. */
function hostnamesOf(host: string): readonly string[] {
  return host === "0.0.0.0" ? ["::", host] : [ipv4OfName(host) ?? host];
}
