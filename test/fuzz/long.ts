// Runs the delivery and parser fuzzers with one seed after another, on each build of the fabric. It
// takes the options of `bun run test:explore`: bun test/fuzz/long.ts --minutes 10 [--seed 1]

import {
  plainImplementation,
  wasmImplementationsFound,
} from "../contract/fabric/fabric-implementations.ts";
import { explore } from "../explore/explore.ts";
import type { Kind } from "../explore/kind.ts";
import { compareMany, type MakePair } from "./delivery-compare.ts";
import { deliverySequence } from "./delivery-step.ts";
import { parserSequence } from "./parser-step.ts";

const sequencesPerSeed = 3000;

function compareBuilds(makeSequence: typeof deliverySequence, seed: number): void {
  if (wasmImplementationsFound.length === 0) {
    throw new Error("there is no built WASM fabric to compare");
  }
  for (const implementation of wasmImplementationsFound) {
    const makePair: MakePair = () => ({
      plain: plainImplementation.create(seed),
      other: implementation.create(seed),
    });
    const isEnough = (sequences: number): boolean => sequences >= sequencesPerSeed;
    const { failure } = compareMany({ makePair, makeSequence, seed, isEnough });
    if (failure !== null) {
      throw new Error(`${implementation.name}: ${failure}`);
    }
  }
}

export const fabricFuzzers: readonly Kind[] = [
  { name: "delivery", share: 6, run: (seed) => compareBuilds(deliverySequence, seed) },
  { name: "parser", share: 3, run: (seed) => compareBuilds(parserSequence, seed) },
];

if (import.meta.main) {
  await explore(fabricFuzzers);
}
