// Maps a client certificate to a configured user: by an email address, DNS name or URI among its
// subject alternative names, or else by its subject. The first match wins.

import {
  compareNames,
  domainText,
  formerText,
  parseName,
  standardText,
} from "../formats/distinguished-name.ts";
import type { PeerCertificate } from "../ports/tls-session.ts";

const kinds = ["email", "DNS", "URI"] as const;

interface Named {
  readonly name: string;
}

/** `users` contains the users allowed for this connection type, by name. */
export function userOfCertificate<User extends Named>(
  certificate: PeerCertificate,
  users: ReadonlyMap<string, User>,
): User | null {
  const names = alternativeNames(certificate.alternativeNames);
  for (const kind of kinds) {
    for (const [, name] of names.filter(([of]) => of === kind)) {
      const user = users.get(name);
      if (user !== undefined) {
        return user;
      }
    }
  }
  return userOfSubject(certificate.subject, users);
}

function userOfSubject<User extends Named>(
  subject: readonly string[],
  users: ReadonlyMap<string, User>,
): User | null {
  let reordered: User | null = null;
  for (const user of users.values()) {
    const name = user.name.includes("=") ? parseName(user.name) : null;
    const likeness = name === null ? "other" : compareNames(name, subject);
    if (likeness === "same") {
      return user;
    }
    reordered ??= likeness === "reordered" ? user : null;
  }
  const text = standardText(subject);
  const named = (name: string): User | undefined =>
    users.get(`${name},${domainText(subject)}`) ?? users.get(name);
  return reordered ?? named(text) ?? named(formerText(text)) ?? null;
}

/**
 * Parses a list such as "DNS:a.example, email:ann@example.com". A name with special characters is
 * quoted as a JSON string.
 */
export function alternativeNames(text: string): readonly (readonly [string, string])[] {
  const found = text.matchAll(/(?:^|, )([A-Za-z ]+):("(?:[^"\\]|\\.)*"|[^,]*)/g);
  return Array.from(found, ([, kind = "", name = ""]) => [kind, unquoted(name)] as const);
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
