// Decides whether an update of a stream's sources is safe: every message that was to be copied is
// still copied, under the same subject, and none is copied twice.

import { coversAll, shareSubjects } from "../config/subject-lists.ts";
import { Fields, isJsonObject, type JsonObject } from "../formats/json-fields.ts";
import { count, time } from "./field-kinds.ts";
import { type Risk, risks, type UpdateRule } from "./update-rules.ts";

/** One filter of a source. */
interface Selection {
  /** Identifies the origin stream, and the origin's consumer if the source names one. */
  readonly origin: string;
  readonly start: string;
  readonly filter: string;
  /** Empty if the messages keep their subjects. */
  readonly destination: string;
  /** Identifies the source by all that decides which messages it copies. */
  readonly source: string;
}

export const sourcesRule: UpdateRule = ({ current, defined, isMidge }) => {
  const [before, after] = [selectionsByOrigin(current), selectionsByOrigin(defined)];
  for (const origin of new Set([...before.keys(), ...after.keys()])) {
    const risk = riskOf(before.get(origin) ?? [], after.get(origin) ?? [], isMidge);
    if (risk !== null) {
      return risk;
    }
  }
  return null;
};

/** Compares the selections of one origin. */
function riskOf(
  before: readonly Selection[],
  after: readonly Selection[],
  isMidge: boolean,
): Risk | null {
  const sourcesOf = (list: readonly Selection[]) => new Set(list.map(({ source }) => source));
  const [former, kept] = [sourcesOf(before), sourcesOf(after)];
  const edited = before.filter(({ source }) => !kept.has(source));
  const added = after.filter(({ source }) => !former.has(source));
  for (const old of edited) {
    const successor = added.find(({ filter }) => coversAll([filter], [old.filter]));
    if (successor === undefined) {
      // An origin with interest retention discards the messages that were not copied yet.
      return risks.discards;
    }
    const hasSameSubjects =
      successor.destination === old.destination &&
      (old.destination === "" || successor.filter === old.filter);
    if (successor.start !== old.start || !hasSameSubjects) {
      return risks.repeats;
    }
  }
  const overlaps = (one: Selection): boolean =>
    after.some((other) => other !== one && shareSubjects([one.filter], [other.filter]));
  if (before.length > 0 && added.some(overlaps)) {
    return risks.repeats;
  }
  // nats-server takes a source with other filters for a new one, and reads the origin again.
  return edited.length > 0 && !isMidge ? risks.repeatsOnNatsServer : null;
}

function selectionsByOrigin(sources: unknown): ReadonlyMap<string, readonly Selection[]> {
  const selections = objectsIn(sources).flatMap(selectionsOf);
  return Map.groupBy(selections, ({ origin }) => origin);
}

/** The deliver prefix and subject do not count: with other ones, a source only reconnects. */
function selectionsOf(config: JsonObject): readonly Selection[] {
  const inner = (block: string, key: string): string =>
    new Fields(new Fields(config).object(block) ?? {}).string(key, "");
  const origin = JSON.stringify([
    config["name"],
    inner("external", "api"),
    inner("consumer", "name"),
  ]);
  const start = `${count.print(config["opt_start_seq"])} ${time.print(config["opt_start_time"])}`;
  const transforms = objectsIn(config["subject_transforms"]);
  const parts = (transforms.length > 0 ? transforms : [{ src: config["filter_subject"] }]).map(
    ({ src, dest }: JsonObject) => ({
      filter: String(src || ">"),
      destination: String(dest || ""),
    }),
  );
  const source = JSON.stringify([start, parts]);
  return parts.map((part) => ({ origin, start, source, ...part }));
}

function objectsIn(value: unknown): readonly JsonObject[] {
  return Array.isArray(value) ? value.filter(isJsonObject) : [];
}
