// Plays seeded sequences of edits of a stream's sources on Midge and on nats-server. Midge's copy
// must have every message of nats-server's, and must lose none that nats-server keeps anywhere.
// Usage: bun test/compare/source-edits.ts [--seed 1] [--runs 200] [--verbose]

import { parseArgs } from "node:util";
import { connect } from "@nats-io/transport-node";
import { temporaryDirectory } from "../support/nats-stores/kept-stores.ts";
import {
  type EditedServer,
  type EditOutcome,
  EditPlayer,
  editPlan,
} from "../support/procedures/source-edits.ts";
import { ServerProcess, serverCommand } from "../support/server-process.ts";
import { hasReference, referenceCommand } from "./both-servers.ts";

/** Neither server reports that a source has finished, and both retry after up to a few seconds. */
const quietMillis = 4000;
const maxSettleRounds = 10;
const batchSize = 100;

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

async function play(
  command: readonly string[],
  seeds: readonly number[],
): Promise<readonly (readonly EditOutcome[])[]> {
  using store = temporaryDirectory();
  const config = `jetstream { store_dir: "${store.path}" }`;
  await using running = await ServerProcess.start({ command, config });
  await using client = await connect({ servers: running.url });
  const server: EditedServer = {
    request: async (subject, body) =>
      (
        await client.request(subject, body, { timeout: 60_000 }).catch((cause: unknown) => {
          throw new Error(`${command.join(" ")} did not reply to ${subject}`, { cause });
        })
      ).json(),
    nowMillis: Date.now,
    settle: async (progress) => {
      let [before, after] = ["none", ""];
      for (let round = 0; round < maxSettleRounds && before !== after; round++) {
        await Bun.sleep(quietMillis);
        [before, after] = [after, await progress()];
      }
    },
  };
  return await Promise.all(seeds.map((seed) => new EditPlayer(server, editPlan(seed)).play()));
}

/**
 * Whether nats-server's source stalled, so that its work queue still had a job which Midge had
 * taken. A later edit may then give the job another subject there.
 */
function isLate(
  ours: readonly EditOutcome[],
  others: readonly EditOutcome[],
  text: string,
): boolean {
  const body = Number(text.split(" ").at(-1));
  return ours.some(
    ({ copied, left }, step) =>
      !left.includes(body) &&
      copied.some((one) => one.endsWith(` ${body}`)) &&
      others[step]?.left.includes(body) &&
      !others[step].copied.some((one) => one.endsWith(` ${body}`)),
  );
}

function differences(ours: EditOutcome, reference: EditOutcome): readonly string[] {
  const bodies = ({ copied, left }: EditOutcome): ReadonlySet<number> =>
    new Set([...left, ...copied.map((text) => Number(text.split(" ")[1]))]);
  return [
    ...[...new Set(reference.copied).difference(new Set(ours.copied))].map(
      (text) => `not copied: ${text}`,
    ),
    ...[...bodies(reference).difference(bodies(ours))].map((body) => `lost: ${body}`),
  ];
}

if (!hasReference) {
  print("skipped: MIDGE_REFERENCE names no nats-server to compare with");
  process.exit(0);
}
const { values } = parseArgs({
  options: {
    seed: { type: "string", default: "1" },
    runs: { type: "string", default: "200" },
    verbose: { type: "boolean", default: false },
  },
});
const all = Array.from({ length: Number(values.runs) }, (_, at) => Number(values.seed) + at);
let [failed, late, own, theirs] = [0, 0, 0, 0];
for (let first = 0; first < all.length; first += batchSize) {
  const seeds = all.slice(first, first + batchSize);
  const [midge, reference] = await Promise.all([
    play(serverCommand(), seeds),
    play(referenceCommand, seeds),
  ]);
  for (const [at, seed] of seeds.entries()) {
    const [ours = [], others = []] = [midge[at], reference[at]];
    const [last, lastOther] = [ours.at(-1), others.at(-1)];
    const found = last && lastOther ? differences(last, lastOther) : ["no outcome"];
    const isFailure = found.some((text) => !isLate(ours, others, text));
    failed += isFailure ? 1 : 0;
    late += found.length > 0 && !isFailure ? 1 : 0;
    own += last?.copied.length ?? 0;
    theirs += lastOther?.copied.length ?? 0;
    if (found.length > 0 || values.verbose) {
      const { retention, isKept, steps } = editPlan(seed);
      print(`seed ${seed} (${retention}${isKept ? ", kept" : ""}): ${found.join(", ")}`);
      steps.forEach((step, index) => {
        print(`  ${JSON.stringify(step)}`);
        for (const [name, outcomes] of [
          ["Midge", ours],
          ["nats-server", others],
        ] as const) {
          const added = outcomes[index]?.copied.slice(outcomes[index - 1]?.copied.length ?? 0);
          print(`    ${name} copies ${added}; the origin has ${outcomes[index]?.left}`);
        }
      });
    }
  }
}
print(
  `${failed} of ${all.length} sequences failed, and ${late} differ because nats-server stalled; Midge copied ${own} messages, and nats-server ${theirs}`,
);
process.exit(failed === 0 ? 0 : 1);
