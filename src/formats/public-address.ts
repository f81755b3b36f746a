// Distinguishes the addresses and host names of the internet from those of private networks.

import { type AddressRange, isInRange, parseAddress, parseAddressRange } from "./address-range.ts";

/** Not routed on the internet. Kubernetes providers give pods addresses from most of them. */
const privateRanges = [
  "0.0.0.0/8",
  "10.0.0.0/8",
  "100.64.0.0/10",
  "127.0.0.0/8",
  "169.254.0.0/16",
  "172.16.0.0/12",
  "192.168.0.0/16",
  "198.18.0.0/15",
  "240.0.0.0/4",
  "::/127",
  "fc00::/7",
  "fe80::/10",
];
/** The domains that public DNS does not delegate. */
const privateDomain = /\.(?:localhost|local|localdomain|internal|lan|home|corp|home\.arpa)$/;

let ranges: readonly AddressRange[] | null = null;

/** False for a text that is not an IP address. */
export function isPublicAddress(text: string): boolean {
  ranges ??= privateRanges.flatMap((range) => parseAddressRange(range) ?? []);
  return parseAddress(text) !== null && !ranges.some((range) => isInRange(text, range));
}

/**
 * Whether a stranger can have registered the host, which is in lower case. An address is no name.
 */
export function isPublicName(host: string): boolean {
  return host.includes(".") && !privateDomain.test(host) && parseAddress(host) === null;
}
