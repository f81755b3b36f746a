// Applies the imports and mappings of open accounts to their clients' publishes and subscriptions.
// It implements ImportRouting for the sessions and identifies connections only by slot.

import { type Account, mappedSubject, nowhere } from "../../accounts/account.ts";
import type { AccountChanges, AccountRegistry } from "../../accounts/account-registry.ts";
import { redirectedSubjects } from "../../accounts/inspected-subjects.ts";
import type { Fabric } from "../../wasm/fabric.ts";
import type {
  AccountIndex,
  SlotIndex,
  SubscriptionDetail,
  SubscriptionRef,
} from "../../wasm/fabric-handles.ts";
import type { ImportRouting } from "./import-routing.ts";
import type { InternalShadow } from "./internal-subscription.ts";
import { type ServiceDeps, ServiceImports } from "./service-imports.ts";
import { type ShadowSpec, shadowsFor } from "./stream-imports.ts";

export type ImportDeps = Omit<ServiceDeps, "accountNamed" | "isSystem">;

export class AccountImports implements ImportRouting {
  readonly services: ServiceImports;
  readonly #fabric: Fabric;
  readonly #registry: AccountRegistry;
  /** Filled lazily, when a lookup misses. */
  readonly #byIndex: Map<AccountIndex, Account> = new Map();
  readonly #watchers: Map<Account, Set<() => void>> = new Map();
  #lastMappedSubject = nowhere;

  constructor(deps: ImportDeps, registry: AccountRegistry) {
    this.#fabric = deps.fabric;
    this.#registry = registry;
    this.services = new ServiceImports({
      ...deps,
      accountNamed: (name) => registry.find(name),
      isSystem: (account) => registry.isSystem(account),
    });
  }

  // --- accounts

  /** Call once, after all accounts are open in the fabric and before any client connects. */
  openAll(): void {
    for (const account of this.#registry.all) {
      this.#mapSubjects(account);
      this.services.open(account);
    }
  }

  /**
   * Applies changes of the account registry. Added accounts are already open in the fabric. Removed
   * accounts are still open but have no connections; the broker closes them afterwards. `slots` are
   * the connections whose shadow subscriptions may have to change. Existing system imports are
   * kept; those of added accounts must be added separately.
   */
  apply(changes: AccountChanges, slots: Iterable<SlotIndex>): void {
    for (const account of changes.removed) {
      this.#byIndex.delete(account.index);
      this.services.dropAccount(account);
    }
    this.services.forgetExports();
    for (const account of [...changes.added, ...changes.rerouted]) {
      this.renew(account);
    }
    const renewed = new Set(changes.withOtherStreamImports);
    for (const slot of slots) {
      this.#renewShadows(slot, renewed);
    }
    for (const account of renewed) {
      this.#notify(account);
    }
  }

  /**
   * Calls `onChanged` whenever the account's imports or mappings may have changed, before a removed
   * exporter is closed.
   */
  watch(account: Account, onChanged: () => void): Disposable {
    const watchers = this.#watchers.get(account) ?? new Set();
    this.#watchers.set(account, watchers.add(onChanged));
    return {
      [Symbol.dispose]: (): void => {
        if (watchers.delete(onChanged) && watchers.size === 0) {
          this.#watchers.delete(account);
        }
      },
    };
  }

  #notify(account: Account): void {
    for (const onChanged of this.#watchers.get(account) ?? []) {
      onChanged();
    }
  }

  /** Rebuilds the account's mappings and service imports from its current definition. */
  renew(account: Account): void {
    if (account.isOpen) {
      this.#byIndex.set(account.index, account);
      this.services.close(account);
      this.#mapSubjects(account);
      this.services.open(account);
      this.#notify(account);
    }
  }

  /** Routes requests of `account` on `local` to `remote` in the system account. */
  addSystemImport(account: string, local: string, remote: string, sharesRequester: boolean): void {
    const importer = this.#registry.find(account);
    const { system } = this.#registry;
    if (importer?.isOpen && system !== null) {
      this.services.addSystemImport(importer, system, local, remote, sharesRequester);
    }
  }

  /** Abandons all pending responses, at shutdown. */
  stop(): void {
    this.services.pending.stop();
  }

  // --- calls from sessions

  hasStreamImports(account: AccountIndex): boolean {
    return (this.#accountAt(account)?.streamImports.length ?? 0) > 0;
  }

  addShadows(primary: SubscriptionRef, account: AccountIndex, subject: string): void {
    const imports = this.#accountAt(account)?.streamImports ?? [];
    for (const shadowSpec of shadowsFor(subject, imports)) {
      const exporter = this.#registry.find(shadowSpec.exporter);
      if (exporter?.isOpen) {
        const { show } = shadowSpec;
        this.#fabric.addShadow(primary, exporter.index, shadowSpec.subject, show);
      }
    }
  }

  /**
   * Returns the shadow subscriptions that an internal subscription needs. The caller creates them.
   */
  internalShadows(account: AccountIndex, subject: string): readonly InternalShadow[] {
    const imports = this.#accountAt(account)?.streamImports ?? [];
    if (imports.length === 0) {
      return [];
    }
    return shadowsFor(subject, imports).flatMap((shadowSpec) => {
      const exporter = this.#registry.find(shadowSpec.exporter);
      return exporter?.isOpen ? [{ account: exporter.index, shadowSpec }] : [];
    });
  }

  publishMapped(slot: SlotIndex, account: AccountIndex, subject: string): number {
    const publisher = this.#accountAt(account);
    this.#lastMappedSubject = publisher === null ? subject : this.mappedSubject(publisher, subject);
    return this.#fabric.publishMapped(slot, this.#lastMappedSubject);
  }

  get lastMappedSubject(): string {
    return this.#lastMappedSubject;
  }

  mappedSubject(account: Account, subject: string): string {
    return mappedSubject(account, subject, this.services.clusterName) ?? nowhere;
  }

  // --- calls from message traces

  /**
   * Returns the import that a shadow subscription in this account belongs to, or null if it no
   * longer exists.
   */
  shadowOf(
    { slot, sid, subject }: Pick<SubscriptionDetail, "slot" | "sid" | "subject">,
    exporter: Account,
  ): ShadowSpec | null {
    const primary = this.#fabric.findSubscription(slot, sid);
    if (primary === 0) {
      return null;
    }
    const wanted = this.#fabric.describe(primary);
    const imports = this.#accountAt(wanted.account)?.streamImports ?? [];
    const shadowSpecs = shadowsFor(wanted.subject, imports);
    const isSame = (one: ShadowSpec): boolean =>
      one.exporter === exporter.name && one.subject === subject;
    return shadowSpecs.find(isSame) ?? null;
  }

  onSlotClosing(slot: SlotIndex): void {
    this.services.onSlotClosing(slot);
  }

  #accountAt(index: AccountIndex): Account | null {
    const known = this.#byIndex.get(index);
    if (known !== undefined) {
      return known;
    }
    for (const account of this.#registry.all) {
      if (account.isOpen) {
        this.#byIndex.set(account.index, account);
      }
    }
    return this.#byIndex.get(index) ?? null;
  }

  #mapSubjects(account: Account): void {
    this.#fabric.setMappedSubjects(account.index, account.mappings.sources);
    const { restricted, confined } = redirectedSubjects(account);
    this.#fabric.setInspectedSubjects(account.index, restricted, confined);
    this.#fabric.setTracesParents(account.index, account.options.messageTrace !== null);
  }

  #renewShadows(slot: SlotIndex, accounts: ReadonlySet<Account>): void {
    const subscriptions = this.#fabric.subscriptionsOf(slot);
    const primaries = subscriptions.filter(({ isShadow }) => !isShadow);
    const [first] = primaries;
    // A link's interest has no sid. Leaf node links renew their own shadows; routes have none.
    const account = first === undefined || first.sid === "" ? null : this.#accountAt(first.account);
    if (account === null || !accounts.has(account)) {
      return;
    }
    for (const { ref, isShadow } of subscriptions) {
      if (isShadow) {
        this.#fabric.unsubscribe(ref);
      }
    }
    for (const { ref, subject } of primaries) {
      this.addShadows(ref, account.index, subject);
    }
  }
}
