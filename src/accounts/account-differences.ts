// Determines what must be recompiled when account definitions change: the parts of each account
// that differ, and the imports of every account that imports from them. Unchanged parts keep their
// compiled objects.

import type { Gradual } from "../base/gradual.ts";
import { sameValue } from "../config/diff/same-value.ts";
import type { AccountOptions } from "../config/options/options.ts";
import type { CompiledAccount } from "./account.ts";
import type { AccountToCompile } from "./compile-accounts.ts";
import type { Importers } from "./importers.ts";

/** The accounts that currently exist. */
export interface KnownAccounts {
  readonly importers: Importers;
  compiledOf(name: string): CompiledAccount | undefined;
}

/** The proposed changes. Accounts that are in neither collection keep their definitions. */
export interface NextAccounts {
  readonly definitions: ReadonlyMap<string, AccountOptions>;
  readonly removed: ReadonlySet<string>;
  /** Importers that keep their compiled imports for now. */
  readonly postponed?: ReadonlySet<string> | undefined;
}

export interface Differences {
  readonly toCompile: readonly AccountToCompile[];
  /** Accounts whose definition changed in a way that needs no compilation. */
  readonly alike: readonly CompiledAccount[];
}

interface Difference extends AccountToCompile {
  readonly hasSameImportsAndExports: boolean;
}

/**
 * The result lists affected importers that have no new definition first, then the accounts in
 * definition order.
 */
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
  const affected = yield* known.importers.withImportersOf(rewired, next.postponed);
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

/** Returns the names that are neither redefined nor removed. */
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

/**
 * Keeps the definition, mappings and exports of an account, and has only its imports resolved
 * again.
 */
export function withOtherImports({
  options,
  mappings,
  importsAndExports,
}: CompiledAccount): AccountToCompile {
  return { options, mappings, exports: importsAndExports };
}

/** Returns null if nothing differs. */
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
