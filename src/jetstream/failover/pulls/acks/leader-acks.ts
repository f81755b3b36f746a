// Keeps one consumer's deliveries and acknowledgements correct across a change of leader. A former
// leader passes on what it may not have committed or sent, and a new leader accepts the
// acknowledgements of deliveries that its log lacks.

import { type PassingMessage, replyOf } from "../../../../broker/message.ts";
import { type AckNumbers, ackPrefix } from "../../../consumer/ack/ack-subject.ts";
import type { ConsumerCore } from "../../../consumer/consumer-core.ts";
import type { AckConfirmer, AckFailover } from "../../../consumer/failover-hooks.ts";
import type { LeaderNotices } from "../../../stream/receiver-state.ts";
import { lostDeliveryMillis, maxOrphanMillis } from "../../timing.ts";
import { unsentMessages, unsentOf } from "../leader-notices.ts";
import { isRepeated, isRepeatedFromBefore } from "../repeated-ack.ts";
import { LostDeliveries } from "./lost-deliveries.ts";
import { RecentAcks } from "./recent-acks.ts";

export class LeaderAcks implements AckFailover {
  readonly #core: ConsumerCore;
  /** When this leader started the consumer. Other leaders made any earlier deliveries. */
  readonly #startedAt: number;
  /** When the consumer was created or last reset, or a later time if that is not known. */
  #resetAt: number;
  /**
   * Until this time, an acknowledgement may prove a delivery that the previous leader did not
   * replicate.
   */
  #restoresUntil = 0;
  #lost: LostDeliveries | null = null;
  #recent: RecentAcks | null = null;

  constructor(core: ConsumerCore) {
    this.#core = core;
    this.#startedAt = core.now;
    this.#resetAt = core.now;
  }

  // --- continuing from the previous leader

  onReset(millis: number): void {
    const { now } = this.#core;
    this.#resetAt = millis;
    this.#lost = null;
    // Soon after a creation or reset, an acknowledgement may be for the consumer's earlier state,
    // so it proves nothing.
    this.#restoresUntil = now - millis > lostDeliveryMillis ? now + lostDeliveryMillis : 0;
  }

  isRepeated(ack: PassingMessage): boolean {
    return isRepeated(ack);
  }

  isOutdated(ack: PassingMessage): boolean {
    return ack.headerLength > 0 && isRepeatedFromBefore(ack, this.#core.now - this.#resetAt);
  }

  keepIfEarly(ack: PassingMessage, numbers: AckNumbers, confirmer: AckConfirmer): boolean {
    if (!this.#mayBeOfLostDelivery(numbers)) {
      return false;
    }
    const { streamSequence, consumerSequence } = numbers;
    const reply = ack.hasReply ? replyOf(ack) : null;
    this.#lost ??= this.#createLostDeliveries(confirmer);
    this.#lost.add({ subject: ack.subject, streamSequence, consumerSequence, reply });
    return true;
  }

  #mayBeOfLostDelivery(numbers: AckNumbers): boolean {
    const core = this.#core;
    return (
      numbers.streamSequence >= core.cursor.next &&
      numbers.consumerSequence > core.ledger.deliveredConsumer &&
      numbers.deliveries === 1 &&
      core.now < this.#restoresUntil &&
      core.ledger.order === null &&
      core.config.ackPolicy === "explicit"
    );
  }

  #createLostDeliveries(confirmer: AckConfirmer): LostDeliveries {
    return new LostDeliveries(this.#core, this.#restoresUntil, ({ streamSequence, reply }) => {
      this.#core.acknowledge(streamSequence);
      if (reply !== null) {
        confirmer.confirmLater(reply);
      }
    });
  }

  get lostDeliveries(): LostDeliveries | null {
    return this.#lost?.isEmpty === false ? this.#lost : null;
  }

  /** Sends the deliveries that the previous leader has recorded but not sent. */
  onNotice(headers: Uint8Array): void {
    const { reporter } = this.#core.deps;
    if (reporter === undefined) {
      return;
    }
    // If a delivery's record was not committed, this leader or an intermediate one may have made
    // the delivery itself. Checking the term and the time prevents sending it twice.
    for (const unsent of unsentOf(headers, reporter.previousTerm)) {
      this.#core.resend(unsent, this.#startedAt);
    }
  }

  // --- preparing for the next leader

  onRanges(first: PassingMessage): void {
    const recent = this.#recentFor(first);
    if (recent === null) {
      return;
    }
    const { now } = this.#core;
    const ranges = first.rows.acknowledged;
    for (let range = 0; range < ranges.count; range++) {
      recent.add(now, ranges.first(range), ranges.length(range));
    }
  }

  onApplied(
    ack: PassingMessage,
    numbers: AckNumbers,
    isTerm: boolean,
    reply: Uint8Array | null,
  ): void {
    const recent = this.#recentFor(ack);
    if (recent === null) {
      return;
    }
    recent.add(this.#core.now, numbers.streamSequence, 1, numbers.consumerSequence, isTerm);
    if (reply !== null) {
      recent.unconfirmed.set(reply, numbers.streamSequence);
    }
  }

  onConfirmed(reply: Uint8Array): void {
    this.#recent?.unconfirmed.delete(reply);
  }

  /**
   * Returns null if the consumer has no other replica, or if another server would repeat the
   * acknowledgement.
   */
  #recentFor(ack: PassingMessage): RecentAcks | null {
    const { stateStore, deps } = this.#core;
    if (stateStore.lease === undefined || deps.stream.accountClient.sourceOf?.(ack) === "route") {
      return null;
    }
    this.#recent ??= new RecentAcks(stateStore.lease);
    return this.#recent;
  }

  /**
   * Sends the next leader the unsent deliveries and recent acknowledgements. Call this before the
   * deferred deliveries are discarded.
   */
  passOn(): void {
    const { deps, sender, ackNames, now } = this.#core;
    const { reporter } = deps;
    // The next leader may commit the records of these deliveries, and would then wait for the ack
    // wait.
    const unsent = sender.deferred?.all ?? [];
    if (reporter !== undefined && unsent.length > 0) {
      const { term } = reporter;
      this.#notifyNextLeader(() => unsentMessages(term, unsent));
    }
    // A handover has committed all acknowledgements.
    const acks = this.#recent?.notices(ackPrefix(ackNames), now);
    if (acks && !reporter?.hasHandedOver) {
      this.#notifyNextLeader(acks);
    }
  }

  #notifyNextLeader(notices: LeaderNotices): void {
    const { deps, streamName } = this.#core;
    deps.stream.pullCluster?.passOnNotices(streamName, deps.name, maxOrphanMillis, notices);
  }
}
