// Keeps a stream's files from getting ahead of its synced Raft log. With write caching, a leader applies entries that its journal has
// not synced yet. A power failure can take those from every log, so their effects stay in memory until the journal has caught up.

import { TicketQueue } from "../../base/ticket-queue.ts";
import type { ReplicaGroup } from "../../replication/replica-group.ts";
import type {
  CommittedEntry,
  SnapshotSource,
  StateCaching,
} from "../../replication/replicated-state.ts";
import { usesCaching } from "../stream/config/caching-config.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import type { Stream } from "../stream/stream.ts";
import { entryKind, isConfiguration, isErasure, isOfTier } from "./entry-layout.ts";

/** A leader that has been ahead of its journal for this many bytes or seconds waits for it once, so that it can write its files. */
const maxAheadBytes = 4 * 1024 * 1024;
const maxAheadSeconds = 5;
/** When the journal catches up by itself, fewer bytes than this are left for the store's next periodic write. */
const minWriteBytes = 256 * 1024;

interface CachingReplica {
  readonly stream: Stream;
  readonly group: ReplicaGroup | null;
}

export class WriteCaching implements StateCaching {
  aheadIndex = 0;
  readonly #replica: CachingReplica;
  /** The configuration from which `#isConfigured` was computed. */
  #config: StreamConfig | null = null;
  #isConfigured = false;
  /** Counted since this class last had the files written. */
  #aheadBytes = 0;
  #aheadSeconds = 0;
  #isWriteAwaited = false;
  #openSnapshots = 0;
  /** Callbacks by the log index that must be synced first. */
  readonly #waiting: TicketQueue<() => void> = new TicketQueue();

  constructor(replica: CachingReplica) {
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

  /** An erasure, which purges the log, needs several writes in a row. */
  get mayApplyAhead(): boolean {
    const { stream, group } = this.#replica;
    return (
      stream.isAlive && !this.#isWriteDue && this.#openSnapshots === 0 && !group?.purge.isPending
    );
  }

  get #isWriteDue(): boolean {
    return (
      this.#isWriteAwaited ||
      this.#aheadBytes >= maxAheadBytes ||
      this.#aheadSeconds >= maxAheadSeconds
    );
  }

  covers(entry: Uint8Array): boolean {
    return !(
      isConfiguration(entry) ||
      isErasure(entry) ||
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
    if (index >= this.aheadIndex) {
      this.#resumeWrites();
    }
    for (const onStored of this.#waiting.takeUpTo(index)) {
      onStored();
    }
  }

  #resumeWrites(): void {
    const { store, ids } = this.#replica.stream;
    const writesNow =
      this.#isWriteDue || this.#aheadBytes >= minWriteBytes || this.#aheadSeconds > 0;
    this.aheadIndex = 0;
    this.#isWriteAwaited = false;
    this.#aheadSeconds = 0;
    this.#aheadBytes = writesNow ? 0 : this.#aheadBytes;
    if (store.failure === null) {
      ids.gone?.resumeWrites();
      store.resumeWrites?.(writesNow);
    }
  }

  /** Has the group store a change of mode now, and not only with the next message. */
  configured(): void {
    const { group } = this.#replica;
    if (this.isWanted !== (group?.saved.state.isCaching === true)) {
      group?.wantFlush();
    }
  }

  /** Called once a second. */
  maintain(): void {
    this.#aheadSeconds += this.aheadIndex > 0 ? 1 : 0;
    this.#replica.group?.cache.age();
  }

  /** Calls back once the entries that were applied so far are synced, unless the stream is closed first. More may be applied meanwhile. */
  whenStored(onStored: () => void): void {
    if (this.aheadIndex === 0) {
      onStored();
    } else {
      this.#waiting.add(this.aheadIndex, () => this.#replica.stream.isAlive && onStored());
    }
  }

  /** Like `whenStored`, but nothing more is applied ahead, so the callback may write the stream's files. */
  whenWritable(onWritable: () => void): void {
    this.#isWriteAwaited = this.aheadIndex > 0;
    this.whenStored(onWritable);
  }

  /** The receiver writes a snapshot to its files, so the snapshot must reflect only synced entries. */
  restrict(snapshot: SnapshotSource): SnapshotSource {
    let isOpen = true;
    const end = (): null => {
      this.#openSnapshots -= isOpen ? 1 : 0;
      isOpen = false;
      return null;
    };
    this.#openSnapshots++;
    return {
      isWaiting: () => isOpen && this.aheadIndex > 0,
      next: () => snapshot.next() ?? end(),
      get isBroken() {
        return snapshot.isBroken === true;
      },
      get remaining() {
        return snapshot.remaining ?? 0;
      },
      close: () => {
        end();
        snapshot.close();
      },
    };
  }

  reportPossibleLoss(): void {
    const { account, name, store, log } = this.#replica.stream;
    log.warn(
      `JetStream stream '${account} > ${name}': a quorum of its replicas failed with write caching on; acknowledged messages after sequence ${store.state.lastSequence} and the latest consumer changes may be lost`,
    );
  }
}
