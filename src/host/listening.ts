// Makes Bun listen as nats-server does: on the same address for a configured host, and with the same backlog.

import { FFIType, type Pointer, read } from "bun:ffi";
import { isIP } from "node:net";
import { cFunctions } from "./c-library.ts";
import { listenFailure } from "./network-failure.ts";

type Find = (name: Uint8Array) => Pointer | null;

/** The offset of h_addr_list in struct hostent, on both 64-bit Linux and macOS. */
const addressListOffset = 24;
const addressBytes = 4;

let lookup: Find | null | undefined;

/** The kernel lowers this to net.core.somaxconn. */
const backlog = 65_535;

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

/** Loads gethostbyname, which returns only IPv4 addresses. Returns null if the system lacks it. */
function findLookup(): Find | null {
  const found = cFunctions({ gethostbyname: { args: [FFIType.ptr], returns: FFIType.ptr } });
  return found && (found.gethostbyname as Find);
}

/**
 * Resolves a host name to an IPv4 address with the system resolver. Bun listens on whichever address of a name the system returns
 * first, and has no option to prefer IPv4. Returns null if `host` is already an IP address or has no IPv4 address.
 */
export function ipv4OfName(host: string): string | null {
  if (host === "" || isIP(host) !== 0) {
    return null;
  }
  lookup ??= findLookup();
  const found = lookup?.(Buffer.from(`${host}\0`)) ?? null;
  if (found === null) {
    return null;
  }
  const list = read.ptr(found, addressListOffset) as Pointer;
  const first = read.ptr(list, 0) as Pointer;
  return Array.from({ length: addressBytes }, (_, at) => read.u8(first, at)).join(".");
}

/**
 * Raises a listener's queue of connections that await accept from Bun's 512 to the system's limit, as nats-server has it. When
 * thousands of clients reconnect at once, each one that does not fit waits a second or more before it tries again. Linux applies
 * a second `listen` to a socket that already listens. Elsewhere the queue stays as it is.
 */
export function raiseBacklog(listener: object): void {
  if (!("fd" in listener) || typeof listener.fd !== "number") {
    return;
  }
  if (process.platform === "linux") {
    const { i32 } = FFIType;
    cFunctions({ listen: { args: [i32, i32], returns: i32 } })?.listen(listener.fd, backlog);
  }
}
