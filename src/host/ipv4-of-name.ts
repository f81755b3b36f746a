// Resolves a host name to an IPv4 address with the system resolver. Bun listens on whichever address of a name the system returns
// first, and has no option to prefer IPv4.

import { dlopen, FFIType, type Pointer, read } from "bun:ffi";
import { isIP } from "node:net";

type Find = (name: Uint8Array) => Pointer | null;

/** The offset of h_addr_list in struct hostent, on both 64-bit Linux and macOS. */
const addressListOffset = 24;
const addressBytes = 4;

/** Loads gethostbyname, which returns only IPv4 addresses. Returns null if the system lacks it. */
function findLookup(): Find | null {
  const library = process.platform === "darwin" ? "libSystem.dylib" : "libc.so.6";
  try {
    const { symbols } = dlopen(library, {
      gethostbyname: { args: [FFIType.ptr], returns: FFIType.ptr },
    });
    return symbols.gethostbyname as unknown as Find;
  } catch {
    return null;
  }
}

let lookup: Find | null | undefined;

/** Returns null if `host` is already an IP address or has no IPv4 address. */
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
