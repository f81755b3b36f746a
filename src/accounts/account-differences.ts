// What must be compiled when definitions of accounts change: themselves where they differ, and the imports of all who
// import from them. What did not change keeps its objects.

import type { Gradual } from "../base/gradual.ts";
import { sameValue } from "../config/diff/same-value.ts";
import type { AccountOptions } from "../config/options/options.ts";
import type { CompiledAccount } from "./account.ts";
import type { AccountToCompile } from "./compile-accounts.ts";
import type { Importers } from "./importers.ts";

/** The accounts that there are. */
export interface KnownAccounts {
  readonly importers: Importers;
  compiledOf(name: string): CompiledAccount | undefined;
}

/** What may become of accounts; those that are not named stay as they are. */
export interface NextAccounts {
  readonly definitions: ReadonlyMap<string, AccountOptions>;
  readonly removed: ReadonlySet<string>;
}

export interface Differences {
  readonly toCompile: readonly AccountToCompile[];
  /** Other definitions, of which nothing must be compiled. */
  readonly alike: readonly CompiledAccount[];
}

interface Difference extends AccountToCompile {
  readonly hasSameImportsAndExports: boolean;
}

/** In the order of the definitions, behind importers that are not among them. */
export function* differencesOf(known: KnownAccounts, next: NextAccounts): Gradual<Differences> {
  const { definitions, removed } = next;
  const differing = new Map<string, Difference>();
  const rewired = new Set(removed);
  for (const [name, options] of definitions) {
    const difference = differenceOf(known.compiledOf(name) ?? null, options, removed);
    if (difference !== null) {
      differing.set(name, difference);
    }
    if (difference?.hasSameImportsAndExports === false) {
      rewired.add(name);
    }
    yield;
  }
  const affected = yield* known.importers.withImportersOf(rewired);
  const others = yield* unnamed(affected, next);
  const toCompile: AccountToCompile[] = [];
  const alike: CompiledAccount[] = [];
  for (const name of [...others, ...definitions.keys()]) {
    const difference = differing.get(name);
    const before = known.compiledOf(name);
    const isAffected = affected.has(name) || difference?.mappings === null;
    if (isAffected && difference !== undefined) {
      toCompile.push(difference);
    } else if (isAffected && before !== undefined) {
      toCompile.push(withOtherImports(before));
    } else if (difference !== undefined && before !== undefined) {
      alike.push({ ...before, options: difference.options });
    }
    yield;
  }
  return { toCompile, alike };
}

/** Those of them that stay as they are defined. */
function* unnamed(
  names: Iterable<string>,
  { definitions, removed }: NextAccounts,
): Gradual<readonly string[]> {
  const found: string[] = [];
  for (const name of names) {
    if (!(removed.has(name) || definitions.has(name))) {
      found.push(name);
    }
    yield;
  }
  return found;
}

/** Its definition stands; what it imports is asked for again. */
export function withOtherImports({
  options,
  mappings,
  importsAndExports,
}: CompiledAccount): AccountToCompile {
  return { options, mappings, exports: importsAndExports };
}

/** Null when nothing differs. */
function differenceOf(
  before: CompiledAccount | null,
  options: AccountOptions,
  removed: ReadonlySet<string>,
): Difference | null {
  if (before === null) {
    return { options, mappings: null, exports: null, hasSameImportsAndExports: false };
  }
  const former = before.options;
  const offersToRemoved =
    removed.size > 0 &&
    options.exports.some(({ accounts }) => accounts.some((n) => removed.has(n)));
  const hasAllImports = importsOf(before) === options.imports.length;
  if (hasAllImports && !offersToRemoved && sameValue(former, options)) {
    return null;
  }
  const isMappedAlike = sameValue(former.mappings, options.mappings);
  const isOfferedAlike = !offersToRemoved && sameValue(former.exports, options.exports);
  return {
    options,
    mappings: isMappedAlike ? before.mappings : null,
    exports: isOfferedAlike ? before.importsAndExports : null,
    hasSameImportsAndExports:
      isOfferedAlike && hasAllImports && sameValue(former.imports, options.imports),
  };
}

function importsOf({ importsAndExports }: CompiledAccount): number {
  return importsAndExports.streamImports.length + importsAndExports.serviceImports.length;
}
