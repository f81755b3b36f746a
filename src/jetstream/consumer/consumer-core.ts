// Keeps the state that the components of one consumer share (its current configuration, ledger and
// cursor) and the operations that more than one of them needs.

import { assert } from "../../base/assert.ts";
import { nanosPerMilli } from "../../base/time-units.ts";
import type { AccountClient } from "../client/account-client.ts";
import { MessageView } from "../store/message-view.ts";
import { attemptRead } from "../store/unreadable.ts";
import type { UnsentDelivery } from "../stream/receiver-state.ts";
import type { StreamLimit } from "../stream/removal/limit-removals.ts";
import type { StreamListener } from "../stream/stream-listener.ts";
import type { StreamName } from "../stream/stream-name.ts";
import type { AckSubjectNames } from "./ack/ack-subject.ts";
import type { ConsumerConfig } from "./config/consumer-config.ts";
import { keyOrderOf } from "./config/key-order-config.ts";
import { isolatedDeliveryOf } from "./config/retry-config.ts";
import { ConsumerAdvisories } from "./consumer-advisories.ts";
import type { ConsumerDeps } from "./consumer-deps.ts";
import { Cursor } from "./cursor.ts";
import type { DeadLetterReason } from "./dead-letter.ts";
import { MessageSender } from "./message-sender.ts";
import { MissedMessages } from "./missed-messages.ts";
import { type Fence, isSuspended } from "./one-shot-timer.ts";
import type { Pacing } from "./pacing.ts";
import { idleHeartbeat } from "./receive/status-headers.ts";
import { ConsumerLedger } from "./state/consumer-ledger.ts";
import type { ConsumerStore, LoggedConsumer } from "./state/consumer-store.ts";
import type { RemovalObserver } from "./state/removals.ts";

/** The reason given in the advisory when a pending message is deleted from the stream. */
const deletedReason = "Unacknowledged message was deleted";

export interface CoreOwner extends StreamListener {
  /** The state has changed and must be persisted at the end of this turn. */
  touch(): void;
  /** Delivery may be possible again, so it must be attempted at the end of this turn. */
  wantPump(): void;
  /** A pull request has been queued. */
  onRequest(): void;
  /** Null if no dead letter subject is configured. */
  readonly deadLetters: {
    add(sequence: number, reason: DeadLetterReason, description: string): void;
    /** Whether the message's dead letter is still to be stored. */
    isOwed(sequence: number): boolean;
    readonly isAnyOwed: boolean;
  } | null;
}

/** The part of `KeyOrder` that deliveries, acknowledgements, dead letters and removals use. */
export interface CoreOrder {
  /** See `KeyOrderConfig`. */
  readonly isStrict: boolean;
  readonly isFair: boolean;
  overtakes(sequence: number, view: MessageView): boolean;
  onPurged(): void;
  onLeft(sequence: number): void;
  retry(sequence: number): void;
}

/**
 * The view of the components. They change the core only through its methods, and only `Consumer`
 * and the functions that it calls assign its fields.
 */
export type ConsumerCore = Readonly<OwnedCore>;

export class OwnedCore implements RemovalObserver {
  readonly deps: ConsumerDeps;
  /** Copied from `deps`, which saves a cache miss for each removal and consumer. */
  readonly #fence: Fence | undefined;
  readonly owner: CoreOwner;
  readonly accountClient: AccountClient;
  readonly sender: MessageSender;
  readonly ledger: ConsumerLedger;
  readonly cursor: Cursor;
  readonly stateStore: ConsumerStore;
  /** Null if there is no rate limit or replay pacing. */
  pacing: Pacing | null = null;
  /** Null unless the consumer orders by key or is fair. */
  order: CoreOrder | null = null;
  /** Null until the consumer misses a message. */
  missed: MissedMessages | null = null;
  config: ConsumerConfig;
  /**
   * The times of the last delivery and acknowledgement on the `now` clock, or 0 if there was none.
   */
  lastDelivered = 0;
  lastAcknowledged = 0;
  /** Whether a message was acknowledged in this turn. */
  hasAcknowledged = false;
  /** True while a work queue's consumer must not move, because a new filter is being stored. */
  isRefiltering = false;
  /** True once the consumer has stopped. It then receives and sends nothing. */
  hasEnded = false;
  /** The ticket of the stream's last change that removed a pending message. */
  removedTicket = 0;

  constructor(deps: ConsumerDeps, owner: CoreOwner) {
    const { stream } = deps;
    this.deps = deps;
    this.#fence = deps.fence;
    this.owner = owner;
    this.config = deps.config;
    this.ledger = new ConsumerLedger(deps.isAudited);
    this.accountClient = stream.accountClient;
    this.sender = new MessageSender(stream.accountClient, this);
    this.cursor = new Cursor(stream, owner);
    this.stateStore = deps.openStore(this, deps.isAdopted === true);
  }

  get ackNames(): AckSubjectNames {
    const { stream, name, settings } = this.deps;
    return {
      stream: stream.name,
      consumer: name,
      domain: settings.domain,
      accountHash: settings.accountHash,
      namesDomain: settings.namesDomainInAcks,
    };
  }

  get streamName(): StreamName {
    const { settings, stream } = this.deps;
    return { domain: settings.domain, account: stream.account, name: stream.name };
  }

  get advisories(): ConsumerAdvisories {
    return new ConsumerAdvisories(this.deps);
  }

  // --- dependencies of the state store

  get resume(): number {
    return this.cursor.resume;
  }

  get streamDurable(): number {
    return this.deps.stream.store.durable;
  }

  onJournalFailed(reason: string): void {
    this.deps.events.onFailed(reason);
  }

  inSteps(step: () => boolean): void {
    this.deps.turns.add("consumer state", this.deps.stream.guarded(step));
  }

  writeLater(action: () => void): void {
    this.deps.writeLater(this.deps.stream.guarded(action));
  }

  /** See `Fence`. */
  get isFenced(): boolean {
    return this.#fence?.isClosed === true;
  }

  get isSuspended(): boolean {
    return isSuspended(this.deps);
  }

  /** Monotonic time in milliseconds. */
  get now(): number {
    return this.deps.clock.monotonicMillis();
  }

  get wallMillis(): number {
    return this.deps.clock.wallMillis();
  }

  /** The account, stream and consumer names, formatted for log messages. */
  get where(): string {
    const { account, name } = this.deps.stream;
    return `'${account} > ${name} > ${this.deps.name}'`;
  }

  /**
   * The accepted forms of the acknowledgement subject. Both are accepted, because another server or
   * run may have delivered a message.
   */
  get acceptedAckSubjects(): readonly AckSubjectNames[] {
    const { ackNames } = this;
    return [false, true].map((namesDomain) => ({ ...ackNames, namesDomain }));
  }

  /** Whether the client acknowledges messages on their reply subjects, within the ack wait. */
  get awaitsAcks(): boolean {
    return this.config.ackPolicy === "explicit" || this.config.ackPolicy === "all";
  }

  /** Whether a message that runs out of deliveries blocks its key. */
  get blocksOnFailure(): boolean {
    return this.order !== null && keyOrderOf(this.config)?.blocksOnFailure === true;
  }

  get keepsUntilAcknowledged(): boolean {
    return this.deps.stream.config.retention !== "limits";
  }

  /** Whether `max_ack_pending` has been reached. */
  get isFull(): boolean {
    const { maxAckPending } = this.config;
    return maxAckPending > 0 && this.ledger.pending.size >= maxAckPending;
  }

  get logged(): LoggedConsumer {
    const { name, createdNanos } = this.deps;
    const { config, ledger, resume } = this;
    return { name, createdNanos, config, ledger, resume, clock: this };
  }

  // --- shared operations

  noteDelivered(now: number): void {
    this.lastDelivered = now;
  }

  noteAcknowledged(): void {
    this.hasAcknowledged = true;
  }

  /** The limit has removed these messages before the consumer had finished them. */
  noteMissed(limit: StreamLimit, messages: number): void {
    this.missed ??= new MissedMessages(this);
    this.missed.add(limit, messages);
  }

  warn(text: string): void {
    this.deps.log.warn(`JetStream consumer ${this.where} ${text}`);
  }

  /**
   * Sends an idle heartbeat and returns the number of its receivers. `stalled` is the subject of an
   * open flow control request.
   */
  sendHeartbeat(to: Uint8Array, stalled = "", pending: number | null = null): number {
    const header = idleHeartbeat(
      this.ledger.deliveredConsumer,
      this.cursor.next - 1,
      stalled,
      pending,
    );
    return this.sender.sendStatus(to, header);
  }

  /** Whether the message's first delivery is still to come, as far as the ledger knows. */
  isUndelivered(sequence: number): boolean {
    return sequence >= this.cursor.next || this.ledger.order?.backlogged.has(sequence) === true;
  }

  /**
   * Calls back when the state is durable, and never if it cannot be stored. That includes the
   * removals from the stream that the state relies on, because a message that came back after a
   * crash would be delivered again.
   */
  whenDurable(onDurable: () => void, onLate?: () => void): void {
    const { removedTicket } = this;
    this.stateStore.whenDurable((failure) => {
      if (failure !== null) {
        return;
      }
      // A replicated stream applies a removal only after it is committed.
      if (removedTicket <= this.streamDurable || this.stateStore.isReplicated) {
        onDurable();
      } else {
        this.deps.stream.whenDurable?.((error) => error === null && onDurable());
      }
    }, onLate);
  }

  /**
   * Runs the action at once, unless this server may have been replaced as the stream leader. It
   * then waits for a quorum.
   */
  whenLeading(action: () => void): void {
    if (this.stateStore.lease?.isValidAt(this.now) === false) {
      this.whenDurable(action);
    } else {
      action();
    }
  }

  acknowledge(sequence: number): void {
    const wasFull = this.isFull;
    const wasExceeded = this.ledger.exceeded.has(sequence);
    const wasPending = this.ledger.acknowledge(sequence);
    this.hasAcknowledged = true;
    if (wasFull) {
      this.owner.wantPump();
    }
    this.owner.touch();
    if ((wasPending || wasExceeded) && this.keepsUntilAcknowledged) {
      this.deps.stream.acknowledged(this.owner, sequence);
    } else if (!wasPending && sequence < this.ledger.trackedFrom) {
      this.#acknowledgeSkipped(sequence);
    }
  }

  /** A worker may finish a job after a reset has skipped it. Only its removal records that. */
  #acknowledgeSkipped(sequence: number): void {
    const { stream } = this.deps;
    if (stream.config.retention !== "workqueue" || !stream.store.isPresent(sequence)) {
      return;
    }
    const job = new MessageView();
    const isRead = attemptRead(() => stream.store.describe(sequence, job)) === true;
    if (isRead && this.owner.filter.matches(job.subject)) {
      stream.acknowledged(this.owner, sequence);
      this.removedTicket = stream.store.written;
    }
  }

  /** Like `acknowledge`, for `count` consecutive sequences. */
  acknowledgeRange(first: number, count: number): void {
    const wasFull = this.isFull;
    const mayJoin = this.cursor.isSequential && !this.keepsUntilAcknowledged;
    if (!(mayJoin && this.ledger.acknowledgeAtFloor(first, count))) {
      for (let sequence = first; sequence < first + count; sequence++) {
        this.acknowledge(sequence);
      }
      return;
    }
    this.hasAcknowledged = true;
    if (wasFull) {
      this.owner.wantPump();
    }
    this.owner.touch();
  }

  /**
   * Records the delivery of `count` consecutive sequences with ack policy "none". The cursor has
   * already passed them.
   */
  deliverUnacknowledged(first: number, count: number): void {
    if (!this.keepsUntilAcknowledged) {
      this.ledger.deliverUnacknowledged(first + count - 1, count);
      return;
    }
    for (let sequence = first; sequence < first + count; sequence++) {
      this.ledger.deliverUnacknowledged(sequence);
      this.deps.stream.acknowledged(this.owner, sequence);
    }
  }

  onPendingRemoved(
    sequence: number,
    consumerSequence: number,
    deliveries: number,
    isPurged: boolean,
  ): void {
    const { maxAckPending } = this.config;
    this.hasAcknowledged = true;
    this.removedTicket = this.deps.stream.store.written;
    if (maxAckPending > 0 && this.ledger.pending.size + 1 >= maxAckPending) {
      this.owner.wantPump();
    }
    if (!isPurged) {
      this.advisories.terminated(consumerSequence, sequence, deliveries, deletedReason);
    }
  }

  /**
   * Queues a message whose delivery was recorded but not sent. That delivery does not count towards
   * `max_deliver`. It does nothing if the message has been delivered again, or if its ack wait
   * began at `beforeMillis` or later.
   */
  resend(
    { sequence, deliveries }: UnsentDelivery,
    beforeMillis: number = Number.POSITIVE_INFINITY,
  ): void {
    const { pending } = this.ledger;
    const index = this.hasEnded ? -1 : pending.find(sequence);
    if (
      index !== -1 &&
      pending.deliveries(index) === deliveries &&
      pending.time(index) < beforeMillis
    ) {
      pending.setUnsent(index, true);
      this.#enqueue(index);
      this.owner.wantPump();
    }
  }

  #enqueue(index: number): void {
    const { pending, redelivery } = this.ledger;
    const due = this.now - redelivery.waitAfter(pending.deliveries(index));
    if (pending.time(index) > due) {
      // The message is queued before its ack wait has expired. Record that, so that a restart or a
      // new leader also treats it as due.
      this.ledger.waitFrom(index, due);
    }
    redelivery.enqueue(index);
  }

  /** Whether the pending message has had the last delivery that `max_deliver` allows. */
  isExhausted(index: number): boolean {
    const { maxDeliver } = this.config;
    const { pending } = this.ledger;
    return maxDeliver > 0 && pending.deliveries(index) >= maxDeliver && !pending.isUnsent(index);
  }

  /** Queues a message for redelivery, or gives up on it if it has reached `max_deliver`. */
  redeliver(index: number): void {
    if (!this.isExhausted(index)) {
      this.#enqueue(index);
      return;
    }
    const { ledger } = this;
    const deliveries = ledger.pending.deliveries(index);
    const sequence = ledger.pending.sequence(index);
    if (this.blocksOnFailure) {
      ledger.block(sequence);
      this.owner.touch();
    } else {
      this.giveUp(index, "max_deliver");
    }
    this.whenLeading(() => this.advisories.maxDeliveries(sequence, deliveries));
  }

  /**
   * Stops delivering a message. It is acknowledged once its dead letter is stored. Without dead
   * letters, it stays unacknowledged.
   */
  giveUp(index: number, reason: DeadLetterReason, description = ""): void {
    const { ledger } = this;
    const sequence = ledger.pending.sequence(index);
    ledger.exceed(index);
    this.owner.deadLetters?.add(sequence, reason, description);
    this.owner.touch();
  }

  /** If the message blocks its key, treats it like any other message that was given up. */
  unblock(sequence: number, reason: DeadLetterReason, description = ""): void {
    if (this.ledger.unblock(sequence)) {
      this.owner.deadLetters?.add(sequence, reason, description);
    }
  }

  /**
   * Raises the ack floor to just below the first pending message. Acknowledging an exceeded message
   * does not move the floor by itself.
   */
  raiseFloor(): void {
    const { ledger } = this;
    const { pending } = ledger;
    if (ledger.exceeded.size === 0 && ledger.order === null) {
      const first = pending.first();
      const stream = first === -1 ? ledger.deliveredStream : pending.sequence(first) - 1;
      const consumer =
        first === -1 ? ledger.deliveredConsumer : pending.consumerSequence(first) - 1;
      const { size } = pending;
      ledger.acknowledgeAll(stream, consumer);
      assert(pending.size === size, "raising the ack floor has acknowledged a pending message");
    }
  }

  /** Treats every pending message as if its ack wait had expired. */
  redeliverAll(): void {
    const { pending } = this.ledger;
    for (let index = pending.first(); index !== -1;) {
      const sequence = pending.sequence(index);
      this.redeliver(index);
      index = pending.firstFrom(sequence + 1);
    }
  }

  /** Gives up on the messages that are queued for a redelivery which `max_deliver` now forbids. */
  applyLowerMaxDeliver(): void {
    const { pending, redelivery } = this.ledger;
    for (let index = pending.first(); index !== -1 && redelivery.queued > 0;) {
      const sequence = pending.sequence(index);
      if (pending.turn(index) !== 0 && this.isExhausted(index)) {
        this.redeliver(index);
      }
      index = pending.firstFrom(sequence + 1);
    }
  }

  /** Applies the configured ack wait, backoff and isolation of last attempts. */
  setWaits(): void {
    const { ackWaitNanos, backoffNanos } = this.config;
    const waitMillis = this.awaitsAcks ? Number(ackWaitNanos) / nanosPerMilli : 0;
    const backoff = backoffNanos.map((nanos) => Number(nanos) / nanosPerMilli);
    this.ledger.redelivery.setWaits(waitMillis, backoff);
    this.ledger.redelivery.isolate(isolatedDeliveryOf(this.config));
  }
}
