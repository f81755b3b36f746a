// Parses the subject alternative names of a certificate, and matches them against host names.

const hostLabel = /^[a-z0-9_][a-z0-9_-]*$/;

/**
 * Parses a list such as "DNS:a.example, email:ann@example.com". A name with special characters is
 * quoted as a JSON string.
 */
export function alternativeNames(text: string): readonly (readonly [string, string])[] {
  const found = text.matchAll(/(?:^|, )([A-Za-z ]+):("(?:[^"\\]|\\.)*"|[^,]*)/g);
  return Array.from(found, ([, kind = "", name = ""]) => [kind, unquoted(name)] as const);
}

export function dnsNamesIn(text: string): readonly string[] {
  return alternativeNames(text).flatMap(([kind, name]) => (kind === "DNS" ? [name] : []));
}

/**
 * Whether a certificate's DNS name covers a host. A leading "*." stands for exactly one label. As
 * in nats-server, a single label may follow it, and labels may contain underscores.
 */
export function matchesHostName(dnsName: string, host: string): boolean {
  const pattern = dnsName.toLowerCase();
  const given = host.toLowerCase();
  const labels = given.replace(/\.$/, "").split(".");
  if (!labels.every((label) => hostLabel.test(label))) {
    return given !== "" && pattern === given;
  }
  const wildcard = labels.length > 1 ? ["*", ...labels.slice(1)].join(".") : null;
  return pattern === given || pattern === labels.join(".") || pattern === wildcard;
}

function unquoted(name: string): string {
  if (!name.startsWith('"')) {
    return name;
  }
  try {
    return String(JSON.parse(name));
  } catch {
    return name;
  }
}
