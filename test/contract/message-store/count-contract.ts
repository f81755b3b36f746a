// Tests counting messages from a start sequence. A store may use known totals, follow a subject's
// messages backwards, adjust a cached count, or scan.

import { expect, test } from "bun:test";
import { runOfOne } from "../../../src/jetstream/store/message-store.ts";
import { SubjectFilter } from "../../../src/jetstream/store/subject-filter.ts";
import { Dice, newMessage, type OpenStore } from "./message-store-contract.ts";

const filters = ["rare.0", "rare.*", "common.1", "common.*", "*.*", "rare.7"].map(
  (pattern) => new SubjectFilter([pattern]),
);

function subjectOf(sequence: number): string {
  return sequence % 50 === 0 ? `rare.${(sequence / 50) % 3}` : `common.${sequence % 2}`;
}

export function countContract(name: string, open: OpenStore): void {
  test(`a message store (${name}) counts from any sequence while messages are added and removed`, async () => {
    const opened = await open(1);
    const { store } = opened;
    const dice = new Dice(7);
    let there: number[] = [];
    const append = (count: number): void => {
      for (let left = count; left > 0; left--) {
        const sequence = store.state.lastSequence + 1;
        store.append(runOfOne(newMessage({ sequence, subject: subjectOf(sequence) })));
        there.push(sequence);
      }
    };
    const remove = (index: number): void => {
      expect(store.remove(there.splice(index, 1)[0] ?? 0, false)).toBe(true);
    };
    const countAll = (): void => {
      const middle = there[Math.floor(there.length / 2)] ?? 0;
      for (const filter of filters) {
        const wanted = there.filter((sequence) => filter.matches(subjectOf(sequence)));
        for (let round = 0; round < 4; round++) {
          const from = middle - 100 + dice.below(200);
          const count = store.count(filter, from);
          const expected = wanted.filter((sequence) => sequence >= from).length;
          expect([filter.patterns, from, count]).toEqual([filter.patterns, from, expected]);
        }
      }
    };
    append(3000);
    countAll();
    for (let round = 0; round < 20; round++) {
      remove(0);
      append(dice.below(30));
      countAll();
      remove(there.length - 1 - dice.below(1000));
      countAll();
    }
    const first = there[1400] ?? 0;
    store.removeBelow(first);
    there = there.filter((sequence) => sequence >= first);
    countAll();
    await opened.dispose();
  });

  test(`a message store (${name}) finds a subject's first message after removals at both of its ends`, async () => {
    const opened = await open(1);
    const { store } = opened;
    for (let sequence = 1; sequence <= 1000; sequence++) {
      const subject = sequence <= 3 || sequence >= 999 ? "key" : "other";
      store.append(runOfOne(newMessage({ sequence, subject })));
    }
    for (const sequence of [999, 1000, 1]) {
      store.remove(sequence, false);
    }
    expect(store.subjectTotals("key")).toEqual({ messages: 2, first: 2, last: 3 });
    await opened.dispose();
  });
}
