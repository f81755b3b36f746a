// What the parts of one consumer share: its configuration as it is now, its ledger, its place in the stream, and the few
// steps that more than one of them takes.

import { nanosPerMilli } from "../../base/time-units.ts";
import { firstExisting } from "../store/message-reads.ts";
import type { StreamListener } from "../stream/stream-listener.ts";
import { type AckSubjectParts, flowControlPrefix } from "./ack/ack-subject.ts";
import type { ConsumerConfig } from "./config/consumer-config.ts";
import { ConsumerAdvisories } from "./consumer-advisories.ts";
import type { ConsumerDeps } from "./consumer-deps.ts";
import type { LoggedConsumer } from "./consumer-log.ts";
import { Cursor } from "./cursor.ts";
import type { DeadLetterReason } from "./dead-letter.ts";
import type { DeadLetters } from "./dead-letters.ts";
import { MessageSender } from "./message-sender.ts";
import type { Pacing } from "./pacing.ts";
import type { PinnedClient } from "./receive/priority-group.ts";
import type { PullReceiver } from "./receive/pull-receiver.ts";
import type { PushReceiver } from "./receive/push-receiver.ts";
import { ConsumerLedger } from "./state/consumer-ledger.ts";
import type { ConsumerStore } from "./state/consumer-store.ts";
import { dropMissing } from "./state/missing-messages.ts";

/** Why a message that was deleted needs no acknowledgement any more. */
const deletedReason = "Unacknowledged message was deleted";

export interface CoreOwner extends StreamListener {
  /** Something changed: write it at the end of this turn. */
  touch(): void;
  /** Messages may flow again: pump at the end of this turn. */
  wantPump(): void;
  /** A request waits. */
  onRequest(): void;
  /** Nobody heard a message that was pushed. */
  onNoInterest(): void;
}

export class ConsumerCore {
  readonly deps: ConsumerDeps;
  readonly owner: CoreOwner;
  readonly sender: MessageSender;
  readonly ledger: ConsumerLedger = new ConsumerLedger();
  readonly cursor: Cursor;
  readonly stateStore: ConsumerStore;
  /** Null is as fast as it goes. */
  pacing: Pacing | null = null;
  config: ConsumerConfig;
  pull: PullReceiver | null = null;
  push: PushReceiver | null = null;
  pin: PinnedClient | null = null;
  /** Null: what is given up is not stored elsewhere. */
  deadLetters: DeadLetters | null = null;
  /** In the consumer's time; 0 is never. */
  lastDelivered = 0;
  lastAcknowledged = 0;
  /** In this turn. */
  hasAcknowledged = false;
  /** It hears and says nothing any more. */
  hasEnded = false;
  /** Of the stream: its last change that took messages away that waited here. */
  removedTicket = 0;

  constructor(deps: ConsumerDeps, owner: CoreOwner) {
    const { stream } = deps;
    this.deps = deps;
    this.owner = owner;
    this.config = deps.config;
    this.sender = new MessageSender(stream.accountClient, this);
    this.cursor = new Cursor(stream, owner);
    this.stateStore = deps.openStore(this);
  }

  get ackParts(): AckSubjectParts {
    const { stream, name, settings } = this.deps;
    return {
      stream: stream.name,
      consumer: name,
      domain: settings.domain,
      accountHash: settings.accountHash,
      namesDomain: settings.namesDomainInAcks,
    };
  }

  get advisories(): ConsumerAdvisories {
    const { stream, name, settings, events } = this.deps;
    return new ConsumerAdvisories(events, {
      account: stream.account,
      stream: stream.name,
      consumer: name,
      domain: settings.domain,
    });
  }

  // --- what the writer of its state asks

  get resume(): number {
    return this.cursor.resume;
  }

  get streamDurable(): number {
    return this.deps.stream.store.durable;
  }

  onJournalFailed(reason: string): void {
    this.deps.events.onFailed(reason);
  }

  writeLater(action: () => void): void {
    this.deps.turns.addLater(action);
  }

  /** Milliseconds that never go back. */
  get now(): number {
    return this.deps.clock.monotonicMillis();
  }

  get wallMillis(): number {
    return this.deps.clock.wallMillis();
  }

  /** Where it stands in the account, for the log. */
  get where(): string {
    const { account, name } = this.deps.stream;
    return `'${account} > ${name} > ${this.deps.name}'`;
  }

  /** The forms of acknowledgements it understands: the short one always, for messages of before. */
  get acceptedAckSubjects(): readonly AckSubjectParts[] {
    const { ackParts } = this;
    return ackParts.namesDomain ? [{ ...ackParts, namesDomain: false }, ackParts] : [ackParts];
  }

  get isExplicit(): boolean {
    return this.config.ackPolicy === "explicit";
  }

  get keepsUntilAcknowledged(): boolean {
    return this.deps.stream.config.retention !== "limits";
  }

  /** As much is unacknowledged as may be. */
  get isFull(): boolean {
    const { maxAckPending } = this.config;
    return maxAckPending > 0 && this.ledger.pending.size >= maxAckPending;
  }

  // --- what a pull consumer's requests ask

  get clock(): ConsumerDeps["clock"] {
    return this.deps.clock;
  }

  get timers(): ConsumerDeps["timers"] {
    return this.deps.timers;
  }

  get random(): ConsumerDeps["random"] {
    return this.deps.random;
  }

  get pending(): number {
    return this.cursor.pending;
  }

  get ackPending(): number {
    return this.ledger.pending.size;
  }

  get queued(): number {
    return this.ledger.redelivery.queued;
  }

  get lastConsumerSequence(): number {
    return this.ledger.deliveredConsumer;
  }

  get lastStreamSequence(): number {
    return this.cursor.next - 1;
  }

  hasInterest(subject: string): boolean {
    return this.deps.stream.accountClient.hasInterest(subject);
  }

  get flowControlPrefix(): string {
    return flowControlPrefix(this.ackParts);
  }

  onNoInterest(): void {
    this.owner.onNoInterest();
  }

  get logged(): LoggedConsumer {
    const { name, createdNanos } = this.deps;
    const { config, ledger, resume } = this;
    return { name, createdNanos, config, ledger, resume, clock: this };
  }

  // --- steps

  acknowledge(sequence: number): void {
    this.hasAcknowledged = true;
    if (this.#letGo(sequence) && this.keepsUntilAcknowledged) {
      this.deps.stream.acknowledged(this.owner, sequence);
    }
  }

  /** A message that was delivered is gone from the stream. */
  terminateDeleted(index: number, shouldNotify = true): void {
    const { pending } = this.ledger;
    const sequence = pending.sequence(index);
    const consumerSequence = pending.consumerSequence(index);
    const deliveries = pending.deliveries(index);
    this.hasAcknowledged = true;
    if (this.isFull) {
      this.owner.wantPump();
    }
    this.removedTicket = this.deps.stream.store.written;
    this.ledger.dropRemoved(index, this.removedTicket);
    this.owner.touch();
    if (shouldNotify) {
      this.advisories.terminated(consumerSequence, sequence, deliveries, deletedReason);
    }
  }

  /** To be delivered again, or never: as often as it may be it was. */
  redeliver(index: number): void {
    const { maxDeliver } = this.config;
    const { ledger } = this;
    const { pending, redelivery } = ledger;
    const deliveries = pending.deliveries(index);
    if (maxDeliver <= 0 || deliveries < maxDeliver) {
      const due = this.now - redelivery.waitAfter(deliveries);
      if (pending.time(index) > due) {
        // Before its time: whoever goes on with what was written has to know.
        ledger.waitFrom(index, due);
      }
      redelivery.enqueue(index);
      return;
    }
    const sequence = ledger.pending.sequence(index);
    this.giveUp(index, "max_deliver");
    this.advisories.maxDeliveries(sequence, deliveries);
  }

  /** It is not delivered any more, and done with when its dead letter is stored; without one it is never acknowledged. */
  giveUp(index: number, reason: DeadLetterReason, description = ""): void {
    const { ledger } = this;
    const sequence = ledger.pending.sequence(index);
    ledger.exceed(index);
    this.deadLetters?.add(sequence, reason, description);
    this.owner.touch();
  }

  /** What was given up and acknowledged later leaves the floor where it is: up to what still waits all is done. */
  raiseFloor(): void {
    const { ledger } = this;
    const { pending } = ledger;
    if (ledger.exceeded.size === 0) {
      const first = pending.first();
      const stream = first === -1 ? ledger.deliveredStream : pending.sequence(first) - 1;
      const consumer =
        first === -1 ? ledger.deliveredConsumer : pending.consumerSequence(first) - 1;
      ledger.acknowledgeAll(stream, consumer);
    }
  }

  /** All that waits for acknowledgements, as if their time were over. */
  redeliverAll(): void {
    const { pending } = this.ledger;
    for (let index = pending.first(); index !== -1; ) {
      const sequence = pending.sequence(index);
      this.redeliver(index);
      index = pending.firstFrom(sequence + 1);
    }
  }

  /** After a purge: messages that are gone wait for nothing. */
  dropPurged(): void {
    const { ledger } = this;
    this.purgeBelowFirst();
    dropMissing(ledger, this.deps.stream.store, (index) => ledger.dropPurged(index));
  }

  purgeBelowFirst(): void {
    const { store } = this.deps.stream;
    this.removedTicket = store.written;
    this.ledger.purgeBelow(firstExisting(store));
  }

  /** At the start: the stream lost messages, or they were removed and that was never written down. */
  dropMissing(): void {
    const { ledger } = this;
    dropMissing(ledger, this.deps.stream.store, (_, sequence) => ledger.acknowledge(sequence));
  }

  /** How long acknowledgements may take, as configured. */
  setWaits(): void {
    const { ackWaitNanos, backoffNanos, ackPolicy } = this.config;
    const isWaiting = ackPolicy === "explicit" || ackPolicy === "all";
    const waitMillis = isWaiting ? Number(ackWaitNanos) / nanosPerMilli : 0;
    const backoff = backoffNanos.map((nanos) => Number(nanos) / nanosPerMilli);
    this.ledger.redelivery.setWaits(waitMillis, backoff);
  }

  /** Gives whether it was waited for. */
  #letGo(sequence: number): boolean {
    const wasFull = this.isFull;
    const wasExceeded = this.ledger.exceeded.has(sequence);
    const wasPending = this.ledger.acknowledge(sequence);
    if (wasFull) {
      this.owner.wantPump();
    }
    this.owner.touch();
    return wasPending || wasExceeded;
  }
}
