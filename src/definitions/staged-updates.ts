// Splits the updates that would let a stream drop messages before their readers exist. Such a
// stream gets its added subjects and sources last, a moved subject stays in its former stream until
// then, and the consumers of an interest stream give up subjects only afterwards.

import {
  commonSubjects,
  coversAll,
  overlapEachOther,
  shareSubjects,
  widestOf,
} from "../config/subject-lists.ts";
import type { Change } from "./comparison.ts";
import { differencesOf } from "./differences.ts";
import { integerIn } from "./field-kinds.ts";
import { definedSubjectsOf, movesIn, type SubjectMove } from "./subject-moves.ts";
import { filtersOf, textsIn } from "./update-rules.ts";

export type Update = Extract<Change, { readonly kind: "different" }>;

/** The part of a staged update that is not to be sent yet. */
export interface Withheld {
  readonly subjects: readonly string[];
  /** Whether the fields of `isLateField` keep their stored values. */
  readonly hasLateFields: boolean;
  /** The stream keeps these subjects, because the streams that are to have them are not ready. */
  readonly moves: readonly SubjectMove[];
}

export interface StagedUpdate {
  readonly change: Update;
  /** False if the update is staged only because a subject moves to a stream that waits. */
  readonly awaitsReaders: boolean;
  readonly withheld: Withheld;
  /** The subjects that other streams and the stream's own push consumers need it to give up. */
  readonly needed: readonly string[];
}

/** These fields let more messages into a stream, or make it drop those without a consumer. */
const intakeFields = ["sources", "subject_transform", "retention"];

/** `copies` has the names of the file's mirrors and sourcing streams by that of their origin. */
export function stagedUpdatesIn(
  changes: readonly Change[],
  copies: ReadonlyMap<string, readonly string[]>,
): readonly StagedUpdate[] {
  const consumers = Map.groupBy(changes.filter(gainsSubjects), (one) => one.definition.stream);
  const updates = changes.filter(isStreamUpdate);
  const waiting: ReadonlySet<Change> = new Set(
    updates.filter((change) => {
      const { stream } = change.definition;
      const retention = retentionOf(change);
      // A copy drains the jobs that no worker's filter matches.
      const mayDrop = copies.has(stream)
        ? retention !== "limits"
        : retention === "interest" && (consumers.has(stream) || differs(change, "retention"));
      return mayDrop && (addedSubjectsOf(change).length > 0 || hasOtherIntake(change));
    }),
  );
  const withheldFrom = (change: Change): readonly string[] =>
    change.kind === "different" && waiting.has(change) && change.config["retention"] !== "limits"
      ? addedSubjectsOf(change)
      : [];
  const allMoves = Map.groupBy(waiting.size === 0 ? [] : movesIn(changes), ({ from }) => from);
  return updates.flatMap((change) => {
    const own = allMoves.get(change) ?? [];
    const moves = own.filter(({ to }) => withheldFrom(to).length > 0);
    const awaitsReaders = waiting.has(change);
    const deliverSubjects = (consumers.get(change.definition.stream) ?? []).flatMap(
      ({ definition }) => textsIn([definition.given["deliver_subject"] || []].flat()),
    );
    const needed = [...own.map(({ subject }) => subject), ...deliverSubjects];
    const withheld = { subjects: withheldFrom(change), hasLateFields: awaitsReaders, moves };
    return awaitsReaders || moves.length > 0 ? { change, awaitsReaders, withheld, needed } : [];
  });
}

/** Whether the update changes one of the `intakeFields`. */
export function hasOtherIntake(change: Update): boolean {
  return intakeFields.some((field) => differs(change, field));
}

/** Returns the update without the withheld part. It may then have no differences. */
export function partOf({ change, needed }: StagedUpdate, withheld: Withheld): Update {
  const given = Object.fromEntries(
    Object.entries(change.definition.given).filter(
      ([field]) => !(withheld.hasLateFields && isLateField(change, field)),
    ),
  );
  if (withheld.subjects.length + withheld.moves.length > 0) {
    const stored = textsIn(change.config["subjects"]);
    const subjects = widestOf([
      ...definedSubjectsOf(change.definition).filter((one) => !withheld.subjects.includes(one)),
      ...commonSubjects(stored, withheld.subjects),
      ...withheld.moves.map(({ subject }) => subject),
    ]);
    // An empty list would mean the stream's name.
    given["subjects"] =
      subjects.length > 0 ? subjects : stored.filter((one) => !shareSubjects(needed, [one]));
  }
  const definition = { ...change.definition, given };
  return { ...change, definition, differences: differencesOf(definition, change.config) };
}

/**
 * nats-server rejects the second update of a stream that is sealed, moving or scaling down. More
 * replicas come first, because a new consumer may ask for them.
 */
function isLateField({ definition, config }: Update, field: string): boolean {
  return field === "num_replicas"
    ? integerIn(definition.given[field]) < integerIn(config[field])
    : [...intakeFields, "sealed", "placement"].includes(field);
}

/**
 * Returns the first update of a consumer that gives up subjects, which only adds its new ones. Null
 * if there are none, and `change` itself if no filter can have both its former and its new
 * subjects.
 */
export function wideningOf(change: Update): Update | null {
  const [former, wanted] = filtersAround(change);
  const both = widestOf([...former, ...wanted]);
  if (coversAll(former, wanted)) {
    return null;
  }
  if (coversAll(wanted, former) || overlapEachOther(both)) {
    return change;
  }
  const given = { ...change.definition.given, filter_subject: "", filter_subjects: both };
  return { ...change, definition: { ...change.definition, given } };
}

/** Whether the change creates a consumer, or lets its filter match further subjects. */
export function gainsSubjects(change: Change): boolean {
  const isConsumer = change.definition.consumer !== null;
  return isConsumer && (change.kind === "missing" || !coversAll(...filtersAround(change)));
}

export function losesSubjects(change: Change): change is Update {
  if (change.kind === "missing" || change.definition.consumer === null) {
    return false;
  }
  const [former, wanted] = filtersAround(change);
  return !coversAll(wanted, former);
}

export function retentionOf({ config, definition }: Update): unknown {
  return definition.given["retention"] ?? config["retention"];
}

export function differs({ differences }: Update, name: string): boolean {
  return differences.some(({ field }) => field === name);
}

function filtersAround({ config, definition }: Update): [readonly string[], readonly string[]] {
  return [filtersOf(config), filtersOf({ ...config, ...definition.given })];
}

/** An interrupted creation still has limits retention, so it drops nothing. */
export function isStreamUpdate(change: Change): change is Update {
  return (
    change.kind === "different" && change.definition.consumer === null && !change.isInterrupted
  );
}

function addedSubjectsOf(change: Update): readonly string[] {
  const stored = textsIn(change.config["subjects"]);
  return differs(change, "subjects")
    ? definedSubjectsOf(change.definition).filter((subject) => !coversAll(stored, [subject]))
    : [];
}
