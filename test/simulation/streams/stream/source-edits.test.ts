// Plays seeded sequences of edits of a stream's sources, and checks what each source owes the copy.
// test/compare/source-edits.ts plays the same sequences beside nats-server.

import { expect, setDefaultTimeout, test } from "bun:test";
import { bytesAsLatin1, textOfLatin1 } from "../../../../src/base/latin1-text.ts";
import {
  bodyIn,
  type EditOutcome,
  type EditPlan,
  EditPlayer,
  editPlan,
  identityOf,
  keyOf,
  reusedStarts,
  selects,
  writesPerStep,
} from "../../../support/procedures/source-edits.ts";
import { pickedSeeds, seeds } from "../../../support/seeds.ts";
import { CopySites, range } from "../support/copy-sites.ts";

setDefaultTimeout(120_000);

async function play(plan: EditPlan, restarts: boolean): Promise<readonly EditOutcome[]> {
  const sites = await CopySites.of(1);
  let client = sites.client(0, "a");
  let settled = 0;
  await sites.run(20);
  return new EditPlayer(
    {
      request: async (subject, body) => {
        const sent = client.request(bytesAsLatin1(subject), bytesAsLatin1(body), "", 5000);
        return JSON.parse(textOfLatin1((await sites.finish(sent))?.body ?? ""));
      },
      finishJob: async (subject) => {
        const pulled = client.pull(subject, "", ({ reply }) => {
          client.publish(reply, "+ACK");
          return true;
        });
        expect(await sites.finish(pulled)).toBe(true);
      },
      nowMillis: () => sites.host(0).clock.wallMillis(),
      settle: async () => {
        // A named consumer's reader needs ten seconds to notice that it was created again.
        await sites.run(15_000);
        if (restarts && ++settled % 3 === 0) {
          await sites.restartHub();
          client = sites.client(0, "a");
          await sites.run(20);
        }
      },
    },
    plan,
  ).play();
}

/** For each step, the messages that its sources must have copied by then. */
function owed({ steps, retention, copyRetention }: EditPlan): readonly (readonly string[])[] {
  let firsts = new Map<string, number>();
  return steps.map(({ sources, isBlocked }, at) => {
    const next = (at + 1) * writesPerStep + 1;
    const before = firsts;
    firsts = new Map();
    // A stream of jobs does not go back for subjects that it has copied or skipped.
    const earlier =
      copyRetention === "limits" ? [] : steps.slice(0, at).flatMap((one) => one.sources);
    return sources.flatMap((source) => {
      // A running source ignores a later start. Only a limits origin is sure to have a history.
      const identity = `${identityOf(source)} ${source.keys}`;
      const isNew = (key: string): boolean =>
        !(selects(source, key) && earlier.some((one) => selects(one, key)));
      const hasHistory =
        retention === "limits" && source.consumer === "" && [1, 2, 3].map(keyOf).every(isNew);
      const first = before.get(identity) ?? Math.max(source.start?.at ?? 1, hasHistory ? 1 : next);
      firsts.set(identity, first);
      const sequences = isBlocked ? [] : range(first, next + writesPerStep - 1);
      return sequences
        .filter((sequence) => selects(source, keyOf(sequence)))
        .map((sequence) => `${source.prefix || "s"}.${keyOf(sequence)} ${sequence}`);
    });
  });
}

/** A copy of jobs owes each destination its history if several sources read the same subjects. */
function owedToFanOut({ steps, retention }: EditPlan, at: number): readonly string[] {
  const { sources = [], isBlocked = true } = steps[at] ?? {};
  const earlier = steps.slice(0, at).flatMap((step) => step.sources);
  const isPlain = [...earlier, ...sources].every(
    (one) => one.start === null && one.consumer === "",
  );
  if (isBlocked || retention !== "limits" || !isPlain) {
    return [];
  }
  return range(1, (at + 2) * writesPerStep).flatMap((sequence) => {
    const selecting = sources.filter((source) => selects(source, keyOf(sequence)));
    return selecting
      .filter(({ prefix }) => selecting.length > 1 && earlier.every((one) => one.prefix !== prefix))
      .map(({ prefix }) => `${prefix || "s"}.${keyOf(sequence)} ${sequence}`);
  });
}

test.each([...seeds(60), ...pickedSeeds([87, 217, 105, 423])])(
  "edits of sources skip and delete no message (seed %d)",
  async (seed) => {
    const plan = editPlan(seed);
    const outcomes = await play(plan, seed % 2 === 0);
    const wanted = owed(plan);
    // A start may go back, and a source learns a new filter of its consumer only when it
    // reconnects.
    const mayRepeat = plan.steps.some(({ sources }) =>
      sources.some(({ start, consumer }) => start !== null || consumer !== ""),
    );
    // A job is the same job under any subject.
    const idOf: (text: string) => unknown = plan.copyRetention === "limits" ? String : bodyIn;
    for (const [at, { copied, left }] of outcomes.entries()) {
      const missing = wanted[at]?.filter((text) => !copied.map(idOf).includes(idOf(text)));
      expect(missing, `after step ${at} of ${JSON.stringify(plan)}`).toEqual([]);
      expect(owedToFanOut(plan, at).filter((text) => !copied.includes(text))).toEqual([]);
      if (plan.retention === "workqueue") {
        const kept = new Set([...left, ...copied.map(bodyIn)]);
        expect([...kept].toSorted((one, other) => one - other)).toEqual(
          range(1, (at + 2) * writesPerStep),
        );
      }
      if (!mayRepeat) {
        expect(copied, JSON.stringify(plan)).toEqual([...new Set(copied)]);
      }
    }
  },
);

test.each([...seeds(12)])("a start applies once to each origin (seed %d)", async (seed) => {
  const sites = await CopySites.of(1);
  for (const name of "AB") {
    await sites.create(name, { subjects: [`s.${name}`] });
    await sites.write(writesPerStep, name);
  }
  await sites.createWorked("Q", {});
  const applied = new Set<string>();
  const jobs: number[] = [];
  for (const { origin, start, isFiltered, isPaused } of reusedStarts(seed)) {
    if (isPaused) {
      await sites.edit("Q", { sources: [] });
    }
    const filter = isFiltered && { filter_subject: `s.${origin}` };
    await sites.edit("Q", { sources: [{ name: origin, opt_start_seq: start, ...filter }] });
    if (!applied.has(`${origin} ${start}`)) {
      const offset = origin === "A" ? 0 : writesPerStep;
      jobs.push(...range(offset + start, offset + writesPerStep));
    }
    applied.add(`${origin} ${start}`);
    await sites.expectJobs(jobs);
  }
});
