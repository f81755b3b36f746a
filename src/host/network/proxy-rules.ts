// Chooses the proxy of an outgoing HTTP request from the environment, by the rules of Go programs.
// The runtime's own rules would send requests for this machine to the proxy.

import { splitAddress } from "../../formats/address.ts";
import { isInRange, parseAddress, parseAddressOrRange } from "../../formats/address-range.ts";

type Environment = Readonly<Record<string, string | undefined>>;

/** Loopback, and the addresses at which clouds serve credentials to the local machine. */
const directRanges: readonly string[] = [
  "127.0.0.0/8",
  "::1",
  "169.254.0.0/16",
  "fe80::/10",
  "fd00:ec2::23",
  "fd00:ec2::254",
];

/** Returns the proxy's URL, or null for a direct connection. */
export function proxyFor(url: URL, environment: Environment): string | null {
  const setting = (name: string): string =>
    environment[name] || environment[name.toLowerCase()] || "";
  const isSecure = url.protocol === "https:";
  // ALL_PROXY often names a SOCKS proxy for other programs, which the runtime cannot use.
  const general = /^socks/i.test(setting("ALL_PROXY")) ? "" : setting("ALL_PROXY");
  const proxy = setting(isSecure ? "HTTPS_PROXY" : "HTTP_PROXY") || general;
  // An environment file can pass the quotes of an empty value on.
  if (["", '""', "''"].includes(proxy)) {
    return null;
  }
  const { host } = splitAddress(url.hostname);
  const port = Number(url.port || (isSecure ? 443 : 80));
  const exemptions = [...directRanges, ...setting("NO_PROXY").toLowerCase().split(/[\s,]/)];
  if (host === "localhost" || exemptions.some((entry) => exempts(entry, host, port))) {
    return null;
  }
  return proxy.includes("://") ? proxy : `http://${proxy}`;
}

function exempts(entry: string, host: string, port: number): boolean {
  if (entry === "*") {
    return true;
  }
  const named = splitAddress(entry);
  if (named.host === "" || (named.port ?? port) !== port) {
    return false;
  }
  if (parseAddress(host) !== null) {
    const range = parseAddressOrRange(named.host);
    return range !== null && isInRange(host, range);
  }
  const written = named.host.replace(/^\*?\./, "");
  // The URL parser converts an international name, as it has converted the host.
  const domain = URL.parse(`http://${written}`)?.hostname ?? written;
  return host.endsWith(`.${domain}`) || (host === domain && written === named.host);
}
