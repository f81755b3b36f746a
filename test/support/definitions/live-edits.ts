// Generates pairs of definitions files, and applies the second while publishers keep trying every
// subject. Subjects are added, dropped and moved, and consumers and copies are added and
// refiltered.

import { expect } from "bun:test";
import type { Dice } from "../../fuzz/delivery-dice.ts";
import { apply } from "../apply-scenario.ts";
import type { ApiSession, Json } from "../nats-stores/api-session.ts";
import { waitUntil } from "../wait-until.ts";
import { checkSeeds } from "./file-edits.ts";

const subjects = ["a", "b", "c", "d", "größe", "f"];
const copyMillis = 20_000;

interface Origin {
  readonly name: string;
  readonly retention: string;
  readonly subjects: readonly string[];
  /** The filters by the name of each consumer or copy. */
  readonly consumers: ReadonlyMap<string, readonly string[]>;
  readonly copies: ReadonlyMap<string, readonly string[]>;
}

interface Acknowledged {
  readonly subject: string;
  readonly stream: string;
  readonly sequence: number;
}

export function checkLiveEdits(
  command: readonly string[],
  seeds: readonly number[],
  size: number,
): Promise<void> {
  return checkSeeds(command, seeds, size, checkLiveEdit);
}

function drawFile(dice: Dice, former: readonly Origin[]): readonly Origin[] {
  const names = ["S", "T", "U"].filter(
    (name) => former.some((one) => one.name === name) || !dice.onceIn(3),
  );
  const homes = new Map(
    subjects.map((subject) => {
      const home = former.find((one) => one.subjects.includes(subject))?.name;
      const keeps = home !== undefined && !dice.onceIn(3);
      return [
        subject,
        keeps ? home : dice.pick(["", ...names, ...(former.length === 0 ? [""] : [])]),
      ];
    }),
  );
  return names.map((name) => {
    const before = former.find((one) => one.name === name);
    const drawn = subjects.filter((subject) => homes.get(subject) === name);
    const own = drawn.length === 0 ? [`only.${name}`] : drawn;
    const retention =
      before?.retention ?? dice.pick(["interest", "interest", "interest", "workqueue", "limits"]);
    const some = (): readonly string[] => {
      const filters = own.filter(() => !dice.onceIn(3));
      return filters.length === 0 ? own : filters;
    };
    const readers = (all: readonly string[], kept: Origin["copies"] | undefined): string[] =>
      all.filter((one) => kept?.has(one) || dice.onceIn(2));
    const consumers = readers(retention === "workqueue" ? ["x"] : ["x", "y"], before?.consumers);
    const copies = readers([`${name}_MIRROR`, `${name}_ARCHIVE`], before?.copies);
    // A source never gives up a subject, because that would discard the messages that it awaits.
    const sourced = (copy: string): readonly string[] =>
      copy.endsWith("MIRROR")
        ? [">"]
        : [...new Set([...(before?.copies.get(copy) ?? []), ...some()])];
    return {
      name,
      retention,
      subjects: own,
      consumers: new Map(consumers.map((one) => [one, some()])),
      copies: new Map(copies.map((one) => [one, sourced(one)])),
    };
  });
}

function streamsOf(origins: readonly Origin[], num_replicas: number): Json[] {
  return origins.flatMap(({ name, retention, subjects: own, consumers, copies }) => [
    {
      name,
      retention,
      num_replicas,
      subjects: own,
      consumers: [...consumers].map(([one, filter_subjects]) => ({ name: one, filter_subjects })),
    },
    ...[...copies].map(([copy, filters]) => ({
      name: copy,
      num_replicas,
      ...(copy.endsWith("MIRROR")
        ? { mirror: { name } }
        : { sources: [{ name, subject_transforms: filters.map((src) => ({ src, dest: src })) }] }),
    })),
  ]);
}

async function publishDuring(
  session: ApiSession,
  work: Promise<unknown>,
): Promise<readonly Acknowledged[]> {
  const acknowledged: Acknowledged[] = [];
  let isDone = false;
  const publishers = subjects.map(async (subject) => {
    while (!isDone) {
      const reply = await session.connection
        .request(subject, "", { timeout: 500 })
        .catch(() => null);
      const { stream, seq }: Json = reply?.json() ?? {};
      if (seq > 0) {
        acknowledged.push({ subject, stream, sequence: seq });
      }
    }
  });
  await work.finally(() => {
    isDone = true;
  });
  await Promise.all(publishers);
  return acknowledged;
}

async function checkLiveEdit(
  dice: Dice,
  session: ApiSession,
  url: string,
  size: number,
): Promise<void> {
  const first = drawFile(dice, []);
  const second = drawFile(dice, first);
  const files = [first, second].map((origins) => ({ streams: streamsOf(origins, size) }));
  const [before = {}, after = {}] = files;
  expect(await apply(url, before)).toEndWith("exit 0");
  const applied = apply(url, after, "--force");
  const acknowledged = await publishDuring(session, applied);
  expect(await applied, JSON.stringify(files)).toEndWith("exit 0");
  expect(await apply(url, after, "--dry-run")).toEndWith("exit 0");
  for (const origin of second) {
    const former = first.find(({ name }) => name === origin.name);
    // A reader that is added to a running subject begins when it exists.
    const owed = (filters: readonly string[], had: readonly string[] | undefined) =>
      acknowledged.filter(
        ({ stream, subject }) =>
          stream === origin.name &&
          matches(filters, subject) &&
          origin.subjects.includes(subject) &&
          (matches(had ?? [], subject) || !former?.subjects.includes(subject)),
      );
    for (const [name, filters] of origin.consumers) {
      const stored = await storedIn(session, origin.name);
      const lost = owed(filters, former?.consumers.get(name)).filter(
        ({ sequence }) => !stored(sequence),
      );
      expect(lost, `lost for ${origin.name} > ${name} of ${JSON.stringify(files)}`).toEqual([]);
    }
    for (const [name, filters] of origin.copies) {
      const bySubject = Map.groupBy(
        owed(filters, former?.copies.get(name)),
        ({ subject }) => subject,
      );
      const hasAll = async (): Promise<boolean> => {
        const { state } = await session.require(`STREAM.INFO.${name}`, { subjects_filter: ">" });
        return [...bySubject].every(
          ([subject, all]) => (state.subjects?.[subject] ?? 0) >= all.length,
        );
      };
      await waitUntil(`the messages for ${name} of ${JSON.stringify(files)}`, hasAll, copyMillis);
    }
  }
}

function matches(filters: readonly string[], subject: string): boolean {
  return filters.includes(">") || filters.includes(subject);
}

async function storedIn(
  session: ApiSession,
  stream: string,
): Promise<(sequence: number) => boolean> {
  const { state } = await session.require(`STREAM.INFO.${stream}`, { deleted_details: true });
  const deleted = new Set<number>(state.deleted);
  return (sequence) =>
    sequence >= state.first_seq && sequence <= state.last_seq && !deleted.has(sequence);
}
