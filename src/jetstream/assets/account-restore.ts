// Manages a stream while it is restored from a backup. Its name is taken, but it is neither served
// nor recorded on disk until all of its messages are durable.

import { trampoline } from "../../base/lists.ts";
import { messageOf } from "../../base/server-error.ts";
import { inheritedCreationNanos } from "../../protocol/migration-copy.ts";
import { shortageText } from "../../storage/space/reserve-size.ts";
import type { OnStream, StreamRestore } from "../api/api-context.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import type { NatsHash } from "../backup/message-block.ts";
import type { RestoredConsumer } from "../backup/restored-messages.ts";
import { resourcesExceeded } from "../resources.ts";
import type { MessageStore } from "../store/message-store.ts";
import { localBytesOf } from "../store/store-tier.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import { decodeOrigins } from "../stream/source/origin-journal.ts";
import type { AccountDeps } from "./account-deps.ts";
import type { AccountStream } from "./account-stream.ts";
import type { HostAccount, StreamHost } from "./stream-host.ts";

export interface RestoreOptions {
  /**
   * Selects the tier whose limits apply: a cluster restores one replica first and adds the others
   * afterwards.
   */
  readonly tierReplicas: number;
  /** Called once, when the stream runs or nothing is left of it. */
  readonly onEnd: (isRestored: boolean) => void;
  /** What remains to be done with the running stream before the client gets its reply. */
  readonly complete?: (local: AccountStream, onDone: OnStream) => void;
}

export class AccountRestore implements StreamRestore {
  readonly config: StreamConfig;
  readonly store: MessageStore;
  readonly maxPayload: number;
  createdNanos: bigint | null = null;
  readonly consumers: RestoredConsumer[] = [];
  origins: Uint8Array = new Uint8Array(0);
  sourcesStartMicros = 0;
  expectedBytes = 0;
  onPersisted: () => string | null = () => null;
  onRemoved: () => void = () => undefined;
  readonly #account: HostAccount & { readonly host: StreamHost };
  readonly #deps: AccountDeps;
  readonly #options: RestoreOptions;
  readonly #startNanos: bigint;
  /** Null unless the restore was abandoned; then resolves when the store is closed. */
  #abandoned: Promise<void> | null = null;
  /** Set once the account lists the stream, which then owns the store. */
  #isOpened = false;

  constructor(
    account: HostAccount & { readonly host: StreamHost },
    deps: AccountDeps,
    config: StreamConfig,
    store: MessageStore,
    options: RestoreOptions,
  ) {
    this.config = config;
    this.store = store;
    this.maxPayload = deps.settings.stream.maxPayload;
    this.#account = account;
    this.#deps = deps;
    this.#options = options;
    this.#startNanos = deps.clock.wallNanos();
  }

  addConsumer(consumer: RestoredConsumer): void {
    this.consumers.push(consumer);
  }

  refusal(): ApiError | null {
    const { config, store } = this;
    const { resources } = this.#account;
    if (this.#abandoned !== null) {
      return apiErrors.streamNotFound;
    }
    const { storage } = config;
    const { server } = resources;
    const bytes = localBytesOf(store);
    const max = resources.maxOf(storage, this.#options.tierReplicas);
    // In a cluster, another server can take the restore, but only before the transfer has begun.
    const isForeseen = this.#options.complete !== undefined && config.compression === "none";
    const finalBytes = Math.max(bytes, isForeseen ? this.expectedBytes : 0);
    const isTooMuch =
      (max >= 0 && resources.used[storage] + bytes > max) ||
      server.used[storage] + finalBytes > server.max[storage];
    if (store.failure !== null) {
      return apiErrors.streamStoreFailed(store.failure);
    }
    return isTooMuch ? resourcesExceeded(storage) : this.#diskRefusal(bytes);
  }

  /** The size of a compressed stream is unknown until its messages are stored. */
  #diskRefusal(storedBytes: number): ApiError | null {
    const { space, diskBytes = 0 } = this.store;
    if (space === undefined) {
      return null;
    }
    const roomBytes = space.roomBytes - space.copyBytes;
    const restBytes = Math.max(this.expectedBytes - storedBytes, 1);
    if (roomBytes >= (this.config.compression === "none" ? restBytes : 1)) {
      return null;
    }
    const error = apiErrors.storageResourcesExceeded;
    const shortage = shortageText(diskBytes + restBytes, diskBytes + roomBytes);
    return { ...error, description: `${error.description}: the restore ${shortage}` };
  }

  natsHashOf(name: string): NatsHash {
    return this.#deps.natsHashOf(name);
  }

  finish(onDone: OnStream): void {
    this.#whenDurable((failure) => {
      const error = failure === null ? this.#open(onDone) : apiErrors.streamStoreFailed(failure);
      if (error !== null) {
        this.abandon();
        onDone(error, null);
      }
    });
  }

  /**
   * Opens the stream on the restored store. Either returns an error at once, or returns null and
   * calls `onDone` later.
   */
  #open(onDone: OnStream): ApiError | null {
    const { host } = this.#account;
    if (this.#abandoned !== null) {
      return apiErrors.streamNotFound;
    }
    if (host.claims.overlaps(this.config)) {
      return apiErrors.streamSubjectOverlap;
    }
    const createdNanos =
      this.createdNanos ?? inheritedCreationNanos(this.config.metadata) ?? this.#startNanos;
    const description = { config: this.config, createdNanos };
    let local: AccountStream;
    try {
      local = host.open(description, this.store);
    } catch (failure) {
      return apiErrors.streamStoreFailed(messageOf(failure));
    }
    this.#isOpened = true;
    local.consumerSet.isRestoring = true;
    if (this.origins.length > 0) {
      local.stream?.origins.restored(decodeOrigins(this.origins));
    } else if (this.sourcesStartMicros > 0) {
      local.stream?.origins.restoredWithoutPositions(this.sourcesStartMicros);
    }
    host.persist(description, (failure) => {
      const reason = failure ?? this.onPersisted();
      if (reason !== null) {
        this.#fail(local, apiErrors.streamStoreFailed(reason), onDone);
      } else if (local.stream !== null) {
        local.stream.origins.whenDurable(() => this.#restoreConsumers(local, onDone));
      } else {
        this.#restoreConsumers(local, onDone);
      }
    });
    return null;
  }

  abandon(): void {
    if (!this.#isOpened) {
      const location = { account: this.#account.name, stream: this.config.name };
      const remove = (): void => this.#deps.stores.removeStream(location, () => this.#removed());
      this.#abandoned ??= this.store.close().then(remove, remove);
    }
  }

  /**
   * Abandons an unfinished restore. A stream that the account already lists is closed with the
   * account's other streams.
   */
  async close(): Promise<void> {
    this.abandon();
    await this.#abandoned;
  }

  #whenDurable(onDone: (failure: string | null) => void): void {
    const { store } = this;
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

  #restoreConsumers(local: AccountStream, onDone: OnStream): void {
    // Each consumer serves its clients as soon as it is restored.
    local.stream?.suspendRetention();
    const restoreNext = trampoline(() => {
      const consumer = this.consumers.shift();
      if (consumer === undefined) {
        this.#start(local, onDone);
      } else {
        local.consumerSet.restore(consumer, this.#options.tierReplicas, (error) =>
          error === null ? restoreNext() : this.#fail(local, error, onDone),
        );
      }
    });
    restoreNext();
  }

  #start(local: AccountStream, onDone: OnStream): void {
    local.consumerSet.isRestoring = false;
    local.stream?.resumeRetention();
    if (this.store.state.lastSequence === 0) {
      // This sets its first sequence to 1.
      local.stream?.purgeNow({ filter: "", sequence: 0, keep: 0 });
    }
    local.start();
    const { onEnd, complete } = this.#options;
    this.#account.advisories.stream(local.name, "create");
    onEnd(true);
    if (complete === undefined) {
      onDone(null, local);
    } else {
      complete(local, onDone);
    }
  }

  #fail(local: AccountStream, failure: ApiError, onDone: OnStream): void {
    this.#account.host.erase(local, () => this.#removed());
    onDone(failure, null);
  }

  #removed(): void {
    this.onRemoved();
    this.#options.onEnd(false);
  }
}

function ignore(): void {
  // The stream installs its own callbacks when it takes over the store.
}
