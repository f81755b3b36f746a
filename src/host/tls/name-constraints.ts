// Checks subject alternative names against a CA's name constraints (RFC 5280, 4.2.1.10). As in
// nats-server, the constraints do not apply to the subject or its common name.

import type { GeneralName } from "@peculiar/asn1-x509";
import { loadNodeNet } from "../libraries.ts";
import type { NameConstraints } from "./certificate-fields.ts";

const kinds = ["dNSName", "rfc822Name", "uniformResourceIdentifier", "iPAddress"] as const;
type Kind = (typeof kinds)[number];

interface Mailbox {
  /** Null in a constraint that covers every mailbox of the domain. */
  readonly localPart: string | null;
  readonly domain: string;
}

const domainLabel = /^[!-~]+$/;
const plainMailbox = /^((?:[\w!#$%&'*+/=?^`{|}~.-]|\\[ -~])+)@([^@]+)$/;
const quotedMailbox = /^"((?:[ !#-[\]-~]|\\[ -~])*)"@([^@]+)$/;
/** An address or a range in `::ffff:0:0/96`, as the certificate parser writes it. */
const mappedAddress = /^::ffff:([0-9a-f]{1,4}):([0-9a-f]{1,4})(?:\/(\d+))?$/;
const mappedPrefixBits = 96;
const invalidInUri = /[^ -~]|%(?![0-9a-f]{2})/i;
/** Captures the host of a URI that has neither a user nor an IPv6 address. */
const plainUri = /^[a-z][a-z0-9+.-]*:\/\/([\w.-]+)(?::\d*)?(?:[/?#]|$)/i;

/** Whether the name is a DNS name, an email address, a URI or an IP address. */
export function isKnownKind(name: GeneralName): boolean {
  return kinds.some((kind) => name[kind] !== undefined);
}

/** False also if a name or a constraint is malformed, or a constraint is of another kind. */
export function satisfiesConstraints(
  names: readonly GeneralName[],
  { permitted, excluded }: NameConstraints,
): boolean {
  const all = [...permitted, ...excluded];
  return (
    all.length > 0 &&
    all.every(isValidConstraint) &&
    kinds.every((kind) => {
      const valuesOf = (list: readonly GeneralName[]): readonly string[] =>
        list.flatMap((name) => name[kind] ?? []);
      const [allowed, denied] = [valuesOf(permitted), valuesOf(excluded)];
      return valuesOf(names).every((name) => isAllowed(kind, name, allowed, denied));
    })
  );
}

function isValidConstraint(name: GeneralName): boolean {
  if (name.iPAddress !== undefined) {
    return name.iPAddress.includes("/");
  }
  if (name.rfc822Name?.includes("@")) {
    return isDomain(constrainedMailboxOf(name.rfc822Name)?.domain ?? "");
  }
  const text = name.dNSName ?? name.rfc822Name ?? name.uniformResourceIdentifier;
  return text === "" || (text !== undefined && isDomain(text.replace(/^\./, "")));
}

function isAllowed(
  kind: Kind,
  name: string,
  permitted: readonly string[],
  excluded: readonly string[],
): boolean {
  const passes = (permits: (constraint: string) => boolean, excludes = permits): boolean =>
    (permitted.length === 0 || permitted.some(permits)) && !excluded.some(excludes);
  if (kind === "iPAddress") {
    const isInside = (range: string): boolean => isInRange(name, range);
    const isInsideAsIpv4 = (range: string): boolean => isInRange(unmapped(name), unmapped(range));
    return (
      loadNodeNet().isIP(name) !== 0 &&
      passes(isInside, (range) => isInside(range) || isInsideAsIpv4(range))
    );
  }
  const domain = domainOf(kind, name)?.toLowerCase();
  if (domain === undefined || !isDomain(domain)) {
    return false;
  }
  const isWithin = (constraint: string): boolean =>
    kind === "rfc822Name" && constraint.includes("@")
      ? matchesMailbox(name, constraint)
      : isInDomain(domain, constraint.toLowerCase());
  // A wildcard must not cover an excluded host.
  const covers = (constraint: string): boolean =>
    domain.startsWith("*") && parentOf(domain) === parentOf(constraint.toLowerCase());
  return passes(isWithin, (constraint) => isWithin(constraint) || covers(constraint));
}

function domainOf(kind: Kind, name: string): string | undefined {
  if (kind === "uniformResourceIdentifier") {
    const host = plainUri.exec(name)?.[1] ?? "";
    return loadNodeNet().isIP(host) === 0 && !invalidInUri.test(name) ? host : undefined;
  }
  return kind === "rfc822Name" ? mailboxOf(name)?.domain : name;
}

function isDomain(text: string): boolean {
  return text.split(".").every((label) => domainLabel.test(label));
}

/** A constraint that begins with a dot covers only subdomains, and an empty one covers all. */
function isInDomain(domain: string, constraint: string): boolean {
  const suffix = constraint === "" || constraint.startsWith(".") ? constraint : `.${constraint}`;
  return domain === constraint || domain.endsWith(suffix);
}

function parentOf(domain: string): string {
  return domain.slice(domain.indexOf(".") + 1);
}

/** Splits an email address, and removes quotes and escapes. Null if it is malformed. */
function mailboxOf(text: string): Mailbox | null {
  const isQuoted = text.startsWith('"');
  const [, written = "", domain] = (isQuoted ? quotedMailbox : plainMailbox).exec(text) ?? [];
  const localPart = written.replace(/\\([ -~])/g, "$1");
  const hasStrayDot = !isQuoted && localPart.split(".").includes("");
  return domain === undefined || hasStrayDot ? null : { localPart, domain: domain.toLowerCase() };
}

/** RFC 5280 does not define the form `@example.com`, but OpenSSL and Windows CAs use it. */
function constrainedMailboxOf(constraint: string): Mailbox | null {
  return constraint.startsWith("@")
    ? { localPart: null, domain: constraint.slice(1).toLowerCase() }
    : mailboxOf(constraint);
}

/** Only the domain is case-insensitive. */
function matchesMailbox(name: string, constraint: string): boolean {
  const [given, wanted] = [mailboxOf(name), constrainedMailboxOf(constraint)];
  const isSameLocalPart = wanted?.localPart === null || wanted?.localPart === given?.localPart;
  return isSameLocalPart && wanted?.domain === given?.domain;
}

/** Converts an IPv4-mapped IPv6 address or range to IPv4, and returns any other unchanged. */
function unmapped(text: string): string {
  const [, high, low = "", prefix] = mappedAddress.exec(text) ?? [];
  if (high === undefined || Number(prefix ?? 128) < mappedPrefixBits) {
    return text;
  }
  const address = Uint8Array.fromHex(high.padStart(4, "0") + low.padStart(4, "0")).join(".");
  return prefix === undefined ? address : `${address}/${Number(prefix) - mappedPrefixBits}`;
}

function isInRange(address: string, range: string): boolean {
  const { BlockList, isIP } = loadNodeNet();
  const [network = "", prefix] = range.split("/");
  if (isIP(address) !== isIP(network)) {
    return false;
  }
  const family = isIP(network) === 4 ? "ipv4" : "ipv6";
  const list = new BlockList();
  list.addSubnet(network, Number(prefix), family);
  return list.check(address, family);
}
