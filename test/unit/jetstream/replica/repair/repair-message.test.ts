// Checks the encoding of repair messages, and the rule that decides between replicas that disagree.

import { expect, test } from "bun:test";
import { VarintReader } from "../../../../../src/formats/varint-reader.ts";
import { decide } from "../../../../../src/jetstream/replica/repair/range-inventory.ts";
import {
  decodeRepair,
  encodeRepair,
  type RepairMessage,
} from "../../../../../src/jetstream/replica/repair/repair-message.ts";
import type { SequenceState } from "../../../../../src/jetstream/store/store-integrity.ts";

const inventory = { below: 9, present: [1, 2], lost: [4, 4], hashes: [7, 2 ** 32 - 1] };
const messages: readonly RepairMessage[] = [
  { kind: "fetch", wanted: [1, 1, 2 ** 40, 2 ** 41] },
  { kind: "fetched", messages: [Uint8Array.of(1, 2)], lost: [3, 4], removed: [], next: 5 },
  { kind: "compare", round: 1, index: 2, from: 0, below: 9, isDeep: true, digest: 2 ** 51 },
  { kind: "compared", round: 1, index: 2, hasSeenDamage: false, inventory },
];

test.each([...messages])("$kind is decoded only if every field has the right shape", (message) => {
  const bytes = encodeRepair(message);
  expect(decodeRepair(bytes)).toEqual(message);
  for (let length = 0; length < bytes.length; length++) {
    expect(decodeRepair(bytes.subarray(0, length))).toBeNull();
  }
  for (const field of Object.keys(message)) {
    for (const wrong of ["text", -1, 1.5, [1], [5, 4], [1, 2, 2, 3], {}]) {
      expect(decodeRepair(encodeRepair({ ...message, [field]: wrong }))).toBeNull();
    }
  }
});

test.each([...messages])(
  "the previous release reads $kind as a request about sequence 0",
  (message) => {
    const reader = new VarintReader(encodeRepair(message));
    expect([reader.number(), reader.isAtEnd]).toEqual([0, true]);
  },
);

test.each([
  ["present removed removed", "remove"],
  ["present! removed removed", "remove"],
  ["present removed! removed", "keep"],
  ["present present removed", "keep"],
  ["present removed lost", "undecided"],
  ["present! removed lost", "undecided"],
  ["present removed", "undecided"],
  ["present! removed!", "undecided"],
  ["present removed!", "keep"],
  ["present! removed", "remove"],
  ["present present removed removed removed", "undecided"],
  ["present! present removed removed removed", "undecided"],
  ["present! present! removed removed removed", "remove"],
  ["present! present! present! removed removed", "keep"],
] as const)("%s (! has seen damage): %s", (replicas, expected) => {
  const words = replicas.split(" ");
  const states = words.map((word) => word.replace("!", "") as SequenceState);
  expect(
    decide(
      states,
      words.map((word) => word.endsWith("!")),
    ),
  ).toBe(expected);
});
