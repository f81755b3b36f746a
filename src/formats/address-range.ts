// Parses and matches IP addresses and CIDR ranges such as `10.1.0.0/16` or `fd00::/8`. An
// IPv4-mapped IPv6 address is treated as the IPv4 address.

import ipaddr from "ipaddr.js";

const ipv4Bytes = 4;

export interface AddressRange {
  readonly bytes: readonly number[];
  readonly bits: number;
}

/** Returns null if the text is not a valid CIDR range. */
export function parseAddressRange(text: string): AddressRange | null {
  const [address = "", length = "", ...more] = text.split("/");
  const bytes = parseAddress(address);
  const written = /^\d{1,3}$/.test(length) ? Number(length) : Number.NaN;
  // The prefix length of an IPv4-mapped address includes the 96 bits of the mapping prefix.
  const bits = bytes?.length === ipv4Bytes && address.includes(":") ? written - 96 : written;
  return bytes === null || more.length > 0 || !(bits >= 0 && bits <= bytes.length * 8)
    ? null
    : { bytes, bits };
}

/** Like `parseAddressRange`, but also accepts a single address. */
export function parseAddressOrRange(text: string): AddressRange | null {
  const bytes = parseAddress(text);
  return bytes === null ? parseAddressRange(text) : { bytes, bits: bytes.length * 8 };
}

export function isInRange(address: string, range: AddressRange): boolean {
  const bytes = parseAddress(address);
  return (
    bytes?.length === range.bytes.length &&
    ipaddr.fromByteArray([...bytes]).match(ipaddr.fromByteArray([...range.bytes]), range.bits)
  );
}

/**
 * Returns 4 or 16 bytes, or null if the text is not an IP address. An IPv6 zone (after %) is
 * ignored.
 */
export function parseAddress(text: string): readonly number[] | null {
  if (!text.includes(":")) {
    return parseIpv4(text);
  }
  const bytes = parseIpv6(text.split("%", 1)[0] ?? "");
  const isMapped = bytes !== null && new ipaddr.IPv6([...bytes]).isIPv4MappedAddress();
  return isMapped ? bytes.slice(-ipv4Bytes) : bytes;
}

/** Rejects the octal, hexadecimal and short forms, as Go does. */
export function parseIpv4(text: string): readonly number[] | null {
  return ipaddr.IPv4.isValidFourPartDecimal(text) ? ipaddr.IPv4.parse(text).toByteArray() : null;
}

/** Rejects a zone, and an embedded IPv4 address that `parseIpv4` rejects. */
export function parseIpv6(text: string): readonly number[] | null {
  const last = text.slice(text.lastIndexOf(":") + 1);
  const isValid = (!/[.%]/.test(last) || parseIpv4(last) !== null) && ipaddr.IPv6.isValid(text);
  // The library would take ::1.2.3.4 for the mapped address ::ffff:1.2.3.4.
  return isValid ? ipaddr.IPv6.parse(text.replace(/^::(\d+\.)/, "0::$1")).toByteArray() : null;
}
