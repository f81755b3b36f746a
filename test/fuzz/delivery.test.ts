// Compares the WASM fabric with its plain twin byte by byte, on random sequences of all operations.
// test/fuzz/long.ts runs for a given time.

import { describe, expect, test } from "bun:test";
import {
  plainImplementation,
  wasmImplementationsFound,
} from "../contract/fabric/fabric-implementations.ts";
import { scaled, seedOr } from "../support/seeds.ts";
import { compareMany, difference, type MakePair, saidBy, sequenceOf } from "./delivery-compare.ts";
import { foundByFuzz } from "./delivery-found.ts";
import { deliverySequence } from "./delivery-step.ts";

const seed: number = seedOr(20_260);
const makeSequence = deliverySequence;

/** Events that the sequences must cover for the test to be meaningful. */
const events: readonly RegExp[] = [
  /error unknownOperation/,
  /error badArguments/,
  /error controlLineTooLong/,
  /error payloadTooLarge/,
  /error headersNotSupported/,
  /error badHeaders/,
  ...[
    / connect/,
    / subscribe /,
    / publishDenied/,
    / replyDenied/,
    / mapped /,
    / pong/,
    / firstPing/,
  ],
  ...[/ early/, / invalidSubject/, / tooManySubscriptions/, / ignored/, / stalled by/],
  ...[/ got .*503/s, / got .*HMSG /s, / got .*\+OK/s, / got .*Invalid Publish/s, / got .*shown/s],
  ...[/^row /, /forwarded to [1-9]/, /answer reached [1-9]/, /publish reached [1-9]/],
  ...[
    /batch sent [4-6]/,
    /batch sent \d: \d+,\d,\d/,
    /get reached [1-9]/,
    /^link\d got .*JS.ACK.S.C/s,
  ],
  ...[
    /mapped reached [1-9]/,
    /mapped reached -1/,
    /mapped reached -2/,
    /^overflowed c/,
    /^match \w/,
    /^link\d got RMSG/,
    /^link\d linkLine /,
    /^link\d error badArguments/,
    /^link\d got .*LMSG l[cd] ACC. /s,
    /^link\d got .* [+|] .*q /s,
    /^interest changed a.*"weight":0/,
    /^interest changed a.*"weight":2/,
  ],
];

describe("the random operation sequences", () => {
  test("run on every build of the WASM fabric", () => {
    expect(wasmImplementationsFound.map(({ name }) => name)).toEqual([
      "fabric.debug.wasm",
      "fabric.wasm",
      "fabric.scalar.wasm",
    ]);
  });

  test("cover every kind of event", () => {
    const fabric = plainImplementation.create(1);
    const missing = new Set(events);
    for (let number = 0; number < 3_000 && missing.size > 0; number += 1) {
      const said = saidBy(fabric, sequenceOf(makeSequence, seed, number));
      for (const event of missing) {
        if (said.some((line) => event.test(line))) {
          missing.delete(event);
        }
      }
    }
    expect([...missing]).toEqual([]);
  });
});

describe("the twin against itself", () => {
  test("every sequence runs, and leaks nothing", () => {
    const makePair: MakePair = () => ({
      plain: plainImplementation.create(7),
      other: plainImplementation.create(7),
    });
    const isEnough = (sequences: number): boolean => sequences >= scaled(300);
    expect(compareMany({ makePair, makeSequence, seed, isEnough }).failure).toBeNull();
  });

  test("a difference is detected and shrunk", () => {
    const makePair: MakePair = () => ({
      plain: plainImplementation.create(7),
      other: plainImplementation.create(8),
    });
    const isEnough = (sequences: number): boolean => sequences >= 2_000;
    const { failure } = compareMany({ makePair, makeSequence, seed, isEnough });
    expect(failure).toContain("shortened");
    expect(failure?.split("\n").length ?? 0).toBeLessThan(40);
  }, 60_000);
});

for (const { name, create } of wasmImplementationsFound) {
  // The debug build checks itself and is slower; the release build has most of the sequences.
  const enough = scaled(name.includes("debug") ? 3_000 : 10_000);
  const makePair: MakePair = () => ({ plain: plainImplementation.create(7), other: create(7) });

  describe(`${name} against the twin`, () => {
    test(`${enough} random sequences give the same results and leak nothing`, () => {
      const isEnough = (sequences: number): boolean => sequences >= enough;
      const { failure, cutShort } = compareMany({ makePair, makeSequence, seed, isEnough });
      expect(failure ?? "the same").toBe("the same");
      expect(cutShort).toBeLessThan(enough / 200);
    }, 900_000);

    test("repeating the same sequences needs no more memory", () => {
      const fabric = create(7);
      const needs = Array.from({ length: 12 }, () => {
        for (let number = 0; number < scaled(150, 30); number += 1) {
          saidBy(fabric, sequenceOf(makeSequence, seed, number));
        }
        return fabric.memoryStatistics().arenaBytes;
      });
      // Peak usage varies randomly, but a leak would add more than 5%.
      expect(needs.at(-1) ?? 0).toBeLessThanOrEqual((needs[2] ?? 0) * 1.05);
    }, 180_000);

    test("sequences that diverged in the past give the same results", () => {
      for (const steps of foundByFuzz) {
        expect(difference(makePair(), steps) ?? "the same").toBe("the same");
      }
    });
  });
}
