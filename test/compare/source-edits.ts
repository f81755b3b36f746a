// Plays seeded sequences of edits of a stream's sources on Midge and on nats-server. Midge's copy
// must have every message of nats-server's, and must lose none that nats-server keeps anywhere.
// The worker of a work queue or interest copy must get no job twice that it gets once there,
// except in the documented cases that `reasonToRepeat` names and the summary counts.
// Usage: bun test/compare/source-edits.ts [--seed 1] [--runs 200] [--verbose] [--json FILE]
// [--expected FILE]

import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { parseArgs } from "node:util";
import { connect } from "@nats-io/transport-node";
import { temporaryDirectory } from "../support/nats-stores/kept-stores.ts";
import {
  bodyIn,
  type EditedServer,
  type EditOutcome,
  type EditPlan,
  EditPlayer,
  editPlan,
  keyOf,
  selects,
} from "../support/procedures/source-edits.ts";
import { ServerProcess, serverCommand } from "../support/server-process.ts";
import { hasReference, referenceCommand } from "./both-servers.ts";

/** Neither server reports that a source has finished, and both retry after up to a few seconds. */
const quietMillis = 4000;
const maxSettleRounds = 10;
const batchSize = 100;
const referenceStalled = "nats-server stalled";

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
    finishJob: async (subject) => {
      const { reply = "" } = await client.request(subject, "", { timeout: 60_000, noMux: true });
      await client.request(reply, "+ACK", { timeout: 60_000 });
    },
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

/** The outcomes on nats-server. A file keeps them by seed, so that each seed is played once. */
async function expectedOutcomes(
  seeds: readonly number[],
  path: string | undefined,
): Promise<readonly (readonly EditOutcome[])[]> {
  const saved: Record<number, readonly EditOutcome[]> =
    path !== undefined && existsSync(path) ? JSON.parse(readFileSync(path, "utf8")) : {};
  const missing = seeds.filter((seed) => saved[seed] === undefined);
  const played = missing.length === 0 ? [] : await play(referenceCommand, missing);
  for (const [at, seed] of missing.entries()) {
    saved[seed] = played[at] ?? [];
  }
  if (path !== undefined) {
    writeFileSync(path, JSON.stringify(saved));
  }
  return seeds.map((seed) => saved[seed] ?? []);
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
  const body = bodyIn(text);
  return ours.some(
    ({ copied, left }, step) =>
      !left.includes(body) &&
      copied.some((one) => one.endsWith(` ${body}`)) &&
      others[step]?.left.includes(body) &&
      !others[step].copied.some((one) => one.endsWith(` ${body}`)),
  );
}

/** The documented reason why an edit has made Midge copy this job again, or "". */
function reasonToRepeat({ steps }: EditPlan, ours: readonly EditOutcome[], body: number): string {
  const at = ours.findIndex(
    ({ copied }) => copied.filter((one) => bodyIn(one) === body).length > 1,
  );
  const selecting = steps
    .slice(0, at + 1)
    .map(({ sources }) => sources.filter((source) => selects(source, keyOf(body))));
  const [current = [], earlier] = [selecting.at(-1), selecting.slice(0, -1).flat()];
  const copies = ours[at]?.copied.filter((one) => bodyIn(one) === body) ?? [];
  if (current.length > 1 && new Set(copies).size === copies.length) {
    return "two sources give it different subjects";
  }
  // The edit that goes back may have been blocked, so it need not be the last.
  const goesBack = [...earlier, ...current].some(
    ({ start }, index) =>
      start !== null &&
      start.at <= body &&
      index > 0 &&
      earlier.slice(0, index).every((other) => !Bun.deepEquals(other.start, start)),
  );
  if (goesBack) {
    return "a new start goes back";
  }
  const isRefiltered = steps
    .slice(1, at + 1)
    .some(({ sources }, before) =>
      sources.some(
        (source) =>
          source.consumer !== "" &&
          selects(source, keyOf(body)) &&
          steps[before]?.sources.some(
            (other) => other.consumer === source.consumer && !selects(other, keyOf(body)),
          ),
      ),
    );
  return isRefiltered ? "a consumer's filters were changed in place" : "";
}

/** The reason why this difference is no failure, or "". */
function excuseFor(
  plan: EditPlan,
  ours: readonly EditOutcome[],
  others: readonly EditOutcome[],
  text: string,
): string {
  if (text.startsWith("repeated")) {
    return reasonToRepeat(plan, ours, bodyIn(text));
  }
  return isLate(ours, others, text) ? referenceStalled : "";
}

function differences(plan: EditPlan, ours: EditOutcome, reference: EditOutcome): readonly string[] {
  const hasJobs = plan.copyRetention !== "limits";
  const bodies = ({ copied, left }: EditOutcome): ReadonlySet<number> =>
    new Set([...left, ...copied.map(bodyIn)]);
  // A job is the same job under any subject.
  const copies = ({ copied }: EditOutcome): ReadonlySet<string | number> =>
    new Set<string | number>(hasJobs ? copied.map(bodyIn) : copied);
  const repeats = ({ copied }: EditOutcome): ReadonlySet<number> =>
    new Set(hasJobs ? copied.map(bodyIn).filter((body, at, jobs) => jobs.indexOf(body) < at) : []);
  return [
    ...[...copies(reference).difference(copies(ours))].map((text) => `not copied: ${text}`),
    ...[...repeats(ours).difference(repeats(reference))].map((body) => `repeated: ${body}`),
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
    // Writes the failures and the documented repeats to this file, for the comparison of releases.
    json: { type: "string" },
    // The outcomes of nats-server vary between runs, so two builds must share them in this file.
    expected: { type: "string" },
  },
});
const all = Array.from({ length: Number(values.runs) }, (_, at) => Number(values.seed) + at);
let [failed, own, theirs] = [0, 0, 0];
const excusedSeeds = new Map<string, number[]>();
const faults: Record<string, string> = {};
for (let first = 0; first < all.length; first += batchSize) {
  const seeds = all.slice(first, first + batchSize);
  const [midge, reference] = await Promise.all([
    play(serverCommand(), seeds),
    expectedOutcomes(seeds, values.expected),
  ]);
  for (const [at, seed] of seeds.entries()) {
    const [ours = [], others = []] = [midge[at], reference[at]];
    const [last, lastOther] = [ours.at(-1), others.at(-1)];
    const found = last && lastOther ? differences(editPlan(seed), last, lastOther) : ["no outcome"];
    const excuses = new Set<string>();
    for (const text of found) {
      const excuse = excuseFor(editPlan(seed), ours, others, text);
      excuses.add(excuse);
      if (excuse !== referenceStalled) {
        faults[`seed ${seed}: ${text}`] = excuse || "unlike nats-server";
      }
    }
    const isFailure = excuses.delete("");
    failed += isFailure ? 1 : 0;
    for (const excuse of excuses) {
      excusedSeeds.getOrInsert(excuse, []).push(seed);
    }
    own += last?.copied.length ?? 0;
    theirs += lastOther?.copied.length ?? 0;
    if (isFailure || values.verbose) {
      const { retention, copyRetention, isKept, steps } = editPlan(seed);
      print(
        `seed ${seed} (${retention}${isKept ? ", kept," : ""} to ${copyRetention}): ${found.join(", ")}`,
      );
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
for (const [excuse, seeds] of excusedSeeds) {
  print(`${seeds.length} differ because ${excuse} (seeds ${seeds.join(", ")})`);
}
print(
  `${failed} of ${all.length} sequences failed; Midge copied ${own} messages, and nats-server ${theirs}`,
);
if (values.json !== undefined) {
  await Bun.write(values.json, JSON.stringify(faults));
}
process.exit(failed === 0 ? 0 : 1);
