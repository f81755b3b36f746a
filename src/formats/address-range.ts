// Parses and matches IP addresses and CIDR ranges such as `10.1.0.0/16` or `fd00::/8`. An
// IPv4-mapped IPv6 address is treated as the IPv4 address.

const ipv4Bytes = 4;
const ipv6Groups = 8;
const mappedPrefix = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 255, 255];
const byteForm = /^(?:0|[1-9]\d{0,2})$/;
const groupForm = /^[0-9a-f]{1,4}$/i;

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
  if (bytes?.length !== range.bytes.length) {
    return false;
  }
  return bytes.every((byte, at) => {
    const wanted = Math.min(8, Math.max(0, range.bits - at * 8));
    const mask = (0xff00 >> wanted) & 0xff;
    return (byte & mask) === ((range.bytes[at] ?? 0) & mask);
  });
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
  return bytes !== null && mappedPrefix.every((byte, at) => bytes[at] === byte)
    ? bytes.slice(-ipv4Bytes)
    : bytes;
}

export function parseIpv4(text: string): readonly number[] | null {
  const parts = text.split(".");
  const bytes = parts.map((part) => (byteForm.test(part) ? Number(part) : 256));
  return bytes.length === ipv4Bytes && bytes.every((byte) => byte < 256) ? bytes : null;
}

export function parseIpv6(text: string): readonly number[] | null {
  const halves = text.split("::");
  const [head = null, tail = null] = halves.map(groupBytes);
  if (halves.length > 2 || head === null || (halves.length === 2 && tail === null)) {
    return null;
  }
  const missing = ipv6Groups * 2 - head.length - (tail?.length ?? 0);
  const isWhole = halves.length === 1 ? missing === 0 : missing >= 2;
  return isWhole ? [...head, ...Array<number>(missing).fill(0), ...(tail ?? [])] : null;
}

function groupBytes(text: string): readonly number[] | null {
  const bytes: number[] = [];
  const groups = text === "" ? [] : text.split(":");
  for (const [at, group] of groups.entries()) {
    const ipv4 = at === groups.length - 1 && group.includes(".") ? parseIpv4(group) : null;
    if (ipv4 !== null) {
      bytes.push(...ipv4);
    } else if (groupForm.test(group)) {
      const value = Number.parseInt(group, 16);
      bytes.push(value >> 8, value & 255);
    } else {
      return null;
    }
  }
  return bytes;
}
