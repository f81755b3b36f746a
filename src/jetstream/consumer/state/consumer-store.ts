// Defines the store in which a consumer persists its delivery state: its own journal
// (journal-consumer-store.ts), the Raft log of its stream, or none.

import type { Gradual } from "../../../base/gradual.ts";
import type { Lease } from "../../../replication/lease.ts";
import type { Reporter } from "../../stream/receiver-state.ts";
import type { ConsumerConfig } from "../config/consumer-config.ts";
import type { ConsumerDescription } from "../config/consumer-config-json.ts";
import { deadLetterSubjectOf } from "../config/dead-letter-config.ts";
import { keyOrderOf } from "../config/key-order-config.ts";
import type { ConsumerLedger, LedgerRecorder } from "./consumer-ledger.ts";
import { readSnapshotInSteps, type SnapshotDeps, type StateClock } from "./consumer-state.ts";

/** The parts of a consumer that its store uses. */
export interface StoredConsumer extends SnapshotDeps {
  readonly ledger: ConsumerLedger;
  /** See `snapshotOf`. */
  readonly resume: number;
  /** The ticket of the stream's last change that removed a pending message. */
  readonly removedTicket: number;
  readonly logged: LoggedConsumer;
  onJournalFailed(reason: string): void;
  /** Runs the action at the end of a turn, after a short delay. */
  writeLater(action: () => void): void;
  /** Runs the step at the end of each turn, for as long as it returns true. */
  inSteps(step: () => boolean): void;
}

export interface ConsumerStore {
  /** Why nothing can be persisted any more; null while it works. */
  readonly failure: string | null;
  /** True if another server can take the consumer over. */
  readonly isReplicated: boolean;
  /** The lease of the stream leader, if the state is replicated. */
  readonly lease?: Lease | undefined;
  /**
   * Loads the stored state into the ledger and returns `resume`. Returns null for a new consumer
   * or, after `report`, for unreadable state.
   */
  recover?(report: (problem: string) => void): Gradual<number | null>;
  /**
   * Called when the consumer starts running. Every change to its ledger is recorded from now on.
   */
  started(): void;
  /** Stores the whole ledger, in place of its changes so far. */
  writeSnapshot(): void;
  configured(): void;
  deleted(): void;
  /** Called at the end of a turn in which the consumer may have changed. */
  settle(): void;
  /**
   * Calls back when all changes so far are synced or committed, or with the reason why they never
   * will be. See `ConsumerLog` for `onLate`.
   */
  whenDurable(onDone: (failure: string | null) => void, onLate?: () => void): void;
  close(): Promise<void>;
}

/** `isAdopted` is false for a consumer that is being created. */
export type OpenConsumerStore = (consumer: StoredConsumer, isAdopted: boolean) => ConsumerStore;

const ignore = (): void => {};

/** How long the position of a short-lived consumer may be missing from the log. */
const maxLagMillis = 1000;
/**
 * A lazily logged state lists all pending messages. With more than these, logging each change is
 * cheaper.
 */
const maxLazyPending = 10_000;

/**
 * A store that persists nothing. It is used for unreplicated consumers with memory storage, and for
 * direct consumers, which their clients recreate after a restart.
 */
export const noConsumerStore: ConsumerStore = {
  failure: null,
  isReplicated: false,
  started: ignore,
  writeSnapshot: ignore,
  configured: ignore,
  deleted: ignore,
  settle: ignore,
  whenDurable: (onDone) => onDone(null),
  close: () => Promise.resolve(),
};

/** Like `noConsumerStore`, for a consumer that begins with the state in `snapshot`. */
export function restoredInMemory(consumer: StoredConsumer, snapshot: Uint8Array): ConsumerStore {
  let initial: Uint8Array | null = snapshot;
  return {
    ...noConsumerStore,
    *recover(report: (problem: string) => void): Gradual<number | null> {
      const state = initial;
      initial = null;
      return state === null ? null : yield* recoverSnapshot(consumer, state, report);
    },
  };
}

export interface LoggedConsumer extends ConsumerDescription {
  readonly ledger: ConsumerLedger;
  readonly clock: StateClock;
  /**
   * Up to this sequence, only the last message of each subject is delivered. 0 if that does not
   * apply.
   */
  readonly resume: number;
}

export type LoggedPart = "nothing" | "configuration" | "everything";

/**
 * Records a consumer's changes, for example to replicate them. Changes that follow from the
 * stream's own entries, such as removed messages, are not logged, because a replica derives them
 * when it applies those entries.
 */
export interface ConsumerLog {
  /** Absent if no other server can take over the consumers. */
  readonly lease?: Lease;
  readonly reporter?: Reporter;
  /**
   * The consumer has started with its current state. `logged` is what the log already has of it.
   * The returned recorder receives every change to the ledger.
   */
  began(consumer: LoggedConsumer, logged?: LoggedPart): LedgerRecorder;
  /** Logs the consumer's whole state, in place of its changes so far. */
  writeSnapshot(consumer: LoggedConsumer): void;
  configured(consumer: LoggedConsumer): void;
  /** The consumer was deleted. */
  ended(name: string): void;
  /** Called at the end of a turn in which a consumer may have changed. */
  turnEnded(): void;
  /**
   * Calls back when the changes so far, of the named consumer or of all, are committed. If the
   * leadership has ended by then, it calls only `onLate`.
   */
  whenCommitted(onDone: () => void, name?: string, onLate?: () => void): void;
  /**
   * Keeps a function that logs postponed changes. It is called before a leadership transfer, and
   * dropped if the leadership is lost.
   */
  postpone(write: () => void): void;
  /** Calls the function now if it is still kept, and drops it. */
  catchUp(write: () => void): void;
  /** Sends a new consumer to the other replicas without a log entry, for the time until `began`. */
  announce?(consumer: LoggedConsumer): void;
  /** A consumer that may have been announced was deleted. */
  withdraw?(name: string): void;
}

/** Loads a snapshot into the ledger, as `ConsumerStore.recover` does. */
export function* recoverSnapshot(
  consumer: Omit<StoredConsumer, "logged">,
  snapshot: Uint8Array,
  report: (problem: string) => void,
): Gradual<number | null> {
  const resume = yield* readSnapshotInSteps(consumer.ledger, snapshot, consumer);
  if (resume === null) {
    report("its stored state cannot be read");
    consumer.ledger.startAt(1);
  }
  return resume;
}

/** Persists the state of a replicated stream's consumer as entries in that stream's Raft log. */
export class LogConsumerStore implements ConsumerStore {
  readonly failure: null = null;
  readonly isReplicated: boolean;
  readonly lease: Lease | undefined;
  protected readonly log: ConsumerLog;
  protected readonly consumer: StoredConsumer;
  #snapshot: Uint8Array | null;

  /** `snapshot` is the committed state, or null for a new consumer. */
  constructor(log: ConsumerLog, snapshot: Uint8Array | null, consumer: StoredConsumer) {
    this.isReplicated = log.lease !== undefined;
    this.lease = log.lease;
    this.log = log;
    this.#snapshot = snapshot;
    this.consumer = consumer;
  }

  *recover(report: (problem: string) => void): Gradual<number | null> {
    const snapshot = this.#snapshot;
    this.#snapshot = null;
    return snapshot === null ? null : yield* recoverSnapshot(this.consumer, snapshot, report);
  }

  started(): void {
    this.consumer.ledger.recorder = this.log.began(this.consumer.logged);
  }

  writeSnapshot(): void {
    this.log.writeSnapshot(this.consumer.logged);
  }

  configured(): void {
    this.log.configured(this.consumer.logged);
  }

  deleted(): void {
    this.log.ended(this.consumer.logged.name);
  }

  settle(): void {
    this.log.turnEnded();
  }

  whenDurable(onDone: (failure: string | null) => void, onLate?: () => void): void {
    this.log.whenCommitted(() => onDone(null), this.consumer.logged.name, onLate);
  }

  close(): Promise<void> {
    this.consumer.ledger.recorder = null;
    return Promise.resolve();
  }
}

/**
 * Whether this is the kind of consumer that clients create for watches, key listings, object reads
 * and ordered consumers.
 */
export function isShortLived({ durable, ackPolicy, replicas, direct }: ConsumerConfig): boolean {
  return durable === "" && ackPolicy === "none" && replicas === 1 && !direct;
}

/**
 * Whether the consumer has asked for so little durability that its state may be logged with a
 * delay.
 */
export function acceptsLag(config: ConsumerConfig): boolean {
  const { durable, replicas, memoryStorage, direct, sourcing } = config;
  const isTransient = durable === "" && replicas === 1 && memoryStorage && !direct && !sourcing;
  return (
    isShortLived(config) ||
    (isTransient && keyOrderOf(config) === null && deadLetterSubjectOf(config) === "")
  );
}

export interface LazyStoreOptions {
  /**
   * Whether a new consumer is logged only once it has outlived `writeLater`. Until then, it is only
   * announced.
   */
  readonly postponesCreation: boolean;
  /** False if the stream depends on the consumer's position. Its retention policy can change. */
  readonly mayLag: () => boolean;
}

/**
 * Logs the state of a consumer that `acceptsLag` periodically instead of after every delivery, and
 * before a planned leader change. After an unplanned one a push consumer repeats its last messages
 * with their consumer sequences, which ordered consumers detect. Once the state may no longer lag,
 * every change is logged, as in the base class.
 */
export class LazyLogConsumerStore extends LogConsumerStore {
  readonly #options: LazyStoreOptions;
  readonly #write = (): void => this.#writeState();
  #isRunning = false;
  /** Null until the consumer's creation is logged. */
  #recorder: LedgerRecorder | null = null;
  /** The last consumer sequence in the log, and the number of messages that were pending then. */
  #logged = 0;
  #loggedPending = 0;
  /** When postponed changes must be logged, or null if no `writeLater` is pending. */
  #dueMillis: number | null = null;

  constructor(
    log: ConsumerLog,
    snapshot: Uint8Array | null,
    consumer: StoredConsumer,
    options: LazyStoreOptions,
  ) {
    super(log, snapshot, consumer);
    this.#options = options;
  }

  override started(): void {
    this.#isRunning = true;
    this.#postpone(this.#options.postponesCreation ? 0 : null);
    if (this.#recorder === null) {
      this.log.announce?.(this.consumer.logged);
    }
  }

  override writeSnapshot(): void {
    if (this.#isRunning) {
      this.#postpone(null);
      super.writeSnapshot();
    }
  }

  override configured(): void {
    this.#postpone(null);
    super.configured();
  }

  override deleted(): void {
    this.#isRunning = false;
    this.log.catchUp(this.#write);
    this.log.withdraw?.(this.consumer.logged.name);
    if (this.#recorder !== null) {
      super.deleted();
    }
  }

  override settle(): void {
    const { ledger } = this.consumer;
    if (ledger.recorder !== null) {
      super.settle();
    } else if (
      ledger.deliveredConsumer !== this.#logged ||
      ledger.pending.size !== this.#loggedPending
    ) {
      this.#postpone(maxLagMillis);
    } else if (ledger.pending.size > 0) {
      // Redelivery times may have changed. They are logged only with another change or before a
      // planned leader change.
      this.log.postpone(this.#write);
    }
  }

  override close(): Promise<void> {
    this.#postpone(null);
    this.#isRunning = false;
    return super.close();
  }

  /** Logs the state within about this time, or at once if it is null. */
  #postpone(millis: number | null): void {
    const { ledger, logged } = this.consumer;
    this.log.postpone(this.#write);
    if (
      !(this.#options.mayLag() && acceptsLag(logged.config)) ||
      ledger.pending.size > maxLazyPending
    ) {
      this.log.catchUp(this.#write);
      ledger.recorder = this.#recorder;
    } else if (millis === null || this.lease?.isLeaving === true) {
      this.log.catchUp(this.#write);
    } else if (this.#dueMillis === null) {
      this.#dueMillis = this.consumer.now + millis;
      this.#awaitDue();
    }
  }

  #awaitDue(): void {
    this.consumer.writeLater(() => {
      if (this.#isRunning && this.consumer.now < (this.#dueMillis ?? 0)) {
        this.#awaitDue();
      } else {
        this.#dueMillis = null;
        this.log.catchUp(this.#write);
      }
    });
  }

  #writeState(): void {
    const { ledger, logged } = this.consumer;
    if (!this.#isRunning || ledger.recorder !== null) {
      return;
    }
    if (this.#recorder === null) {
      this.#recorder = this.log.began(logged);
    } else if (logged.config.ackPolicy !== "none") {
      this.log.writeSnapshot(logged);
    } else if (ledger.deliveredConsumer !== this.#logged) {
      this.#recorder.advanced();
      this.log.turnEnded();
    }
    this.#logged = ledger.deliveredConsumer;
    this.#loggedPending = ledger.pending.size;
  }
}
