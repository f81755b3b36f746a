// Determines what must be recompiled when account definitions change: the parts of each account
// that differ, and the imports of every account that the change may affect. Unchanged parts keep
// their compiled objects.

import type { Gradual } from "../base/gradual.ts";
import { sameValue } from "../config/diff/same-value.ts";
import type { AccountOptions, ExportOptions } from "../config/options/options.ts";
import { collide, isSubset } from "../subjects/overlap.ts";
import type { CompiledAccount } from "./account.ts";
import type { AccountToCompile } from "./compile-accounts.ts";
import { exportsOn } from "./exports.ts";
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
  /**
   * The importers whose imports may change: none, those of the exports that differ, or all. The
   * cycle search of any importer follows the account's own imports.
   */
  readonly affects: "none" | "some" | "all";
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
    if (difference?.affects === "all") {
      rewired.add(name);
    } else if (difference?.affects === "some") {
      yield* addImportersOfChanges(known, options, rewired);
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
    const isAffected =
      affected.has(name) || difference?.mappings === null || difference?.exports === null;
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

/** Adds the accounts that import a subject whose covering exports differ in the new definition. */
function* addImportersOfChanges(
  known: KnownAccounts,
  exporter: AccountOptions,
  found: Set<string>,
): Gradual<void> {
  const former = known.compiledOf(exporter.name)?.options.exports ?? [];
  for (const [subject, importers] of known.importers.of(exporter.name)) {
    if (differOn(former, exporter.exports, subject, isSubset)) {
      for (const name of importers) {
        found.add(name);
      }
    }
    yield;
  }
}

function differOn(
  former: readonly ExportOptions[],
  next: readonly ExportOptions[],
  pattern: string,
  relation: (pattern: string, exported: string) => boolean,
): boolean {
  return !sameValue(exportsOn(former, pattern, relation), exportsOn(next, pattern, relation));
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
    return { options, mappings: null, exports: null, affects: "all" };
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
  const hasSamePaths =
    hasAllImports &&
    !offersToRemoved &&
    sameValue(former.imports, options.imports) &&
    // A stream import continues a path only where the account exports its subjects again.
    (isOfferedAlike ||
      !before.importsAndExports.streamImports.some(({ to }) =>
        differOn(former.exports, options.exports, to, collide),
      ));
  const ofExports = isOfferedAlike ? "none" : "some";
  return {
    options,
    mappings: isMappedAlike ? before.mappings : null,
    exports: isOfferedAlike ? before.importsAndExports : null,
    affects: hasSamePaths ? ofExports : "all",
  };
}

function importsOf({ importsAndExports }: CompiledAccount): number {
  return importsAndExports.streamImports.length + importsAndExports.serviceImports.length;
}
