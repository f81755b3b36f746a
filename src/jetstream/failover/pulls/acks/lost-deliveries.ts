// Keeps the acknowledgements of deliveries that a failed leader had sent but not replicated. They
// arrive in any order, and possibly while the consumer is still counting. When it reaches such a
// message, it records the delivery instead of sending it again.

import type { Cursor } from "../../../consumer/cursor.ts";
import type { ConsumerLedger } from "../../../consumer/state/consumer-ledger.ts";
import { MessageView } from "../../../store/message-view.ts";

/**
 * The acknowledgements of unreplicated deliveries that a consumer keeps on a new leader. Further
 * messages are delivered again.
 */
const maxLostDeliveries = 2048;

export interface EarlyAck {
  readonly subject: string;
  readonly streamSequence: number;
  readonly consumerSequence: number;
  readonly reply: Uint8Array | null;
}

interface RestoredConsumer {
  readonly ledger: ConsumerLedger;
  readonly cursor: Cursor;
  readonly now: number;
}

export class LostDeliveries {
  readonly #consumer: RestoredConsumer;
  readonly #untilMillis: number;
  readonly #apply: (ack: EarlyAck) => void;
  /** By consumer sequence. */
  readonly #acks: Map<number, EarlyAck> = new Map();

  constructor(consumer: RestoredConsumer, untilMillis: number, apply: (ack: EarlyAck) => void) {
    this.#consumer = consumer;
    this.#untilMillis = untilMillis;
    this.#apply = apply;
  }

  get isEmpty(): boolean {
    return this.#acks.size === 0;
  }

  add(ack: EarlyAck): void {
    if (this.#acks.size < maxLostDeliveries || ack.consumerSequence === this.#nextSequence) {
      this.#acks.set(ack.consumerSequence, ack);
    }
    this.restore();
  }

  get #nextSequence(): number {
    return this.#consumer.ledger.deliveredConsumer + 1;
  }

  /**
   * Applies the acknowledgements of exactly the deliveries that the consumer would make next. Call
   * it before each delivery.
   */
  restore(): void {
    const { ledger, cursor, now } = this.#consumer;
    if (now >= this.#untilMillis) {
      this.#acks.clear();
    }
    for (
      let ack = this.#acks.get(this.#nextSequence);
      ack;
      ack = this.#acks.get(this.#nextSequence)
    ) {
      const view = new MessageView();
      if (cursor.read(view) !== "found") {
        return;
      }
      this.#acks.delete(ack.consumerSequence);
      // The timestamp distinguishes the message from that of a deleted stream with the same name.
      const numbers = `.${view.sequence}.${ack.consumerSequence}.${view.timeMicros}`;
      if (view.sequence === ack.streamSequence && ack.subject.includes(numbers)) {
        cursor.take(view.sequence);
        ledger.deliver(view.sequence, now);
        this.#apply(ack);
      }
    }
  }
}
