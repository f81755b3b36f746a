// Keeps a consumer's state as the log describes it, without delivering messages. It is notified of
// removals from the stream just as a running consumer is.

import type { Gradual } from "../../base/gradual.ts";
import { Pending } from "../consumer/ack/pending.ts";
import { type ConsumerConfig, feedsCopy, filtersOf } from "../consumer/config/consumer-config.ts";
import { decodeConsumerDescription } from "../consumer/config/consumer-config-json.ts";
import { Cursor } from "../consumer/cursor.ts";
import { Replay } from "../consumer/state/consumer-changes.ts";
import { ConsumerLedger } from "../consumer/state/consumer-ledger.ts";
import {
  type ConsumerActivity,
  readSnapshot,
  readSnapshotInSteps,
  type StateClock,
  snapshotOf,
} from "../consumer/state/consumer-state.ts";
import {
  applyPurge,
  applyPurgeProgress,
  applyRemoval,
  dropMissingBacklogged,
  followsPurgeProgress,
} from "../consumer/state/removals.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import type { StreamAccess } from "../stream/stream-access.ts";
import type { Backlog, StreamListener } from "../stream/stream-listener.ts";
import { consumerChange } from "./log/entry-layout.ts";

export interface ChangeWatcher {
  beforeChange(consumer: ConsumerReplica): void;
}

export class ConsumerReplica implements StreamListener {
  readonly name: string;
  filter: SubjectFilter = SubjectFilter.all;
  config: ConsumerConfig | null = null;
  /**
   * The log entry that set `config`. Encoding thousands of them for every save would stall the
   * server.
   */
  configEntry: Uint8Array | null = null;
  createdNanos = 0n;
  /**
   * The consumer is running on this server, so the running instance decides which messages are
   * still needed.
   */
  isLocalLeader = false;
  ledger: ConsumerLedger = new ConsumerLedger();
  /** When this replica applied the last delivery and acknowledgement. */
  readonly activity: ConsumerActivity = { lastDelivered: 0, lastAcknowledged: 0 };
  /** When this replica last replaced the whole state, as at the creation or a reset. */
  resetMillis = 0;
  /** The index of the last applied log entry. */
  index = 0;
  readonly #stream: StreamAccess;
  readonly #clock: StateClock;
  readonly #watchers: ReadonlySet<ChangeWatcher>;
  /**
   * Up to this sequence, only the last message of each subject is delivered. 0 if that does not
   * apply.
   */
  resume = 0;
  #listening: Disposable | null = null;
  #replay: Replay | null = null;
  #counting: Cursor | null = null;
  #pending: number | null = null;
  #maxPending = 0;

  constructor(
    name: string,
    stream: StreamAccess,
    clock: StateClock,
    watchers: ReadonlySet<ChangeWatcher>,
  ) {
    this.name = name;
    this.#watchers = watchers;
    this.#stream = stream;
    this.#clock = clock;
  }

  /** A new leader may serve a work queue's worker before it has started the consumer of a copy. */
  get isSourcing(): boolean {
    return this.config !== null && feedsCopy(this.config);
  }

  /** Encodes the state from which the consumer recovers when this server becomes the leader. */
  snapshot(includesPending = true): Uint8Array {
    return snapshotOf(
      this.ledger,
      this.#clock,
      this.resume,
      includesPending ? this.ledger.pending : new Pending(),
    );
  }

  /**
   * How many messages are still to be delivered for the first time. If counting them takes long,
   * this is the result of the previous count, and an upper bound before the first.
   */
  get pending(): number {
    if (this.#counting === null) {
      const cursor = new Cursor(this.#stream, this);
      const backlogged = this.ledger.order?.backlogged.size ?? 0;
      cursor.moveTo(this.ledger.nextInStream, this.resume);
      this.#counting = cursor;
      this.#maxPending = cursor.pending + backlogged;
      cursor.whenCounted(() => {
        this.#counting = null;
        this.#pending = cursor.pending + backlogged;
        cursor.stop();
      });
    }
    return this.#pending ?? this.#maxPending;
  }

  get hasCounted(): boolean {
    return this.#pending !== null;
  }

  /** Applies one `consumerChange`. Returns false if the bytes are malformed. */
  apply(change: number, bytes: Uint8Array): boolean {
    this.#beforeChange();
    switch (change) {
      case consumerChange.configured:
        return this.#configure(bytes);
      case consumerChange.snapshot: {
        const ledger = new ConsumerLedger();
        if (bytes.length > this.ledger.pending.size) {
          // A new leader logs about the same pending messages again. After a reset, the arrays are
          // freed instead.
          ledger.pending.reuse(this.ledger.pending);
        }
        return this.#replaceLedger(ledger, readSnapshot(ledger, bytes, this.#clock));
      }
      case consumerChange.ledger: {
        const { ledger } = this;
        const from = ledger.nextInStream;
        this.#replay ??= new Replay(ledger, this.#clock, true, this.activity);
        const isValid = this.#replay.run(bytes);
        // The leader may have added messages to the backlog whose removal was waiting for its
        // commit.
        dropMissingBacklogged(ledger, this.#stream.store, from);
        return isValid;
      }
      default:
        return false;
    }
  }

  /** Applies a `snapshot` change in steps. The former state stays in place until the last one. */
  *load(snapshot: Uint8Array): Gradual<boolean> {
    const ledger = new ConsumerLedger();
    const resume = yield* readSnapshotInSteps(ledger, snapshot, this.#clock);
    this.#beforeChange();
    return this.#replaceLedger(ledger, resume);
  }

  #replaceLedger(ledger: ConsumerLedger, resume: number | null): boolean {
    this.#noteActivity(this.ledger, ledger);
    this.ledger = ledger;
    this.#replay = null;
    this.resume = resume ?? 0;
    dropMissingBacklogged(ledger, this.#stream.store);
    return resume !== null;
  }

  stop(): void {
    this.#counting?.stop();
    this.#listening?.[Symbol.dispose]();
  }

  onStored(): void {
    // A replica delivers nothing, so new messages need no action.
  }

  onRemoved(sequence: number, isPurged = false): void {
    this.#beforeChange();
    this.#counting?.removed(sequence);
    applyRemoval(this.ledger, this.#stream.store, sequence, isPurged);
  }

  get backlog(): Backlog | null {
    return this.#counting;
  }

  onPurging(from: number, below: number): void {
    if (followsPurgeProgress(this.ledger)) {
      this.#beforeChange();
      applyPurgeProgress(this.ledger, this.#stream.store, from, below);
    }
  }

  onPurged(isPrefix = false, isReported = false): void {
    this.#beforeChange();
    applyPurge(this.ledger, this.#stream.store, isPrefix, isReported);
  }

  needs(): boolean {
    return !this.isLocalLeader;
  }

  #beforeChange(): void {
    if (this.#watchers.size > 0) {
      for (const watcher of this.#watchers) {
        watcher.beforeChange(this);
      }
    }
  }

  /**
   * The state of an ephemeral consumer is logged as a whole, and so is that of a consumer that was
   * reset.
   */
  #noteActivity(former: ConsumerLedger, next: ConsumerLedger): void {
    const { activity } = this;
    const isUnmoved =
      this.resetMillis !== 0 &&
      next.deliveredConsumer === former.deliveredConsumer &&
      next.deliveredStream === former.deliveredStream &&
      next.floorConsumer === former.floorConsumer;
    // A new leader logs the same state again.
    this.resetMillis = isUnmoved ? this.resetMillis : this.#clock.now;
    if (next.deliveredConsumer === 0) {
      activity.lastDelivered = 0;
      activity.lastAcknowledged = 0;
    } else if (next.deliveredConsumer > former.deliveredConsumer) {
      activity.lastDelivered = this.#clock.now;
    }
  }

  #configure(bytes: Uint8Array): boolean {
    const description = decodeConsumerDescription(bytes);
    if (!description.ok) {
      return false;
    }
    const { config, createdNanos } = description.value;
    this.config = config;
    this.createdNanos = createdNanos;
    this.filter = new SubjectFilter(filtersOf(config));
    this.#listening?.[Symbol.dispose]();
    this.#listening = this.#stream.listen(this);
    return true;
  }
}
