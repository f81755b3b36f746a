// Holds the server's internal clients, one per account, created on first use.

import type { Account } from "../accounts/account.ts";
import type { AccountIndex } from "../wasm/fabric.ts";
import type { InternalShadowsOf } from "./imports/internal-subscription.ts";
import { InternalClient, type InternalDelivery } from "./internal-client.ts";

export class InternalClients {
  readonly #delivery: InternalDelivery;
  readonly #shadowsOf: InternalShadowsOf;
  readonly #clients: Map<AccountIndex, InternalClient> = new Map();

  constructor(delivery: InternalDelivery, shadowsOf: InternalShadowsOf) {
    this.#delivery = delivery;
    this.#shadowsOf = shadowsOf;
  }

  of(account: AccountIndex): InternalClient {
    let client = this.#clients.get(account);
    if (client === undefined) {
      client = new InternalClient(this.#delivery, account, this.#shadowsOf);
      this.#clients.set(account, client);
    }
    return client;
  }

  /** Call this before the account is closed in the fabric. */
  close(account: AccountIndex): void {
    this.#delivery.interests.closeAccount(account);
    this.#clients.get(account)?.[Symbol.dispose]();
    this.#clients.delete(account);
  }

  /** Call this after the stream imports of these accounts changed. */
  renewShadows(accounts: readonly Account[]): void {
    for (const { index } of accounts) {
      this.#clients.get(index)?.renewShadows();
    }
  }
}
