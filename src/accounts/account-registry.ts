// Keeps all accounts of the server. Configured accounts are validated together: every import must
// match an export. Single accounts can also be added, changed and removed at run time. Only the
// accounts that a change affects are recompiled.

import { assert } from "../base/assert.ts";
import { atOnce, type Gradual } from "../base/gradual.ts";
import { pushAll } from "../base/lists.ts";
import { accepted, type Result, refused } from "../base/result.ts";
import { isSameExceptForUsers } from "../config/diff/authorization-differences.ts";
import { sameValue } from "../config/diff/same-value.ts";
import { type AccountOptions, emptyAccount, type Options } from "../config/options/options.ts";
import type { Random } from "../ports/random.ts";
import { Account, type CompiledAccount } from "./account.ts";
import {
  type Differences,
  differencesOf,
  type KnownAccounts,
  type NextAccounts,
  withOtherImports,
} from "./account-differences.ts";
import { type CompiledAccounts, compileAccounts, type OtherAccounts } from "./compile-accounts.ts";
import { Importers } from "./importers.ts";

export const globalAccountName = "$G";
export const defaultSystemAccountName = "$SYS";

/** The effect of a committed update on the accounts. */
export interface AccountChanges {
  readonly added: readonly Account[];
  /** Removed accounts accept no new connections. The caller that opened them must close them. */
  readonly removed: readonly Account[];
  /** Accounts whose definition changed in something other than their users. */
  readonly changed: readonly Account[];
  /**
   * Accounts whose mappings, exports or imports were recompiled. State derived from those must be
   * rebuilt.
   */
  readonly rerouted: readonly Account[];
  /**
   * Accounts whose stream imports changed. The shadow subscriptions of their existing subscriptions
   * must be re-created.
   */
  readonly withOtherStreamImports: readonly Account[];
  /**
   * Log texts for unresolved imports of run-time accounts. Such an import takes effect once a
   * matching export exists.
   */
  readonly lackedImports: readonly string[];
}

/** An update that has passed validation, so that committing it cannot fail. */
export interface PreparedAccounts {
  /**
   * False if the accounts have changed since the update was prepared. It must then not be
   * committed.
   */
  readonly isCurrent: boolean;
  /**
   * Applies the update without compiling anything. Visits only the affected accounts and those
   * added at run time.
   */
  commit(): AccountChanges;
}

export class AccountRegistry {
  readonly #accounts: Map<string, Account> = new Map();
  readonly #known: KnownAccounts = {
    importers: new Importers(),
    compiledOf: (name) => this.#accounts.get(name)?.compiled,
  };
  /**
   * The accounts added by put(). A reload leaves them alone unless the configuration defines them.
   */
  readonly #atRuntime: Set<string> = new Set();
  readonly #random: Random;
  #systemName: string | null = null;
  /** Counts commits. */
  #revision = 0;

  private constructor(random: Random) {
    this.#random = random;
  }

  /** On failure, returns error messages for the operator, the most serious first. */
  static build(options: Options, random: Random): Result<AccountRegistry, readonly string[]> {
    const registry = new AccountRegistry(random);
    const built = registry.replace(options);
    return built.ok ? accepted(registry) : built;
  }

  /** Atomic: if the options are rejected, nothing changes. */
  replace(options: Options): Result<AccountChanges, readonly string[]> {
    const prepared = atOnce(this.prepare(options));
    return prepared.ok ? accepted(prepared.value.commit()) : prepared;
  }

  /** Validates the options and computes the resulting accounts without applying them. */
  *prepare(options: Options): Gradual<Result<PreparedAccounts, readonly string[]>> {
    const revision = this.#revision;
    const errors: string[] = [];
    const definitions = yield* definitionsOf(options, errors);
    const systemName = systemNameOf(options, definitions, errors);
    const atRuntime = new Set([...this.#atRuntime].filter((name) => !definitions.has(name)));
    for (const name of atRuntime) {
      definitions.set(name, this.#named(name).options);
    }
    const removed = new Set([...this.#accounts.keys()].filter((name) => !definitions.has(name)));
    const others: OtherAccounts = {
      isAccount: (name) => definitions.has(name),
      importsAndExportsOf: (name) =>
        definitions.has(name) ? this.#accounts.get(name)?.importsAndExports : undefined,
      hasSystemAccount: systemName !== null,
    };
    let differences = yield* differencesOf(this.#known, { definitions, removed });
    let compiled = yield* compileAccounts(differences.toCompile, others, this.#random);
    if (errors.length > 0 || errorsOf(compiled, atRuntime).length > 0) {
      // A cycle may be detectable from one import but not from another. Compile everything, so that
      // a reload reports the same errors as a start.
      differences = { toCompile: this.#everything(definitions, atRuntime), alike: [] };
      compiled = yield* compileAccounts(differences.toCompile, others, this.#random);
      pushAll(errors, errorsOf(compiled, atRuntime));
    }
    if (errors.length > 0) {
      return refused(errors);
    }
    const plan = yield* this.#plan(compiled, differences, removed);
    const isCurrent = (): boolean => this.#revision === revision;
    return accepted({
      get isCurrent(): boolean {
        return isCurrent();
      },
      commit: () => {
        assert(isCurrent(), "the accounts changed after this update was prepared");
        this.#systemName = systemName;
        for (const name of this.#atRuntime) {
          if (!atRuntime.has(name)) {
            this.#atRuntime.delete(name);
          }
        }
        return this.#applyChanges(plan);
      },
    });
  }

  /**
   * Adds an account at run time, or replaces the account of the same name. Fails if its mappings or
   * exports are invalid. Its imports need not be exported yet, and other accounts lose their
   * imports of anything it no longer exports. If the account is new, the `postponed` accounts may
   * lack their imports from it until they are put again.
   */
  put(
    options: AccountOptions,
    postponed?: ReadonlySet<string>,
  ): Result<AccountChanges, readonly string[]> {
    const { name } = options;
    if (name === globalAccountName) {
      return refused([reservedName(name)]);
    }
    const next = {
      definitions: new Map([[name, options]]),
      removed: new Set<string>(),
      // A replacement can revoke an export, which must take effect at once.
      postponed: this.#accounts.has(name) ? undefined : postponed,
    };
    const differences = atOnce(differencesOf(this.#known, next));
    const compiled = this.#compileAtRuntime(differences, next);
    if (compiled.errors.length > 0) {
      return refused(compiled.errors);
    }
    if (!this.#accounts.has(name)) {
      this.#atRuntime.add(name);
    }
    return accepted(this.#applyChanges(atOnce(this.#plan(compiled, differences, next.removed))));
  }

  /**
   * Removes an account at run time; its importers lose those imports. Returns null for an unknown
   * account, the global account and the system account.
   */
  remove(name: string): AccountChanges | null {
    if (!this.#accounts.has(name) || name === globalAccountName || name === this.#systemName) {
      return null;
    }
    const next = { definitions: new Map<string, AccountOptions>(), removed: new Set([name]) };
    const differences = atOnce(differencesOf(this.#known, next));
    const compiled = this.#compileAtRuntime(differences, next);
    this.#atRuntime.delete(name);
    return this.#applyChanges(atOnce(this.#plan(compiled, differences, next.removed)));
  }

  get all(): Iterable<Account> {
    return this.#accounts.values();
  }

  /** Changes whenever an account is added, redefined or removed. */
  get revision(): number {
    return this.#revision;
  }

  get size(): number {
    return this.#accounts.size;
  }

  find(name: string): Account | null {
    return this.#accounts.get(name) ?? null;
  }

  /** The account of users that are not assigned to any other. */
  get global(): Account {
    return this.#named(globalAccountName);
  }

  /** Null if the configuration disables the system account. */
  get system(): Account | null {
    return this.#systemName === null ? null : this.#named(this.#systemName);
  }

  isSystem(account: Account): boolean {
    return account.name === this.#systemName;
  }

  #named(name: string): Account {
    const account = this.#accounts.get(name);
    if (account === undefined) {
      throw new Error(`built-in account ${name} is missing`);
    }
    return account;
  }

  /**
   * Lists all accounts for compilation, as at startup. Run-time accounts were validated when added,
   * so only their imports are resolved again.
   */
  #everything(
    definitions: ReadonlyMap<string, AccountOptions>,
    atRuntime: ReadonlySet<string>,
  ): Differences["toCompile"] {
    return [...definitions].map(([name, options]) =>
      atRuntime.has(name)
        ? withOtherImports(this.#named(name).compiled)
        : { options, mappings: null, exports: null },
    );
  }

  /** At run time, an export may name accounts that do not exist yet. */
  #compileAtRuntime({ toCompile }: Differences, { removed }: NextAccounts): CompiledAccounts {
    const others: OtherAccounts = {
      isAccount: () => true,
      importsAndExportsOf: (name) =>
        removed.has(name) ? undefined : this.#accounts.get(name)?.importsAndExports,
      hasSystemAccount: this.#systemName !== null,
    };
    return atOnce(compileAccounts(toCompile, others, this.#random));
  }

  /** Does as much work as possible in advance, so that the commit is short. */
  *#plan(
    { accounts, importErrors }: CompiledAccounts,
    { alike }: Differences,
    removedNames: Iterable<string>,
  ): Gradual<Plan> {
    const removed = [...removedNames].map((name) => this.#named(name));
    const added: Account[] = [];
    const redefined: Redefinition[] = [];
    const changed: Account[] = [];
    const rerouted: Account[] = [];
    const withOtherStreamImports: Account[] = [];
    for (const after of [...accounts.values(), ...alike]) {
      const account = this.#accounts.get(after.options.name);
      if (account === undefined) {
        added.push(new Account(after));
        continue;
      }
      const before = account.compiled;
      const hasOtherSources = !hasSameSources(before.options, after.options);
      redefined.push({ account, after, hasOtherSources });
      if (!isSameExceptForUsers(before.options, after.options)) {
        changed.push(account);
      }
      if (isReroutedBetween(before, after)) {
        rerouted.push(account);
      }
      if (!sameValue(streams(before), streams(after))) {
        withOtherStreamImports.push(account);
      }
      yield;
    }
    const lackedImports = importErrors.map(({ text }) => text);
    const changes = { added, removed, changed, rerouted, withOtherStreamImports, lackedImports };
    return { changes, redefined };
  }

  #applyChanges({ changes, redefined }: Plan): AccountChanges {
    const { importers } = this.#known;
    this.#revision += 1;
    for (const account of changes.removed) {
      importers.remove(account.options);
      this.#accounts.delete(account.name);
    }
    for (const { account, after, hasOtherSources } of redefined) {
      if (hasOtherSources) {
        importers.remove(account.options);
        importers.add(after.options);
      }
      account.redefine(after);
    }
    for (const account of changes.added) {
      this.#accounts.set(account.name, account);
      importers.add(account.options);
    }
    return changes;
  }
}

interface Redefinition {
  readonly account: Account;
  readonly after: CompiledAccount;
  readonly hasOtherSources: boolean;
}

interface Plan {
  readonly changes: AccountChanges;
  readonly redefined: readonly Redefinition[];
}

function hasSameSources({ imports }: AccountOptions, { imports: next }: AccountOptions): boolean {
  return (
    imports === next ||
    (imports.length === next.length &&
      imports.every(
        ({ account, subject }, at) => account === next[at]?.account && subject === next[at].subject,
      ))
  );
}

function isReroutedBetween(before: CompiledAccount, after: CompiledAccount): boolean {
  return (
    before.importsAndExports !== after.importsAndExports ||
    before.mappings !== after.mappings ||
    before.options.messageTrace !== after.options.messageTrace
  );
}

/**
 * Returns the values that determine the stream imports of an account: their definitions, the ones
 * that were resolved, and the mappings that may change their subjects.
 */
function streams({ options, importsAndExports }: CompiledAccount): readonly unknown[] {
  const defined = options.imports.filter(({ kind }) => kind === "stream");
  const found = importsAndExports.streamImports.map(({ exporter, from, to }) => [
    exporter,
    from,
    to,
  ]);
  return defined.length === 0 ? [] : [defined, found, options.mappings];
}

/** Unresolved imports are errors, except in accounts that were added at run time. */
function errorsOf(
  { errors, importErrors }: CompiledAccounts,
  mayLack: ReadonlySet<string>,
): readonly string[] {
  const ofImports = importErrors.filter(({ account }) => !mayLack.has(account));
  return [...errors, ...ofImports.map(({ text }) => text)];
}

function reservedName(name: string): string {
  return `${JSON.stringify(name)} is a Reserved Account`;
}

/** Returns the configured accounts and the implicit global account. */
function* definitionsOf(options: Options, errors: string[]): Gradual<Map<string, AccountOptions>> {
  const accounts = new Map<string, AccountOptions>();
  const global = emptyAccount(globalAccountName);
  accounts.set(globalAccountName, { ...global, mappings: options.mappings });
  for (const account of options.accounts) {
    if (account.name === globalAccountName) {
      errors.push(reservedName(account.name));
    } else if (accounts.has(account.name)) {
      errors.push(`Duplicate Account Entry: ${account.name}`);
    } else {
      accounts.set(account.name, account);
    }
    yield;
  }
  return accounts;
}

function systemNameOf(
  options: Options,
  accounts: Map<string, AccountOptions>,
  errors: string[],
): string | null {
  const name = options.systemAccount ?? "";
  if (name !== "") {
    if (!accounts.has(name)) {
      errors.push("error resolving system account: account missing");
    }
    return name;
  }
  if (options.noSystemAccount && !accounts.has(defaultSystemAccountName)) {
    return null;
  }
  if (!accounts.has(defaultSystemAccountName)) {
    accounts.set(defaultSystemAccountName, emptyAccount(defaultSystemAccountName));
  }
  return defaultSystemAccountName;
}
