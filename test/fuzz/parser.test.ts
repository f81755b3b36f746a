// Compares both parsers on 30 million bytes of protocol edge cases, and on sessions split at every
// byte. test/fuzz/long.ts runs for a given time.

import { describe, expect, test } from "bun:test";
import {
  plainImplementation,
  wasmImplementationsFound,
} from "../contract/fabric/fabric-implementations.ts";
import { scaled, seedOr } from "../support/seeds.ts";
import { compareMany, firstDifference, type MakePair, saidBy } from "./delivery-compare.ts";
import { Dice } from "./delivery-dice.ts";
import type { Step } from "./delivery-step.ts";
import { conversation, parserSequence } from "./parser-step.ts";

const seed: number = seedOr(40_404);

for (const { name, create } of wasmImplementationsFound) {
  const enough = scaled(name.includes("debug") ? 3_000_000 : 30_000_000);
  const makePair: MakePair = () => ({ plain: plainImplementation.create(9), other: create(9) });

  describe(`reading (${name} against the twin)`, () => {
    test(`${enough} bytes near the grammar's edges are parsed the same way`, () => {
      const isEnough = (_sequences: number, bytesTaken: number): boolean => bytesTaken >= enough;
      const { failure } = compareMany({ makePair, makeSequence: parserSequence, seed, isEnough });
      expect(failure ?? "the same").toBe("the same");
    }, 120_000);
  });
}

for (const { name, create } of [plainImplementation, ...wasmImplementationsFound]) {
  describe(`conversations (${name})`, () => {
    test("give the same result in one chunk and split at any byte", () => {
      const dice = new Dice(seed);
      const fabric = create(3);
      for (let round = 0; round < scaled(60); round += 1) {
        const bytes = conversation(dice);
        const steps = (cuts: readonly number[]): Step[] => [
          { kind: "open", client: 0, options: {} },
          { kind: "bytes", client: 0, bytes, cuts },
          { kind: "release", client: 0 },
          { kind: "release", client: 0 },
        ];
        const whole = saidBy(fabric, steps([]));
        for (let cut = 1; cut < bytes.length; cut += 1) {
          const found = firstDifference(whole, saidBy(fabric, steps([cut])));
          const context = `${JSON.stringify(bytes)} cut at ${cut}\n${found}`;
          expect(found === null ? "the same" : context).toBe("the same");
        }
      }
    }, 60_000);
  });
}
