// Lists the IP addresses of this machine. The C library asks the kernel over a netlink socket,
// which hardened services may not open. The same addresses are then read from /proc.

import { readFileSync } from "node:fs";
import { networkInterfaces } from "node:os";

export function interfaceAddresses(): readonly string[] {
  try {
    const addresses = Object.values(networkInterfaces()).flatMap((entries = []) =>
      entries.map(({ address }) => address),
    );
    // Windows lists the loopback interface last.
    return addresses.sort((a, b) => Number(b === "127.0.0.1") - Number(a === "127.0.0.1"));
  } catch {
    return addressesInTables(networkTable("fib_trie"), networkTable("if_inet6"));
  }
}

/** /proc/self/net exists even under systemd's `ProcSubset=pid`, unlike /proc/net. */
function networkTable(name: string): string {
  try {
    return readFileSync(`/proc/self/net/${name}`, "latin1");
  } catch {
    return "";
  }
}

/**
 * Parses the kernel's IPv4 routing trie and its list of IPv6 addresses. The result always includes
 * the IPv4 loopback address.
 */
export function addressesInTables(routes: string, ipv6: string): readonly string[] {
  const found = new Set(["127.0.0.1"]);
  let leaf = "";
  for (const line of routes.split("\n").map((text) => text.trim())) {
    if (line.startsWith("|-- ")) {
      leaf = line.slice("|-- ".length);
    } else if (line.startsWith("/32 host LOCAL")) {
      found.add(leaf);
    }
  }
  for (const line of ipv6.split("\n")) {
    const groups = /^[0-9a-f]{32}/.exec(line)?.[0].match(/.{4}/g);
    if (groups) {
      // The URL parser produces the usual short form.
      found.add(new URL(`http://[${groups.join(":")}]`).hostname.slice(1, -1));
    }
  }
  return [...found];
}
