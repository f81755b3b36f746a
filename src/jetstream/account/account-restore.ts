// A stream of an account while it is filled from a backup. Its name is taken; it is not served, and not described on disk,
// before all of it is durable.

import type { OnStream } from "../api/api-context.ts";
import type { RestoredConsumer, StreamRestore } from "../api/backup/stream-restore.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import type { MessageStore } from "../store/message-store.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import { type AccountResources, resourcesExceeded } from "../tenancy.ts";
import { reasonOf } from "./account-stores.ts";
import type { AccountStream } from "./account-stream.ts";

/** What the account does for it. */
export interface RestoreHooks {
  /** Whether no other stream has taken its subjects meanwhile. */
  readonly isFree: () => boolean;
  /** Puts it among the account's streams. Throws when it cannot. */
  readonly host: (createdNanos: bigint, store: MessageStore) => AccountStream;
  /** Makes it lasting. */
  readonly describe: (hosted: AccountStream, onDone: (failure: string | null) => void) => void;
  /** Takes it from the account's streams again, with all it has on disk. */
  readonly drop: (hosted: AccountStream, onDone: () => void) => void;
}

export interface AccountRestoreDeps extends RestoreHooks {
  readonly config: StreamConfig;
  /** Selects the tier whose limits apply: a cluster restores one replica first and adds the others afterwards. */
  readonly tierReplicas: number;
  readonly store: MessageStore;
  readonly resources: AccountResources;
  readonly maxPayload: number;
  readonly nowNanos: bigint;
  readonly sha256: (bytes: Uint8Array) => Uint8Array;
  /** Closes the store that no stream was made of, which is done when it resolves, and removes its files. */
  readonly discard: (onDone: () => void) => Promise<void>;
  /** It is hosted, or nothing is left of it. Once. */
  readonly onEnd: (hosted: AccountStream | null) => void;
}

export class AccountRestore implements StreamRestore {
  readonly config: StreamConfig;
  readonly store: MessageStore;
  readonly maxPayload: number;
  createdNanos: bigint | null = null;
  readonly #deps: AccountRestoreDeps;
  readonly #consumers: RestoredConsumer[] = [];
  /** Resolves when its store is closed; null: it is not abandoned. */
  #abandoned: Promise<void> | null = null;
  #isHosted = false;

  constructor(deps: AccountRestoreDeps) {
    this.config = deps.config;
    this.store = deps.store;
    this.maxPayload = deps.maxPayload;
    this.#deps = deps;
  }

  addConsumer(consumer: RestoredConsumer): void {
    this.#consumers.push(consumer);
  }

  refusal(): ApiError | null {
    const { resources, config, store } = this.#deps;
    if (this.#abandoned !== null) {
      return apiErrors.streamNotFound;
    }
    const { storage } = config;
    const { server } = resources;
    const { bytes } = store.state;
    const max = resources.maxOf(storage, this.#deps.tierReplicas);
    const isTooMuch =
      (max >= 0 && resources.used[storage] + bytes > max) ||
      server.used[storage] + bytes > server.max[storage];
    if (store.failure !== null) {
      return apiErrors.streamStoreFailed(store.failure);
    }
    return isTooMuch ? resourcesExceeded(storage) : null;
  }

  sha256(bytes: Uint8Array): Uint8Array {
    return this.#deps.sha256(bytes);
  }

  finish(onDone: OnStream): void {
    this.#whenDurable((failure) => {
      if (failure !== null) {
        this.abandon();
        onDone(apiErrors.streamStoreFailed(failure), null);
        return;
      }
      if (this.#abandoned !== null) {
        onDone(apiErrors.streamNotFound, null);
        return;
      }
      if (!this.#deps.isFree()) {
        this.abandon();
        onDone(apiErrors.streamSubjectOverlap, null);
        return;
      }
      let hosted: AccountStream;
      try {
        hosted = this.#deps.host(this.createdNanos ?? this.#deps.nowNanos, this.store);
      } catch (thrown) {
        this.abandon();
        onDone(apiErrors.streamStoreFailed(reasonOf(thrown)), null);
        return;
      }
      this.#isHosted = true;
      this.#describe(hosted, onDone);
    });
  }

  abandon(): void {
    if (!this.#isHosted) {
      this.#abandoned ??= this.#deps.discard(() => this.#deps.onEnd(null));
    }
  }

  /** Once it is one of the account's streams it is closed with them. */
  async close(): Promise<void> {
    this.abandon();
    await this.#abandoned;
  }

  #whenDurable(onDone: (failure: string | null) => void): void {
    const { store } = this.#deps;
    const ticket = store.written;
    const check = (): void => {
      if (store.durable >= ticket || store.failure !== null) {
        store.onDurable = ignore;
        store.onFailed = ignore;
        onDone(store.failure);
      }
    };
    store.onDurable = check;
    store.onFailed = check;
    check();
  }

  #describe(hosted: AccountStream, onDone: OnStream): void {
    this.#deps.describe(hosted, (failure) => {
      if (failure === null) {
        this.#restoreConsumers(hosted, onDone);
      } else {
        this.#fail(hosted, apiErrors.streamStoreFailed(failure), onDone);
      }
    });
  }

  #restoreConsumers(hosted: AccountStream, onDone: OnStream): void {
    const consumer = this.#consumers.shift();
    if (consumer === undefined) {
      hosted.stream?.reconcile();
      hosted.start();
      this.#deps.onEnd(hosted);
      onDone(null, hosted);
      return;
    }
    hosted.hosted.restore(consumer, (failure) => {
      if (failure === null) {
        this.#restoreConsumers(hosted, onDone);
      } else {
        this.#fail(hosted, failure, onDone);
      }
    });
  }

  #fail(hosted: AccountStream, failure: ApiError, onDone: OnStream): void {
    this.#deps.drop(hosted, () => this.#deps.onEnd(null));
    onDone(failure, null);
  }
}

function ignore(): void {
  // The stream listens from now on.
}
