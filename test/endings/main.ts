// Runs the whole matrix of endings, prints each fault, and exits with 1 if there was one.
// Usage: bun run test:endings [--rounds N] [--workers N] [--only REGEXP]

import { parseArgs } from "node:util";
import { print } from "../compare/estates/command-line.ts";
import { matrix } from "./matrix.ts";

interface Result {
  readonly name: string;
  readonly faults: readonly string[];
}

/** A stride that is coprime to the number of cells mixes those that wait with those that work. */
const stride = 7919;

const { values: flags } = parseArgs({
  options: {
    rounds: { type: "string", default: "1" },
    // Most of a cell's time is spent waiting.
    workers: { type: "string", default: "19" },
    only: { type: "string", default: "" },
    // Set for a worker process: its index.
    worker: { type: "string" },
  },
});
const cells = matrix.filter(({ name }) => new RegExp(flags.only).test(name));
const total = cells.length * Number(flags.rounds);
const workers = Number(flags.workers);

/** With the runtime's 8 fast memories, each further embedded server forces a full collection. */
const env = { ...process.env, BUN_JSC_maxNumWasmFastMemories: "256" };

/**
 * Runs one cell at a time. On a busy machine, the burst of a second cell would block this one's
 * receivers for so long that the server rightly gives up on them.
 */
async function work(first: number): Promise<void> {
  for (let next = first; next < total; next += workers) {
    const cell = cells[(next * stride) % cells.length];
    const faults = await cell?.run().catch((error: unknown) => [String(error)]);
    print(JSON.stringify({ name: cell?.name, faults }));
  }
}

/** Returns whether every cell passed. */
async function supervise(): Promise<boolean> {
  let passed = 0;
  const follow = async (index: number): Promise<void> => {
    const command = [process.execPath, ...process.argv.slice(1), `--worker=${index}`];
    const child = Bun.spawn(command, { stderr: "inherit", env });
    let text = "";
    for await (const chunk of child.stdout.pipeThrough(new TextDecoderStream())) {
      const lines = (text + chunk).split("\n");
      text = lines.pop() ?? "";
      for (const { name, faults } of lines.map((line): Result => JSON.parse(line))) {
        if (faults.length === 0) {
          passed += 1;
        } else {
          print(`${name}: ${faults.join("; ")}`);
        }
      }
    }
  };
  await Promise.all(Array.from({ length: workers }, (_, index) => follow(index)));
  print(`${passed} of ${total} cells passed in ${Math.round(performance.now() / 1000)} s`);
  return passed === total && total > 0;
}

if (flags.worker === undefined) {
  process.exitCode = (await supervise()) ? 0 : 1;
} else {
  await work(Number(flags.worker));
}
