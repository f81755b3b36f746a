// Replaces `{{account-hash()}}` and its variants with the hash of an account's name. Unlike other
// mapping functions they are resolved once, so they also work in exports, imports and the deny
// lists of a leaf node remote.

import { digestToken } from "../base/ids.ts";
import { utf8Bytes } from "../base/text.ts";
import type { Crypto } from "../ports/crypto.ts";
import { looksLikeFunction, mappingRefusal, refusal } from "../subjects/mapping-function.ts";
import type { AccountOptions, MappingOptions } from "./options/options.ts";

/** The accounts that the functions name. A function without an account is not available. */
export interface HashedAccounts {
  /** `{{account-hash()}}` */
  readonly own: string;
  /** `{{account-hash-import()}}` */
  readonly exporter?: string;
  /** `{{account-hash-leaf-remote()}}` */
  readonly remote?: string;
}

type Hashing = Pick<Crypto, "sha256">;

const hashLength = 8;
const call =
  /^\{\{\s*[aA]ccount-[hH]ash(?:(-[iI]mport)|(-[lL]eaf-[rR]emote))?\s*\(([^()]*)\)\s*\}\}$/;
const notAvailable = "invalid mapping destination: function is not available in this context";

/** The token that stands for a name in subjects, as in nats-server. */
export function nameHash(crypto: Hashing, name: string): string {
  return digestToken(crypto.sha256(utf8Bytes(name)), hashLength);
}

/** For validating the form of a subject before the account is known. */
export function withAnyAccountHash(subject: string): string {
  return replaced(subject, () => "hash");
}

export class AccountHashes {
  /** One message for each call that could not be resolved. Such a call stays in its subject. */
  readonly errors: string[] = [];
  readonly #crypto: Hashing;

  constructor(crypto: Hashing) {
    this.#crypto = crypto;
  }

  inSubject(subject: string, accounts: HashedAccounts): string {
    return replaced(subject, ([token, ofImport, ofRemote, given = ""]) => {
      const other = ofImport === undefined ? accounts.remote : accounts.exporter;
      const name = (ofImport ?? ofRemote) === undefined ? accounts.own : other;
      if (name && given.trim() === "") {
        return nameHash(this.#crypto, name);
      }
      this.errors.push(
        refusal(name ? mappingRefusal.tooManyArguments : notAvailable, token).refusal,
      );
      return token;
    });
  }

  inSubjects(subjects: readonly string[], accounts: HashedAccounts): readonly string[] {
    return subjects.map((subject) => this.inSubject(subject, accounts));
  }

  inMappings(mappings: readonly MappingOptions[], own: string): readonly MappingOptions[] {
    return mappings.map(({ source, destinations }) => ({
      source: this.inSubject(source, { own }),
      destinations: destinations.map((one) => ({
        ...one,
        destination: this.inSubject(one.destination, { own }),
      })),
    }));
  }

  inAccount(account: AccountOptions): AccountOptions {
    const { name: own, mappings, exports, imports } = account;
    return {
      ...account,
      mappings: this.inMappings(mappings, own),
      exports: exports.map((one) => ({ ...one, subject: this.inSubject(one.subject, { own }) })),
      imports: imports.map((one) => {
        const resolved = (text: string): string =>
          this.inSubject(text, { own, exporter: one.account });
        const { subject, to, prefix } = one;
        return {
          ...one,
          subject: resolved(subject),
          to: to && resolved(to),
          prefix: prefix && resolved(prefix),
        };
      }),
    };
  }
}

function replaced(subject: string, replacement: (call: RegExpExecArray) => string): string {
  if (!subject.includes("{{")) {
    return subject;
  }
  const tokens = subject.split(".").map((token) => {
    const match = looksLikeFunction(token) ? call.exec(token) : null;
    return match === null ? token : replacement(match);
  });
  return tokens.join(".");
}
