// Tracks the accounts that have dedicated routes: the system account, the configured ones, and
// those that another server gave dedicated routes at run time.

import type { Account } from "../../accounts/account.ts";
import type { AccountRegistry } from "../../accounts/account-registry.ts";
import type { ClusterOptions } from "../../config/options/cluster-options.ts";
import type { Fabric } from "../../wasm/fabric.ts";
import { noSlot } from "../../wasm/fabric-handles.ts";
import type { RouteSession } from "./route-session.ts";

export interface DedicatedAccountsDeps {
  readonly fabric: Fabric;
  readonly accounts: AccountRegistry;
  readonly options: () => ClusterOptions;
}

export class DedicatedAccounts {
  readonly #deps: DedicatedAccountsDeps;
  readonly #moved: Set<string> = new Set();

  constructor(deps: DedicatedAccountsDeps) {
    this.#deps = deps;
  }

  /** Empty if route pooling is disabled. */
  get names(): readonly string[] {
    const { accounts, options } = this.#deps;
    const { poolSize, accounts: configured } = options();
    const system = accounts.system?.name;
    const names = [...configured, ...this.#moved, ...(system === undefined ? [] : [system])];
    return poolSize > 0 ? [...new Set(names)] : [];
  }

  has({ name }: Account): boolean {
    return this.names.includes(name);
  }

  /** Resets the set to the current configuration. */
  apply(): void {
    this.#moved.clear();
    for (const account of this.#deps.accounts.all) {
      if (account.isOpen) {
        this.#deps.fabric.links.setDedicatedRoute(account.index, this.has(account));
      }
    }
  }

  /**
   * Gives an account dedicated routes, and removes the interest received for it over the shared
   * ones.
   */
  move(name: string, shared: readonly RouteSession[]): void {
    const { accounts, fabric } = this.#deps;
    this.#moved.add(name);
    const account = accounts.find(name);
    if (!account?.isOpen) {
      return;
    }
    fabric.links.setDedicatedRoute(account.index, true);
    const slots = new Set(shared.map(({ connection }) => connection.slot));
    const subscriptions = [...fabric.subscriptionsIn(account.index, Number.POSITIVE_INFINITY)];
    for (const { ref, slot } of subscriptions) {
      if (slot !== noSlot && slots.has(slot)) {
        fabric.unsubscribe(ref);
      }
    }
  }
}
