// Records the deliveries to one consumer, and checks their order and that no message is redelivered
// after a confirmed acknowledgement.

import { fail } from "./stream-ledger.ts";

/**
 * With several clients, a redelivery to one may be in flight while another's acknowledgement is
 * confirmed.
 */
const onTheWayMillis = 50;

export interface Delivery {
  readonly sequence: number;
  /** The delivery count. */
  readonly deliveries: number;
  /** Identifies one connection of one client. */
  readonly connection: string;
  readonly millis: number;
}

export class ConsumerLedger {
  readonly name: string;
  readonly #isShared: boolean;
  readonly #delivered: Set<number> = new Set();
  readonly #confirmed: Map<number, number> = new Map();
  /** For each connection, the last sequence that was delivered for the first time. */
  readonly #newest: Map<string, number> = new Map();

  /**
   * `isShared` means that several clients share the consumer, and each message goes to one of them.
   */
  constructor(name: string, isShared = false) {
    this.name = name;
    this.#isShared = isShared;
  }

  has(sequence: number): boolean {
    return this.#delivered.has(sequence);
  }

  /**
   * Checks that first deliveries on one connection are in order. Returns the previous first
   * delivery, or 0 if there was none.
   */
  delivered({ sequence, deliveries, connection, millis }: Delivery): number {
    const confirmed = this.#confirmed.get(sequence) ?? Number.POSITIVE_INFINITY;
    if (millis > confirmed + (this.#isShared ? onTheWayMillis : -1)) {
      fail(`${this.name} is given ${sequence} again, though its acknowledgement was confirmed`);
    }
    const newest = this.#newest.get(connection) ?? 0;
    if (deliveries === 1) {
      if (sequence <= newest) {
        fail(`${this.name} is given ${sequence} for the first time after ${newest}`);
      }
      this.#newest.set(connection, sequence);
    }
    this.#delivered.add(sequence);
    return newest;
  }

  confirmed(sequence: number, millis: number): void {
    this.#confirmed.set(sequence, millis);
  }

  /** Resets the ledger because the stream was recreated. */
  forget(): void {
    this.#delivered.clear();
    this.#confirmed.clear();
    this.#newest.clear();
  }
}
