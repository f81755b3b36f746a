// Keeps each leaf node informed of the subjects that this server, or its own hub, leads into a
// bucket. A request whose responder is on the leaf node never reaches the hub, so only the leaf
// node can check its reply subject. See docs/decisions/0077-checks-follow-imports.md.

import type { Account } from "../../accounts/account.ts";
import {
  type AliasDeps,
  type BucketAlias,
  exempt,
  type FoundAliases,
  findBucketAliases,
} from "../../accounts/bucket-subjects.ts";
import { utf8Length } from "../../base/text.ts";
import type { AccountImports } from "../../broker/imports/account-imports.ts";
import type { SubjectLists } from "../../config/options/user-options.ts";
import type { JsonObject } from "../../formats/json-fields.ts";
import type { Timers } from "../../ports/timers.ts";
import { isValidSubject } from "../../subjects/subject.ts";
import { tokensOf } from "../../subjects/tokens.ts";
import { allowedParts } from "./leafnode-permissions.ts";

/** The size of the aliases in one INFO. It is well below the longest line of a link. */
const maxAliasBytes = 64 * 1024;

export interface AliasLink {
  /** The aliases that the peer has advertised as this server's hub. */
  readonly hubAliases: readonly BucketAlias[];
  /** Whether the peer has advertised aliases as this server's hub, even an empty list. */
  readonly isBucketHub: boolean;
  /** Does nothing unless the peer is a Midge leaf node of this server. */
  advertiseAliases(): void;
}

export interface BucketAliasesDeps {
  readonly accounts: AliasDeps["accounts"];
  readonly imports: Pick<AccountImports, "watch">;
  readonly timers: Pick<Timers, "endOfTurn">;
  linksOf(account: Account): Iterable<AliasLink>;
  toHubs(): Iterable<AliasLink & { readonly account: Account | null }>;
}

interface Watched {
  readonly found: FoundAliases;
  readonly watches: readonly Disposable[];
}

export class BucketAliases {
  readonly #deps: BucketAliasesDeps;
  /** All links of an account share one search. */
  readonly #byAccount: Map<Account, Watched> = new Map();
  readonly #outdated: Set<Account> = new Set();

  constructor(deps: BucketAliasesDeps) {
    this.#deps = deps;
  }

  of(account: Account): FoundAliases {
    return this.#byAccount.getOrInsertComputed(account, () => this.#search(account)).found;
  }

  #search(home: Account): Watched {
    const { accounts, imports, toHubs } = this.#deps;
    const ofHubs = new Map<Account | null, readonly BucketAlias[]>();
    for (const { account, hubAliases, isBucketHub } of toHubs()) {
      if (isBucketHub) {
        ofHubs.set(account, hubAliases.concat(ofHubs.get(account) ?? []));
      }
    }
    const found = findBucketAliases(
      { accounts, hubAliasesOf: (one) => ofHubs.get(one) ?? [] },
      home,
    );
    const watches = [...found.accounts].map((one) => imports.watch(one, () => this.#outdate(home)));
    const hasBuckets = found.hasBuckets || !found.accounts.isDisjointFrom(ofHubs);
    return { found: { ...found, hasBuckets }, watches };
  }

  /** Call this when a hub of the account has advertised other aliases, or its link has closed. */
  onHubChanged(account: Account): void {
    for (const [home, { found }] of this.#byAccount) {
      if (found.accounts.has(account)) {
        this.#outdate(home);
      }
    }
  }

  /** Call this when the last link of the account has closed. */
  forget(account: Account): void {
    for (const watch of this.#byAccount.get(account)?.watches ?? []) {
      watch[Symbol.dispose]();
    }
    this.#byAccount.delete(account);
  }

  /** A reload changes many accounts, so the search is repeated after the last of them. */
  #outdate(account: Account): void {
    if (this.#outdated.has(account)) {
      return;
    }
    this.#outdated.add(account);
    this.#deps.timers.endOfTurn(() => {
      this.#outdated.delete(account);
      this.forget(account);
      for (const link of this.#deps.linksOf(account)) {
        link.advertiseAliases();
      }
    });
  }
}

/**
 * Returns the parts of the aliases that the lists allow, as far as they fit into an INFO. Each
 * pattern is a field, whose value is its `prefixTokens`.
 */
export function encodeAliases(
  aliases: readonly BucketAlias[],
  lists: SubjectLists,
): { readonly json: JsonObject; readonly isComplete: boolean } {
  const fields = new Map<string, number>();
  let bytes = 0;
  for (const { pattern, prefixTokens } of eachAllowed(aliases, lists)) {
    bytes += utf8Length(`${JSON.stringify(pattern)}:${prefixTokens},`);
    if (bytes > maxAliasBytes) {
      break;
    }
    fields.set(pattern, Math.min(prefixTokens, fields.get(pattern) ?? prefixTokens));
  }
  return { json: Object.fromEntries(fields), isComplete: bytes <= maxAliasBytes };
}

/** Skips malformed fields, and the patterns that the lists keep from the hub. */
export function decodeAliases(json: JsonObject, lists: SubjectLists): readonly BucketAlias[] {
  const aliases = Object.entries(json).flatMap(([pattern, prefixTokens]) =>
    isValidSubject(pattern) &&
    typeof prefixTokens === "number" &&
    (prefixTokens === exempt || tokensOf(pattern)[prefixTokens] !== undefined)
      ? { pattern, prefixTokens }
      : [],
  );
  return [...eachAllowed(aliases, lists)];
}

function* eachAllowed(
  aliases: readonly BucketAlias[],
  lists: SubjectLists,
): Generator<BucketAlias> {
  for (const alias of aliases) {
    for (const pattern of allowedParts(lists, alias.pattern)) {
      yield { ...alias, pattern };
    }
  }
}
