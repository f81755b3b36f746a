// The streams of an account that are being restored: begun, and given up when the account is closed.

import type { Advisories } from "../advisories.ts";
import type { StreamRestore } from "../api/backup/stream-restore.ts";
import type { OnChange } from "../api/stream-catalog.ts";
import { apiErrors } from "../api-error.ts";
import type { MessageStore } from "../store/message-store.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import type { AccountResources } from "../tenancy.ts";
import type { AccountDeps } from "./account-deps.ts";
import { AccountRestore, type RestoreHooks } from "./account-restore.ts";
import { discardStore, openStore, reasonOf } from "./account-stores.ts";
import type { AccountStream } from "./account-stream.ts";

export type OnRestore = OnChange<StreamRestore>;

export interface RestoreOrder extends RestoreHooks {
  readonly tierReplicas: number;
  /** The name is free for others, or the stream's own. */
  readonly onEnd: () => void;
}

export class AccountRestores {
  readonly #account: string;
  readonly #deps: AccountDeps;
  readonly #resources: AccountResources;
  readonly #advisories: Advisories;
  readonly #all: Set<AccountRestore> = new Set();

  constructor(
    account: string,
    deps: AccountDeps,
    resources: AccountResources,
    advisories: Advisories,
  ) {
    this.#account = account;
    this.#deps = deps;
    this.#resources = resources;
    this.#advisories = advisories;
  }

  /** The configuration is checked, and the name is free. */
  begin(config: StreamConfig, order: RestoreOrder, onReady: OnRestore): void {
    const { stores, clock, sha256, settings } = this.#deps;
    let store: MessageStore;
    try {
      store = openStore(stores, this.#account, config);
    } catch (failure) {
      order.onEnd();
      onReady({ kind: "refused", error: apiErrors.streamStoreFailed(reasonOf(failure)) });
      return;
    }
    const { isFree, host, describe, drop } = order;
    const restore = new AccountRestore({
      config,
      tierReplicas: order.tierReplicas,
      store,
      resources: this.#resources,
      maxPayload: settings.stream.maxPayload,
      nowNanos: clock.wallNanos(),
      sha256,
      isFree,
      host,
      describe,
      drop,
      discard: (onDone) => discardStore(stores, this.#account, config, store, onDone),
      onEnd: (hosted) => {
        this.#ended(restore, hosted);
        order.onEnd();
      },
    });
    this.#all.add(restore);
    onReady({ kind: "done", value: restore });
  }

  /** None takes anything more, and their stores are closed, when it resolves. */
  async close(): Promise<void> {
    await Promise.all([...this.#all].map((restore) => restore.close()));
  }

  #ended(restore: AccountRestore, hosted: AccountStream | null): void {
    this.#all.delete(restore);
    if (hosted !== null) {
      this.#advisories.stream(restore.config.name, "create");
    }
  }
}
