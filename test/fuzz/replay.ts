// Replays one sequence that a fuzzer has reported, without the sequences before it: bun
// test/fuzz/replay.ts SEED SEQUENCE [parser]. If the fabric differs from the twin, it prints the
// shrunk sequence and exits with 1.

import {
  plainImplementation,
  wasmImplementationsFound,
} from "../contract/fabric/fabric-implementations.ts";
import { replayAlone, sequenceOf } from "./delivery-compare.ts";
import { deliverySequence } from "./delivery-step.ts";
import { parserSequence } from "./parser-step.ts";

const seed = Number(process.argv[2]);
const number = Number(process.argv[3]);
if (!Number.isInteger(seed) || !Number.isInteger(number)) {
  process.stderr.write("usage: bun test/fuzz/replay.ts SEED SEQUENCE [parser]\n");
  process.exit(2);
}
const steps = sequenceOf(
  process.argv[4] === "parser" ? parserSequence : deliverySequence,
  seed,
  number,
);
for (const { name, create } of wasmImplementationsFound) {
  const failure = replayAlone(
    () => ({ plain: plainImplementation.create(seed), other: create(seed) }),
    steps,
  );
  process.stdout.write(`${name}: ${failure ?? "no difference"}\n`);
  if (failure !== null) {
    process.exit(1);
  }
}
