// Runs the input fuzzers with one seed after another, and exits with 1 if any of them found
// something: bun test/fuzz/readers/long.ts --minutes 10 [--seed 1] [--only jwt,links]

import { inspect, parseArgs } from "node:util";
import { fuzz, readers } from "./readers.ts";

/**
 * A run takes a second or two. Much more points to a reader that is not linear, or to a busy loop.
 */
const slowMillis = 5000;
const text = { type: "string" } as const;
const { values } = parseArgs({ options: { minutes: text, seed: text, only: text } });
const chosen = readers.filter(({ name }) => values.only?.split(",").includes(name) ?? true);
const end = performance.now() + Number(values.minutes ?? 10) * 60_000;
const firstSeed = Number(values.seed ?? Date.now() % 1_000_000);
const totals = chosen.map((reader) => ({ reader, seeds: 0, inputs: 0, millis: 0 }));
let current = "";

function report(failure: unknown): void {
  process.exitCode = 1;
  process.stdout.write(`FAILED ${current}: ${inspect(failure)}\n`);
}

process.on("unhandledRejection", report);
process.stdout.write(`first seed: ${firstSeed}\n`);
while (performance.now() < end) {
  // Every reader gets the same share of the time.
  const total = totals.reduce((min, one) => (one.millis < min.millis ? one : min));
  const seed = firstSeed + total.seeds++;
  const began = process.cpuUsage();
  current = `${total.reader.name}, seed ${seed}`;
  total.inputs += (await fuzz(total.reader, seed).catch(report)) ?? 0;
  const millis = process.cpuUsage(began).user / 1000;
  total.millis += millis;
  if (millis > slowMillis) {
    process.stdout.write(`slow: ${current} took ${Math.round(millis)} ms of CPU\n`);
  }
  Bun.gc(false);
}
for (const { reader, seeds, inputs } of totals) {
  process.stdout.write(`${reader.name}: ${seeds} seeds, ${inputs} damaged inputs\n`);
}
process.exit();
