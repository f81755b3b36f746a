// Runs the delivery and parser fuzzers for a given time: bun test/fuzz/long.ts --minutes 10 [--seed
// 1]. Prints each round's seed. At the first difference, it prints the shrunk sequence and exits
// with 1.

import {
  plainImplementation,
  wasmImplementationsFound,
} from "../contract/fabric/fabric-implementations.ts";
import { compareMany, type MakePair } from "./delivery-compare.ts";
import { deliverySequence } from "./delivery-step.ts";
import { parserSequence } from "./parser-step.ts";

function argument(name: string, otherwise: number): number {
  const place = process.argv.indexOf(`--${name}`);
  return place < 0 ? otherwise : Number(process.argv[place + 1]);
}

const end: number = performance.now() + argument("minutes", 10) * 60_000;
const firstSeed: number = argument("seed", Date.now() % 1_000_000);
const imports = { forwarder: deliverySequence, parser: parserSequence } as const;

/** Runs one seed on one implementation. Returns false if it differs from the twin. */
function round(implementation: (typeof wasmImplementationsFound)[number], seed: number): boolean {
  const makePair: MakePair = () => ({
    plain: plainImplementation.create(seed),
    other: implementation.create(seed),
  });
  for (const [name, makeSequence] of Object.entries(imports)) {
    const isEnough = (sequences: number): boolean => sequences >= 3_000 || performance.now() > end;
    const report = compareMany({ makePair, makeSequence, seed, isEnough });
    const amount = `${report.sequences} sequences (${report.cutShort} cut short), ${report.bytesTaken} bytes`;
    process.stdout.write(`${implementation.name} ${name} seed ${seed}: ${amount}\n`);
    if (report.failure !== null) {
      process.stdout.write(`${report.failure}\n`);
      return false;
    }
  }
  return true;
}

if (wasmImplementationsFound.length === 0) {
  process.stdout.write("there is no built WASM fabric to compare\n");
  process.exit(1);
}
for (let seed = firstSeed; performance.now() < end; seed += 1) {
  for (const implementation of wasmImplementationsFound) {
    if (!round(implementation, seed)) {
      process.exit(1);
    }
  }
}
