// Forwards each change of a ledger to two recorders in turn.

import type {
  LedgerRecorder,
  OrderChange,
} from "../../../src/jetstream/consumer/state/consumer-ledger.ts";

export class RecorderPair implements LedgerRecorder {
  readonly #first: LedgerRecorder;
  readonly #second: LedgerRecorder;

  constructor(first: LedgerRecorder, second: LedgerRecorder) {
    this.#first = first;
    this.#second = second;
  }

  delivered(sequence: number, previous: number, time: number): void {
    this.#first.delivered(sequence, previous, time);
    this.#second.delivered(sequence, previous, time);
  }

  deliveredRange(first: number, count: number, previous: number, time: number): void {
    this.#first.deliveredRange(first, count, previous, time);
    this.#second.deliveredRange(first, count, previous, time);
  }

  acknowledgedRange(first: number, count: number): void {
    this.#first.acknowledgedRange(first, count);
    this.#second.acknowledgedRange(first, count);
  }

  redelivered(sequence: number, time: number): void {
    this.#first.redelivered(sequence, time);
    this.#second.redelivered(sequence, time);
  }

  acknowledged(sequence: number): void {
    this.#first.acknowledged(sequence);
    this.#second.acknowledged(sequence);
  }

  removed(sequence: number, ticket: number): void {
    this.#first.removed(sequence, ticket);
    this.#second.removed(sequence, ticket);
  }

  acknowledgedAll(sequence: number, consumerSequence: number): void {
    this.#first.acknowledgedAll(sequence, consumerSequence);
    this.#second.acknowledgedAll(sequence, consumerSequence);
  }

  exceeded(sequence: number): void {
    this.#first.exceeded(sequence);
    this.#second.exceeded(sequence);
  }

  forgotten(sequence: number): void {
    this.#first.forgotten(sequence);
    this.#second.forgotten(sequence);
  }

  waitsFrom(sequence: number, time: number): void {
    this.#first.waitsFrom(sequence, time);
    this.#second.waitsFrom(sequence, time);
  }

  advanced(): void {
    this.#first.advanced();
    this.#second.advanced();
  }

  backlogged(first: number, count: number): void {
    this.#first.backlogged(first, count);
    this.#second.backlogged(first, count);
  }

  orderChanged(change: OrderChange, sequence: number): void {
    this.#first.orderChanged(change, sequence);
    this.#second.orderChanged(change, sequence);
  }

  jumped(): void {
    this.#first.jumped();
    this.#second.jumped();
  }
}
