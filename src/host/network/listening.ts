// Makes Bun listen as nats-server does: on the same address for a configured host, and with the
// same backlog.

import { FFIType, type Pointer, read } from "bun:ffi";
import { cFunctions } from "../c-library.ts";
import { system } from "../system/system.ts";
import { listenFailure } from "./network-failure.ts";

type Find = (name: Uint8Array) => Pointer | null;

/** The offset of h_addr_list in struct hostent, on both 64-bit Linux and macOS. */
const addressListOffset = 24;
const addressBytes = 4;

let lookup: Find | null | undefined;

/** The kernel lowers this to net.core.somaxconn. */
const backlog = 65_535;

/** IPPROTO_TCP and TCP_NOTSENT_LOWAT of Linux. */
const [tcpLevel, unsentLimitOption] = [6, 25];
/**
 * The unsent bytes of a socket are limited to this fraction of the cgroup's memory limit, which is
 * 128 KiB for 512 MiB.
 */
const unsentShare = 1 / 4096;
const minUnsentBytes = 64 * 1024;
/** Linux by default buffers no more than this. */
const maxUnsentBytes = 4 * 1024 * 1024;

/**
 * Calls `open` for each candidate address and returns the first success. Throws NetworkError if
 * none can be bound.
 */
export function listenOn<T>(host: string, port: number, open: (hostname: string) => T): T {
  let cause: unknown;
  for (const hostname of hostnamesOf(host)) {
    try {
      return open(hostname);
    } catch (failure) {
      cause = failure;
      // A machine without IPv6 rejects "::", so "0.0.0.0" is tried next, unless the port is in use
      // and would fail there too.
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
 * Resolves a host name to an IPv4 address with the system resolver. Bun listens on whichever
 * address of a name the system returns first, and has no option to prefer IPv4. Returns null if
 * `host` is already an IP address or has no IPv4 address.
 */
export function ipv4OfName(host: string): string | null {
  if (host === "" || host.includes(":") || /^(?:\d{1,3}\.){3}\d{1,3}$/.test(host)) {
    return null;
  }
  lookup ??= findLookup();
  const found = lookup?.(Buffer.from(`${host}\0`)) ?? null;
  if (found === null) {
    return lookup === null && host === "localhost" ? "127.0.0.1" : null;
  }
  const list = read.ptr(found, addressListOffset) as Pointer;
  const first = read.ptr(list, 0) as Pointer;
  return Array.from({ length: addressBytes }, (_, at) => read.u8(first, at)).join(".");
}

/**
 * Prepares a listener on Linux for many connections.
 *
 * Its queue of connections that await accept grows from Bun's 512 to the system's limit, as
 * nats-server has it. When thousands of clients reconnect at once, each one that does not fit waits
 * a second or more before it tries again.
 *
 * Under a memory limit, its further connections buffer less in the kernel. A subscriber that stops
 * reading otherwise occupies megabytes there, for which the cgroup is charged. Bytes in flight are
 * not limited, so distant clients keep their throughput.
 */
export function prepareForMany(listener: object, memoryLimitBytes: number): void {
  if (!system.isLinux || !("fd" in listener) || typeof listener.fd !== "number") {
    return;
  }
  const { i32, ptr } = FFIType;
  const library = cFunctions({
    listen: { args: [i32, i32], returns: i32 },
    setsockopt: { args: [i32, i32, i32, ptr, i32], returns: i32 },
  });
  library?.listen(listener.fd, backlog);
  const unsentBytes = Math.max(minUnsentBytes, memoryLimitBytes * unsentShare);
  if (unsentBytes < maxUnsentBytes) {
    const value = Int32Array.of(unsentBytes);
    library?.setsockopt(listener.fd, tcpLevel, unsentLimitOption, value, value.byteLength);
  }
}
