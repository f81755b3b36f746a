// Finds a caller's address, which a trusted proxy reports in a header.

import { type AddressRange, isInRange, parseAddress } from "../formats/address-range.ts";
import { splitHostPort } from "../formats/http-origin.ts";
import type { WebRequest } from "../ports/http.ts";

export interface ProxySettings {
  readonly trustedProxies: readonly AddressRange[];
  /** In lower case. */
  readonly addressHeader: string;
}

/**
 * Each proxy appends the address of its peer to the header, and the caller can write anything
 * before those. The result is therefore the last address that is not a trusted proxy.
 */
export function callerAddress(
  { remoteAddress, headers }: Pick<WebRequest, "remoteAddress" | "headers">,
  { trustedProxies, addressHeader }: ProxySettings,
): string {
  let address = remoteAddress;
  for (const entry of headers.get(addressHeader)?.split(",").reverse() ?? []) {
    const isTrusted = trustedProxies.some((range) => isInRange(address, range));
    const next = isTrusted
      ? addressIn(addressHeader === "forwarded" ? forOf(entry) : entry.trim())
      : null;
    if (next === null) {
      break;
    }
    address = next;
  }
  return address;
}

/** Returns the parameter `for` of an element of the Forwarded header (RFC 7239). */
function forOf(element: string): string {
  const pair = element.split(";").find((one) => /^\s*for=/i.test(one)) ?? "";
  return pair.trim().slice("for=".length).replaceAll('"', "");
}

/** Removes a port and a zone. Returns null unless the rest is an IP address. */
function addressIn(text: string): string | null {
  const [host = ""] = (splitHostPort(text, false)?.host ?? text.toLowerCase()).split("%");
  const bytes = parseAddress(host);
  return bytes && (bytes.length === 4 ? bytes.join(".") : host);
}
