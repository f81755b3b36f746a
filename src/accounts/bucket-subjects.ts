// Recognizes the subjects of buckets and object stores, and finds the other subjects that an
// account's mappings and imports lead into one. A hub advertises those to its leaf nodes.

import { minOf } from "../base/lists.ts";
import { ListIndex } from "../subjects/list-index.ts";
import { collide, isSubset, matches } from "../subjects/overlap.ts";
import { isValidLiteral } from "../subjects/subject.ts";
import { anyTail, anyToken, tokensOf } from "../subjects/tokens.ts";
import type { Account } from "./account.ts";
import type { AccountRegistry } from "./account-registry.ts";
import { type Destination, destinationsFrom, exportedSubject } from "./destinations.ts";

/** The patterns that one search examines. Imports multiply them. */
const maxExaminedPatterns = 8192;
/** A `>` is also tried with this many more tokens, to rule out patterns that match only one. */
const longTailTokens = 16;
/** The token of a sample that stands for the wildcard at this position of its pattern. */
const placeholder = /^\*(\d+)$/;
/**
 * The destinations in which the published subject can supply `$KV`: those that begin with a
 * wildcard, a function or a domain's prefix.
 */
const openDestination = /^(?:[*>{]|\$\d|\$JS\.(?!API\.))/;

/** The `prefixTokens` of a part of a wider alias that an earlier mapping leads elsewhere. */
export const exempt = -1;

/** Subjects that lead into a bucket without naming it. */
export interface BucketAlias {
  readonly pattern: string;
  /** The number of tokens before the key, or 0 if the subjects do not end with their key. */
  readonly prefixTokens: number;
}

export interface AliasDeps {
  readonly accounts: Pick<AccountRegistry, "find">;
  /** Returns the aliases that this server's own hubs have advertised for the account. */
  hubAliasesOf(account: Account): readonly BucketAlias[];
}

export interface FoundAliases {
  readonly aliases: readonly BucketAlias[];
  readonly isComplete: boolean;
  /** Whether a mapping or import may lead into a bucket, even if that yields no alias. */
  readonly hasBuckets: boolean;
  /** The accounts on whose definitions and hubs the result depends. */
  readonly accounts: ReadonlySet<Account>;
}

const aliasIndex: ListIndex<BucketAlias> = new ListIndex(({ pattern }) => pattern);
const patternIndex: ListIndex<string> = new ListIndex((pattern) => pattern);

function isBucketToken(token: string): boolean {
  return token === "$KV" || token === "$O";
}

/** Returns the tokens after the bucket's name, or null. A domain's prefix may precede `$KV`. */
export function keyOf(subject: string): string | null {
  const tokens = subject.split(".");
  const start = tokens.findIndex(isBucketToken);
  return start < 0 || start + 2 >= tokens.length ? null : tokens.slice(start + 2).join(".");
}

/** Returns the keys that the subject becomes under the aliases. */
export function aliasedKeys(aliases: readonly BucketAlias[], subject: string): string[] {
  const matching = aliasIndex
    .candidates(aliases, subject)
    .filter(({ pattern }) => matches(pattern, subject));
  const exemptions = matching.filter(isExemption);
  return matching
    .filter(({ pattern }) => !exemptions.some((one) => isSubset(one.pattern, pattern)))
    .map(({ prefixTokens }) => tokensOf(subject).slice(prefixTokens).join("."));
}

function isExemption({ prefixTokens }: BucketAlias): boolean {
  return prefixTokens === exempt;
}

/** Returns the part of a published subject before the key, or "" if it does not end with it. */
export function prefixBefore(key: string, published: string): string {
  return published.endsWith(`.${key}`) ? published.slice(0, -key.length) : "";
}

/**
 * Returns the subject, and those that mappings and imports make of it. Returns null if they are too
 * many.
 */
export function reachedFrom(
  accounts: AliasDeps["accounts"],
  { account, subject }: Destination,
): Destination[] | null {
  const mapped = isValidLiteral(subject) ? account.mappings.destinationsOf(subject) : [];
  const reached = [...new Set([subject, ...mapped])].map((one) =>
    isValidLiteral(one)
      ? destinationsFrom(accounts, { account, subject: one })
      : [{ account, subject: one }],
  );
  return reached.every((found) => found !== null) ? reached.flat() : null;
}

/**
 * Follows a sample subject of each pattern, beginning with `>`. Each mapping, import or hub alias
 * on the sample's way yields a narrower pattern to examine.
 */
export function findBucketAliases(deps: AliasDeps, home: Account): FoundAliases {
  const accounts = withExporters(deps, home);
  const sources = new Map<Account, readonly string[]>();
  const examined: BucketAlias[] = [];
  const isNamed = [...accounts].some((one) => namesBucket(deps, one));
  const hasBuckets =
    isNamed || [...accounts].flatMap(targetsOf).some((target) => openDestination.test(target));
  const patterns = new Set(isNamed ? [anyTail] : []);
  for (const pattern of patterns.values().take(maxExaminedPatterns)) {
    const alias = examine(deps, home, pattern);
    if (alias !== null) {
      examined.push(alias);
    }
    for (const { account, subject } of stopsOf(deps, home, sampleOf(pattern))) {
      const all = sources.getOrInsertComputed(account, () => sourcesOf(deps, account));
      for (const narrower of narrowings(pattern, subject, all)) {
        // A leaf node recognizes the subjects that name a bucket by itself.
        if (!tokensOf(narrower).some(isBucketToken)) {
          patterns.add(narrower);
        }
      }
    }
  }
  const leading = examined.filter((one) => !isExemption(one));
  const isCovered = ({ pattern }: BucketAlias): boolean =>
    aliasIndex.coveringCandidates(leading, pattern).some((one) => isSubset(pattern, one.pattern));
  // Exemptions come first, so that a truncated list forbids nothing that is harmless.
  const aliases = [...examined.filter(isExemption).filter(isCovered), ...leading];
  return { aliases, isComplete: patterns.size <= maxExaminedPatterns, hasBuckets, accounts };
}

function withExporters({ accounts }: AliasDeps, home: Account): ReadonlySet<Account> {
  const found = new Set([home]);
  for (const { importsAndExports } of found) {
    for (const { exporter } of importsAndExports.serviceImports) {
      found.add(accounts.find(exporter) ?? home);
    }
  }
  return found;
}

function targetsOf(account: Account): readonly string[] {
  return [
    ...account.importsAndExports.serviceImports.map(({ to }) => to),
    ...account.options.mappings.flatMap(({ destinations }) =>
      destinations.map(({ destination }) => destination),
    ),
  ];
}

function namesBucket(deps: AliasDeps, account: Account): boolean {
  return (
    deps.hubAliasesOf(account).length > 0 ||
    targetsOf(account).some((target) => tokensOf(target).some(isBucketToken))
  );
}

function sourcesOf(deps: AliasDeps, account: Account): readonly string[] {
  return [
    ...account.mappings.sources,
    ...account.importsAndExports.serviceImports.map(({ from }) => from),
    ...deps.hubAliasesOf(account).map(({ pattern }) => pattern),
  ];
}

function sampleOf(pattern: string): string {
  return tokensOf(pattern)
    .map((token, at) => (token === anyToken || token === anyTail ? `*${at}` : token))
    .join(".");
}

/** Returns null if only some lengths of the pattern's `>` lead into a bucket. */
function examine(deps: AliasDeps, account: Account, pattern: string): BucketAlias | null {
  const keysOf = (subject: string): string[] =>
    (reachedFrom(deps.accounts, { account, subject }) ?? []).flatMap(
      (reached) =>
        keyOf(reached.subject) ?? aliasedKeys(deps.hubAliasesOf(reached.account), reached.subject),
    );
  const sample = sampleOf(pattern);
  const keys = keysOf(sample);
  const isOpen = tokensOf(pattern).at(-1) === anyTail;
  const ofLongTail = isOpen ? keysOf(sample + ".*0".repeat(longTailTokens)) : keys;
  if (keys.length === 0 || ofLongTail.length === 0) {
    return keys.length === ofLongTail.length ? { pattern, prefixTokens: exempt } : null;
  }
  const counts = keys.map((key) => prefixBefore(key, sample).split(".").length - 1);
  return { pattern, prefixTokens: minOf(counts, counts[0]) };
}

/** Returns the destinations of the sample, and its subjects before each exporter's mappings. */
function stopsOf({ accounts }: AliasDeps, home: Account, sample: string): Destination[] {
  return (reachedFrom(accounts, { account: home, subject: sample }) ?? []).flatMap((reached) => [
    reached,
    ...reached.account.serviceImportsOn(reached.subject).map((one) => ({
      account: accounts.find(one.exporter) ?? home,
      subject: exportedSubject(one, reached.subject),
    })),
  ]);
}

/**
 * Returns the parts of the pattern that may match one of the sources, or be a key, after the same
 * rewrites that have turned its sample into `reached`.
 */
function narrowings(pattern: string, reached: string, sources: readonly string[]): string[] {
  const tokens = tokensOf(pattern);
  const positions = tokensOf(reached).map((token) => Number(placeholder.exec(token)?.[1] ?? -1));
  const shape = tokensOf(reached).map((token, at) => tokens[positions[at] ?? -1] ?? token);
  const narrowedTo = (source: string): string => {
    const narrowed = [...tokens];
    for (const [at, wanted] of tokensOf(source).entries()) {
      const position = positions[at] ?? -1;
      if (tokens[position] === anyTail) {
        return [...narrowed.slice(0, position), ...tokensOf(source).slice(at)].join(".");
      }
      if (tokens[position] === anyToken && wanted !== anyToken && wanted !== anyTail) {
        narrowed[position] = wanted;
      }
    }
    return narrowed.join(".");
  };
  const bucketAt = shape.findIndex(isBucketToken);
  const ofKeys = bucketAt < 0 ? [] : [`${shape.slice(0, bucketAt + 1).join(".")}.*.>`];
  const rewritten = shape.join(".");
  return [...ofKeys, ...patternIndex.candidates(sources, rewritten)]
    .filter((source) => collide(source, rewritten))
    .map(narrowedTo);
}
