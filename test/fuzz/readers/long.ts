// Runs the input fuzzers with one seed after another. It takes the options of
// `bun run test:explore`: bun test/fuzz/readers/long.ts --minutes 10 [--only jwt,links]

import { explore } from "../../explore/explore.ts";
import type { Kind } from "../../explore/kind.ts";
import { fuzz, readers, repeatCommand } from "./readers.ts";

/**
 * A run takes a second or two. Much more points to a reader that is not linear, or to a busy loop.
 */
const slowMillis = 5000;

export const inputFuzzers: readonly Kind[] = readers.map((reader) => ({
  name: reader.name,
  share: 1,
  command: (seed) => repeatCommand(reader.name, seed),
  run: async (seed) => {
    const began = process.cpuUsage();
    await fuzz(reader, seed);
    const millis = Math.round(process.cpuUsage(began).user / 1000);
    if (millis > slowMillis) {
      process.stdout.write(`slow: ${reader.name}, seed ${seed} took ${millis} ms of CPU\n`);
    }
  },
}));

if (import.meta.main) {
  await explore(inputFuzzers);
}
