// What imports and mappings add to the path of an account's clients, as one: it answers the requests of the sessions for
// accounts that the broker opened. It knows no connection beyond its slot.

import type { Account } from "../../accounts/account.ts";
import type { AccountChanges, AccountRegistry } from "../../accounts/account-registry.ts";
import { byteTextOf, readableText } from "../../base/byte-text.ts";
import type {
  AccountIndex,
  Fabric,
  SlotIndex,
  SubscriptionDetail,
  SubscriptionRef,
} from "../../wasm/fabric.ts";
import { mappedSubject, nowhere } from "../session/mapped-publish.ts";
import type { ImportRouting } from "./import-routing.ts";
import type { InternalShadow } from "./internal-subscription.ts";
import { type ServiceDeps, ServiceImports } from "./service-imports.ts";
import { type ShadowSpec, shadowsFor } from "./stream-imports.ts";

export type ImportDeps = Omit<ServiceDeps, "accountNamed" | "isSystem">;

export class AccountImports implements ImportRouting {
  readonly services: ServiceImports;
  readonly #fabric: Fabric;
  readonly #registry: AccountRegistry;
  /** Filled when an index is asked for that is not there yet. */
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

  /** To be called once, when all accounts stand in the fabric and nobody is connected. */
  openAll(): void {
    for (const account of this.#registry.all) {
      this.#mapSubjects(account);
      this.services.open(account);
    }
  }

  /**
   * What changed in the registry. Added accounts stand in the fabric already, removed ones still do and have no
   * connections any more; the broker takes them out afterwards. `slots` are those of all connections that may have
   * subscriptions with other shadow subscriptions. System imports stay; added accounts need theirs.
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

  /** Calls `onChanged` whenever the account's imports or mappings may have changed, before a removed exporter is closed. */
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

  /** What the account maps, and the services it takes, are as it says now, whatever they were before. */
  renew(account: Account): void {
    if (account.isOpen) {
      this.#byIndex.set(account.index, account);
      this.services.close(account);
      this.#mapSubjects(account);
      this.services.open(account);
      this.#notify(account);
    }
  }

  /** Requests of `account` on `local` go to `remote` in the system account. */
  addSystemImport(account: string, local: string, remote: string, sharesRequester: boolean): void {
    const importer = this.#registry.find(account);
    const { system } = this.#registry;
    if (importer?.isOpen && system !== null) {
      this.services.addSystemImport(importer, system, local, remote, sharesRequester);
    }
  }

  /** The server stops: what awaits an answer is forgotten. */
  stop(): void {
    this.services.pending.stop();
  }

  // --- the requests of sessions

  hasStreamImports(account: AccountIndex): boolean {
    return (this.#accountAt(account)?.streamImports.length ?? 0) > 0;
  }

  addShadows(primary: SubscriptionRef, account: AccountIndex, subject: string): void {
    const imports = this.#accountAt(account)?.streamImports ?? [];
    for (const shadowSpec of shadowsFor(subject, imports)) {
      const exporter = this.#registry.find(shadowSpec.exporter);
      if (exporter?.isOpen) {
        const show = shadowSpec.show === null ? null : byteTextOf(shadowSpec.show);
        this.#fabric.addShadow(primary, exporter.index, byteTextOf(shadowSpec.subject), show);
      }
    }
  }

  /** The same for a subscription from inside the server, which adds them itself. */
  internalShadows(account: AccountIndex, subject: string): readonly InternalShadow[] {
    const imports = this.#accountAt(account)?.streamImports ?? [];
    if (imports.length === 0) {
      return [];
    }
    const found: InternalShadow[] = [];
    for (const shadowSpec of shadowsFor(readableText(subject), imports)) {
      const exporter = this.#registry.find(shadowSpec.exporter);
      if (exporter?.isOpen) {
        found.push({ account: exporter.index, shadowSpec });
      }
    }
    return found;
  }

  publishMapped(slot: SlotIndex, account: AccountIndex, subject: string): number {
    const publisher = this.#accountAt(account);
    this.#lastMappedSubject = publisher === null ? subject : this.mappedSubject(publisher, subject);
    return this.#fabric.publishMapped(slot, this.#lastMappedSubject);
  }

  get lastMappedSubject(): string {
    return this.#lastMappedSubject;
  }

  // --- the requests of traces

  mappedSubject(account: Account, subject: string): string {
    return mappedSubject(account, subject, this.services.clusterName) ?? nowhere;
  }

  /** The import behind a shadow subscription in this account; null when it is none any more. */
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
    const shadowSpecs = shadowsFor(readableText(wanted.subject), imports);
    const isSame = (one: ShadowSpec): boolean =>
      one.exporter === exporter.name && byteTextOf(one.subject) === subject;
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
    this.#fabric.setMappedSubjects(account.index, account.mappings.sources.map(byteTextOf));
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
