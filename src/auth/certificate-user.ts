// Maps a client certificate to a configured user: by an email address, DNS name or URI among its
// subject alternative names, or else by its subject. The first match wins.

import { alternativeNames } from "../formats/alternative-names.ts";
import {
  domainText,
  keysOfName,
  keysOfSubject,
  parseName,
  standardText,
} from "../formats/distinguished-name.ts";
import type { PeerCertificate } from "../ports/tls-session.ts";

const kinds = ["email", "DNS", "URI"] as const;

interface Named {
  readonly name: string;
}

/** The user names that are distinguished names, by their keys. The first user with a key wins. */
interface SubjectIndex {
  readonly ordered: Map<string, string>;
  readonly unordered: Map<string, string>;
}

const indexes: WeakMap<ReadonlyMap<string, Named>, SubjectIndex> = new WeakMap();

/**
 * `users` contains the users allowed for this connection type, by name. It is indexed on first use,
 * and must not change afterwards.
 */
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
  const index = indexes.getOrInsertComputed(users, indexOf);
  const { ordered, unordered } = keysOfSubject(subject);
  const indexed = index.ordered.get(ordered) ?? index.unordered.get(unordered);
  if (indexed !== undefined) {
    return users.get(indexed) ?? null;
  }
  const text = standardText(subject);
  return users.get(`${text},${domainText(subject)}`) ?? users.get(text) ?? null;
}

function indexOf(users: ReadonlyMap<string, Named>): SubjectIndex {
  const index: SubjectIndex = { ordered: new Map(), unordered: new Map() };
  for (const { name } of users.values()) {
    const parts = name.includes("=") ? parseName(name) : null;
    if (parts !== null) {
      const { ordered, unordered } = keysOfName(parts);
      index.ordered.getOrInsert(ordered, name);
      index.unordered.getOrInsert(unordered, name);
    }
  }
  return index;
}
