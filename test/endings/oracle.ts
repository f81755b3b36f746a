// Compares the numbered messages that a receiver got with those that were sent.

import { waitUntil } from "../support/wait-until.ts";
import type { Peer } from "./peer.ts";

/** Messages that are missing for this long, while the receiver gets nothing, are lost. */
const lostMillis = 10_000;

export interface Expectation {
  readonly receiver: Peer;
  readonly subject: string;
  readonly count: number;
}

function numbersOf({ receiver, subject }: Expectation): readonly number[] {
  return receiver.received.get(subject) ?? [];
}

/** Resolves when every receiver has its messages or is closed, or when no more arrive. */
export async function untilReceived(expected: readonly Expectation[]): Promise<void> {
  let [total, sinceMillis] = [-1, 0];
  const isOver = (): boolean => {
    const sum = expected.reduce((count, one) => count + numbersOf(one).length, 0);
    [total, sinceMillis] = [sum, sum === total ? sinceMillis : performance.now()];
    return (
      expected.every((one) => numbersOf(one).length >= one.count || one.receiver.line.isClosed) ||
      performance.now() - sinceMillis > lostMillis
    );
  };
  await waitUntil("the messages", isOver, 10 * lostMillis);
}

/** Each subject must have exactly its messages, once and in order. */
export function faultsOf(expected: readonly Expectation[]): string[] {
  return expected.flatMap((one) => {
    const numbers = numbersOf(one);
    const what = `${one.receiver.name} got ${numbers.length} of ${one.count} on ${one.subject}`;
    if (numbers.length !== one.count) {
      return [what];
    }
    return numbers.every((number, index) => number === index) ? [] : [`${what}, out of order`];
  });
}
