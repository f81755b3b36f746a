// Runs a consumer's delivery loop. It sends redeliveries first and then new messages to the subject
// that the receiver chooses, until no message is left, no client is ready, or the limit for one
// turn is reached. This path allocates no object or string per message.
//
// A replaced stream leader must not deliver a message whose acknowledgement the new leader has
// confirmed. Without a valid lease, deliveries are therefore deferred until they are committed.
// With ordering per key they always are, so that no clock is trusted.

import { assert } from "../../base/assert.ts";
import { readMessage } from "../store/message-reads.ts";
import { MessageView } from "../store/message-view.ts";
import { ReadRetry } from "../store/read-waits.ts";
import { misleadsConsumers } from "../stream/durable-state.ts";
import { BatchSender } from "./batch-sender.ts";
import type { ConsumerCore } from "./consumer-core.ts";
import type { AckFailover } from "./failover-hooks.ts";
import { OneShotTimer } from "./one-shot-timer.ts";
import type { Receiver } from "./receive/receiver.ts";

/** The limits for one consumer in one turn, so that other consumers are not starved. */
const maxMessagesPerTurn = 1024;
const maxBytesPerTurn = 1024 * 1024;
/**
 * The number of stream messages, matching or not, that are scanned between checks of the turn's
 * time budget.
 */
const passedAtATime = 64;

/** The results of a step that sent nothing. */
const outcome = {
  again: -1,
  nothingLeft: -2,
  tooManyUnacknowledged: -3,
  noReceiver: -4,
  notYet: -5,
  cannotBeRead: -6,
  keysBusy: -20,
} as const;

const outcomeOfRead = {
  absent: outcome.nothingLeft,
  unavailable: outcome.cannotBeRead,
  later: outcome.keysBusy,
} as const;

/** All consumers in the process share one view, because it is only used within a step. */
const view: MessageView = new MessageView("ahead");

export class Delivery {
  readonly #core: ConsumerCore;
  readonly #receiver: Receiver;
  readonly #failover: AckFailover;
  /** Created when the consumer first has several messages to send. */
  #batches: BatchSender | null = null;
  /** The number of messages that the last step sent. */
  #stepMessages = 0;
  #onWritable: (() => void) | null = null;
  #onRepaired: (() => void) | null = null;
  #isRunning = false;
  #isPumping = false;
  /** Whether the current `pump` defers its deliveries. */
  #isDeferring = false;
  #awaitsDeferred = false;
  /** True while a subscriber's connection has too much buffered output. */
  #isStalled = false;
  #pacingTimer: OneShotTimer | null = null;
  /** Retries delivery after a disk read has failed, or when a load or download has ended. */
  #retry: ReadRetry | null = null;
  /** True while the consumer is paused. */
  isPaused = false;
  /** The number of resets whose replies wait until the new position is durable. */
  unansweredResets = 0;

  constructor(core: ConsumerCore, receiver: Receiver, failover: AckFailover) {
    this.#core = core;
    this.#receiver = receiver;
    this.#failover = failover;
    core.cursor.onScanned = (): void => core.owner.wantPump();
  }

  start(): void {
    assert(!this.#isRunning && !this.#core.hasEnded, "delivery begins once, before the end");
    this.#isRunning = true;
  }

  stop(): void {
    this.#isRunning = false;
    this.#core.cursor.stop();
    this.#pacingTimer?.stop();
    this.#retry?.[Symbol.dispose]();
    this.#setAwake(false);
  }

  /** Delivers as many messages as possible in this turn. */
  pump(): void {
    if (
      this.#core.isFenced ||
      this.#core.isSuspended ||
      misleadsConsumers(this.#core.deps.stream)
    ) {
      return;
    }
    if (this.isPaused && this.#isRunning) {
      // A `no_wait` request must not wait for the end of the pause.
      this.#receiver.ranDry(true, this.#core.now);
    }
    const isBlocked =
      this.isPaused ||
      this.#core.isRefiltering ||
      this.unansweredResets > 0 ||
      this.#isStalled ||
      this.#retry?.isBackingOff === true;
    if (!this.#isRunning || this.#isPumping || isBlocked || this.#core.cursor.isCounting) {
      return;
    }
    this.#core.accountClient.forgetStall();
    if (!this.#checkLease()) {
      return;
    }
    this.#isPumping = true;
    this.#pacingTimer?.stop();
    const ended = this.#run();
    this.#isPumping = false;
    if (ended === outcome.cannotBeRead) {
      this.#waitUntilReadable();
    } else {
      this.#retry?.succeeded();
    }
    if (ended === outcome.nothingLeft || ended === outcome.tooManyUnacknowledged) {
      this.#receiver.ranDry(ended === outcome.nothingLeft, this.#core.now);
    }
    const waitsForMessages =
      ended === outcome.nothingLeft || ended === outcome.noReceiver || ended === outcome.keysBusy;
    // A fair consumer reads new messages even if no client is ready.
    this.#setAwake(
      (waitsForMessages && this.#receiver.isReady) || this.#core.order?.isFair === true,
    );
  }

  /** Called at the end of a turn. Sends the turn's deferred deliveries once they are committed. */
  settle(): void {
    const send = this.#core.sender.deferred?.endTurn();
    if (send) {
      this.#sendWhenDurable(send);
    }
  }

  #sendWhenDurable(send: () => void): void {
    this.#core.whenDurable(() => {
      this.#core.accountClient.forgetStall();
      send();
      if (!this.#mustWait() && this.#awaitsDeferred) {
        this.#awaitsDeferred = false;
        this.#core.owner.wantPump();
      }
    });
  }

  /** Decides whether deliveries are deferred. Returns false if none may be made now. */
  #checkLease(): boolean {
    const core = this.#core;
    const { lease } = core.stateStore;
    if (lease === undefined || !core.awaitsAcks) {
      return true;
    }
    if (lease.isLeaving) {
      // A delivery could be committed by the next leader without having been sent, and would then
      // wait for its ack wait.
      this.#pumpAgain();
      return false;
    }
    this.#isDeferring = core.order?.isStrict === true || !lease.isValidAt(core.now);
    if (!this.#isDeferring) {
      core.sender.deferred?.sendAll();
    }
    return !this.#mustAwaitDeferred();
  }

  /** Whether deferred deliveries must be sent first. Delivery then resumes when they have been. */
  #mustAwaitDeferred(): boolean {
    this.#awaitsDeferred = this.#core.sender.deferred?.isBlocking === true;
    return this.#awaitsDeferred;
  }

  /**
   * Whether a subscriber's connection has too much buffered output. Delivery then resumes when it
   * has drained.
   */
  #mustWait(): boolean {
    this.#onWritable ??= (): void => {
      this.#isStalled = false;
      this.#core.owner.wantPump();
    };
    const mustWait = this.#core.accountClient.mustWait(this.#onWritable);
    this.#isStalled ||= mustWait;
    return mustWait;
  }

  #pumpAgain(): void {
    this.#retry ??= new ReadRetry(this.#core.deps.timers);
    this.#retry.later(() => this.pump());
  }

  #waitUntilReadable(): void {
    const { deps, owner } = this.#core;
    this.#retry ??= new ReadRetry(deps.timers);
    this.#retry.again(deps.stream.store, () => owner.wantPump());
    this.#onRepaired ??= (): void => {
      this.#retry?.[Symbol.dispose]();
      this.pump();
    };
    deps.stream.store.integrity?.whenRepaired(this.#onRepaired);
  }

  /**
   * Returns the `outcome` that ended the loop, or a value of 0 or more if it stopped for
   * backpressure or the turn's limits.
   */
  #run(): number {
    const core = this.#core;
    const receiver = this.#receiver;
    const stored = core.deps.stream.storedFor(core.owner);
    const { now } = core;
    const { cursor, deps } = core;
    let bytes = 0;
    let passed = 0;
    for (let messages = 0; messages < maxMessagesPerTurn && bytes < maxBytesPerTurn;) {
      this.#failover.lostDeliveries?.restore();
      if (!receiver.isReady) {
        return outcome.noReceiver;
      }
      const from = cursor.next;
      const step = this.#step(stored, maxMessagesPerTurn - messages, now);
      passed += 1 + cursor.next - from;
      if (step >= 0) {
        messages += this.#stepMessages;
        bytes += step;
        if (this.#isDeferring ? this.#mustAwaitDeferred() : this.#mustWait()) {
          return step;
        }
      } else if (step !== outcome.again) {
        return step;
      }
      if (passed >= passedAtATime) {
        passed = 0;
        if (deps.turns.isSpent) {
          break;
        }
      }
    }
    core.owner.wantPump();
    return 0;
  }

  /**
   * Delivers one message, or a batch of up to `max`, and returns the size. Returns a negative
   * `outcome` if nothing was sent.
   */
  #step(stored: number, max: number, now: number): number {
    const core = this.#core;
    const { ledger, cursor } = core;
    let deliveries = 1;
    let consumerSequence = ledger.deliveredConsumer + 1;
    // Sending a message can run another consumer's step, so this is set for each one.
    view.needsBody = !core.config.headersOnly;
    const index = ledger.redelivery.queued > 0 ? this.#nextRedelivery() : -1;
    if (index !== -1) {
      const { store } = core.deps.stream;
      const sequence = ledger.pending.sequence(index);
      const result = readMessage(store, sequence, view);
      if (result === "unavailable") {
        return outcome.cannotBeRead;
      }
      if (result === "absent") {
        core.owner.onRemoved(sequence);
        return outcome.again;
      }
      deliveries = ledger.pending.deliveries(index);
      if (ledger.pending.isUnsent(index)) {
        consumerSequence = ledger.pending.consumerSequence(index);
      } else {
        deliveries++;
      }
    } else {
      if (core.isFull) {
        return outcome.tooManyUnacknowledged;
      }
      const result = cursor.read(view);
      if (result !== "found") {
        return outcomeOfRead[result];
      }
      const batchBytes = this.#sendBatch(max, cursor.pendingOf(stored), now);
      if (batchBytes > 0) {
        return batchBytes;
      }
    }
    this.#stepMessages = 1;
    const pending = cursor.pendingOf(stored) - (index === -1 ? 1 : 0);
    const size = this.#send(deliveries, consumerSequence, pending, now);
    if (size >= 0) {
      this.#record(index, now);
      this.#receiver.delivered(size, now, this.#isDeferring);
    }
    return size;
  }

  /** Returns the pending entry to redeliver, or -1 if a first delivery goes before it. */
  #nextRedelivery(): number {
    const { ledger, order } = this.#core;
    const index = ledger.redelivery.peek();
    return index !== -1 && order?.overtakes(ledger.pending.sequence(index), view) ? -1 : index;
  }

  /**
   * Sends a batch that begins with the message in `view`. Returns its size, or 0 if that message
   * must be sent alone.
   */
  #sendBatch(max: number, pending: number, now: number): number {
    if (pending < 2 || this.#isDeferring || this.#failover.lostDeliveries !== null) {
      return 0;
    }
    this.#batches ??= new BatchSender(this.#core, this.#receiver);
    this.#stepMessages = this.#batches.send(view, max, pending, now);
    return this.#stepMessages === 0 ? 0 : this.#batches.sentBytes;
  }

  /** Sends the message in `view`. */
  #send(deliveries: number, consumerSequence: number, pending: number, now: number): number {
    const core = this.#core;
    const { sender, pacing } = core;
    const receiver = this.#receiver;
    let size = sender.prepare(
      view,
      deliveries,
      consumerSequence,
      Math.max(0, pending),
      core.config.headersOnly,
    );
    if (pacing !== null) {
      const wait = pacing.waitFor(view.sequence, view.timeMicros, size, now);
      if (wait > 0) {
        this.#pumpAfter(wait);
        return outcome.notYet;
      }
    }
    const to = receiver.choose(size, now, pending);
    if (to === null) {
      return outcome.noReceiver;
    }
    if (receiver.pinId !== "") {
      size = sender.addPin(receiver.pinId);
    }
    const receivers = this.#isDeferring
      ? sender.defer(to, receiver.destination, core.deps.reporter, view.sequence, deliveries)
      : sender.send(to);
    if (receivers === 0) {
      receiver.lost();
      return outcome.again;
    }
    pacing?.sent(view.timeMicros, size, now);
    return size;
  }

  /**
   * Records a delivery. `index` is the pending entry of a redelivered message, or -1 for a first
   * delivery.
   */
  #record(index: number, now: number): void {
    const core = this.#core;
    const { ledger } = core;
    const { sequence } = view;
    core.noteDelivered(now);
    if (index === -1) {
      core.cursor.take(sequence);
      if (core.config.ackPolicy === "none") {
        core.deliverUnacknowledged(sequence, 1);
      } else {
        ledger.deliver(sequence, now);
      }
    } else if (ledger.pending.isUnsent(index)) {
      ledger.pending.setUnsent(index, false);
      ledger.waitFrom(index, now);
    } else {
      ledger.redeliver(index, now);
    }
    core.owner.touch();
  }

  /**
   * The awake state is not cached here, because a filter change registers the listener again and
   * resets it.
   */
  #setAwake(isAwake: boolean): void {
    this.#core.deps.stream.setAwake(this.#core.owner, isAwake);
  }

  #pumpAfter(millis: number): void {
    this.#pacingTimer ??= new OneShotTimer(this.#core.deps);
    this.#pacingTimer.after(Math.ceil(millis), () => this.pump());
  }
}
