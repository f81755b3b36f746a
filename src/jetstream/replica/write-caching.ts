// Keeps a stream's files from getting ahead of its synced Raft log. With write caching, a replica
// applies entries that its journal has not synced yet. A power failure can take those from every
// log, so their effects stay in memory until the journal has synced them.

import { TicketQueue } from "../../base/ticket-queue.ts";
import type { ReplicaGroup } from "../../replication/replica-group.ts";
import type { CommittedEntry, StateCaching } from "../../replication/replicated-state.ts";
import { usesCaching } from "../stream/config/caching-config.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import type { Stream } from "../stream/stream.ts";
import type { Definitions } from "./kept-definitions.ts";
import { entryKind, isConfiguration, isErasure, isOfTier } from "./log/entry-layout.ts";

/** Fewer bytes than this are left for a periodic write. */
const minWriteBytes = 256 * 1024;

interface CachingReplica {
  readonly stream: Stream;
  readonly isVolatile: boolean;
  readonly group: ReplicaGroup | null;
}

export class WriteCaching implements StateCaching {
  aheadIndex = 0;
  readonly blankRank: number;
  readonly startsEmpty: boolean;
  readonly #replica: CachingReplica;
  /** The configuration from which `#isConfigured` was computed. */
  #config: StreamConfig | null = null;
  #isConfigured = false;
  /** Counted since this class last had the files written. */
  #aheadBytes = 0;
  #aheadSeconds = 0;
  /** Callbacks by the log index that must be synced first. */
  readonly #waiting: TicketQueue<() => void> = new TicketQueue();

  constructor(replica: CachingReplica, definitions: Definitions | null) {
    this.blankRank = definitions?.recency ?? 0;
    this.startsEmpty = definitions !== null;
    this.#replica = replica;
  }

  get isWanted(): boolean {
    const { config, settings, store } = this.#replica.stream;
    if (config !== this.#config) {
      this.#config = config;
      this.#isConfigured = usesCaching(config, settings.cachesWrites);
    }
    return this.#isConfigured && !store.tier?.archive;
  }

  /**
   * The configuration does not show whether the peers are volatile, because each of them decides
   * that when it starts.
   */
  get isDiscardable(): boolean {
    const { stream, isVolatile } = this.#replica;
    return stream.config.storage === "memory" && !isVolatile;
  }

  /** An erasure, which purges the log, needs several writes in a row. */
  get mayApplyAhead(): boolean {
    const { stream, group } = this.#replica;
    return stream.isAlive && !group?.purge.isPending;
  }

  covers(entry: Uint8Array): boolean {
    return !(
      isConfiguration(entry) ||
      isErasure(entry) ||
      Boolean(this.#replica.stream.store.tier?.archive) ||
      isOfTier(entry) ||
      entry[1] === entryKind.origins
    );
  }

  applyingAhead(entries: readonly CommittedEntry[], index: number): void {
    if (this.aheadIndex === 0) {
      const { store, ids } = this.#replica.stream;
      store.suspendWrites?.();
      ids.gone?.suspendWrites();
    }
    this.aheadIndex = index;
    for (const { bytes } of entries) {
      this.#aheadBytes += bytes.length;
    }
  }

  stored(index: number): void {
    if (this.aheadIndex === 0) {
      return;
    }
    // A callback may add another one that is due at once.
    for (let due = this.#waiting.takeFirst(index); due; due = this.#waiting.takeFirst(index)) {
      due();
    }
    const isWriteDue = this.#aheadBytes >= minWriteBytes || this.#aheadSeconds > 0;
    if (index >= this.aheadIndex) {
      this.#resumeWrites(isWriteDue);
    } else if (isWriteDue) {
      this.writeWhenStored();
    }
  }

  /**
   * Has the store's changes so far written as soon as the journal allows. Under load, the journal
   * never catches up completely.
   */
  writeWhenStored(): void {
    const write = this.aheadIndex === 0 ? undefined : this.#replica.stream.store.closeBatch?.();
    this.#aheadBytes = 0;
    this.#aheadSeconds = 0;
    if (write !== undefined) {
      this.#waiting.add(this.aheadIndex, write);
    }
  }

  #resumeWrites(writesNow: boolean): void {
    const { store, ids } = this.#replica.stream;
    this.aheadIndex = 0;
    this.#aheadSeconds = 0;
    this.#aheadBytes = writesNow ? 0 : this.#aheadBytes;
    if (store.failure === null) {
      ids.gone?.resumeWrites();
      store.resumeWrites?.(writesNow);
    }
  }

  /** Has the group store a change of mode now, and not only with the next message. */
  configured(): void {
    const { group, stream, isVolatile } = this.#replica;
    if (
      isVolatile &&
      !this.isWanted &&
      group?.saved.state.isCaching === true &&
      group.hasCaughtUp
    ) {
      stream.log.warn(
        `JetStream stream '${stream.account} > ${stream.name}': write caching is off, but this replica keeps its messages only in memory until the server restarts`,
      );
    }
    if (this.isWanted !== (group?.saved.state.isCaching === true)) {
      group?.wantFlush();
    }
  }

  /** Called once a second. */
  maintain(): void {
    this.#aheadSeconds += this.aheadIndex > 0 ? 1 : 0;
    this.#replica.group?.cache.age();
  }

  whenStored(onStored: () => void): void {
    if (this.aheadIndex === 0) {
      onStored();
    } else {
      this.#waiting.add(this.aheadIndex, () => {
        if (this.#replica.stream.isAlive) {
          onStored();
        }
      });
    }
  }

  reportPossibleLoss(): void {
    const { account, name, store, log } = this.#replica.stream;
    log.warn(
      `JetStream stream '${account} > ${name}': a quorum of its replicas failed with write caching on; acknowledged messages after sequence ${store.state.lastSequence} and the latest consumer changes may be lost`,
    );
  }
}
