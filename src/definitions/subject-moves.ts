// Finds the subjects that a file moves from one stream to another, and plans their return if the
// other stream has not taken them. Subjects may not overlap, so the former stream must release a
// subject before the server can accept or reject the new one.

import { commonSubjects, coversAll, shareSubjects } from "../config/subject-lists.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import type { Change } from "./comparison.ts";
import type { Definition } from "./definition.ts";
import { type Difference, updatedConfig } from "./differences.ts";
import { originsIn, risks, textsIn } from "./update-rules.ts";

export interface SubjectMove {
  /** The part of a stored subject that the other stream is to have. */
  readonly subject: string;
  readonly from: Change;
  readonly to: Change;
}

/** An update that adds the subjects to the stream that has released them. */
export interface SubjectReturn {
  readonly subjects: readonly string[];
  readonly config: JsonObject;
}

export function movesIn(changes: readonly Change[]): readonly SubjectMove[] {
  const streams = changes.filter(setsSubjects);
  return streams.flatMap((from) => {
    const stored = from.kind === "missing" ? [] : subjectsOf(from.config);
    const kept = definedSubjectsOf(from.definition);
    const released = stored.filter((subject) => !coversAll(kept, [subject]));
    return (released.length === 0 ? [] : streams)
      .filter((to) => to !== from)
      .flatMap((to) =>
        commonSubjects(released, definedSubjectsOf(to.definition)).map((subject) => ({
          subject,
          from,
          to,
        })),
      );
  });
}

/**
 * Returns null if each of the `moved` subjects still has a stream. `config` and `others` are the
 * configurations that the server reports after the run, because a stream whose change has failed
 * may have its subjects nevertheless.
 */
export function planReturn(
  definition: Definition,
  moved: readonly string[],
  config: JsonObject,
  others: readonly JsonObject[],
): SubjectReturn | null {
  const [own, taken] = [subjectsOf(config), others.flatMap(subjectsOf)];
  const subjects = widestOf(
    moved.filter((subject) => !coversAll(own, [subject]) && !shareSubjects(taken, [subject])),
  );
  const given = { subjects: widestOf([...own, ...subjects]) };
  return subjects.length === 0
    ? null
    : { subjects, config: updatedConfig({ ...definition, given }, config) };
}

/**
 * Whether a forced update may have left a stream without a consumer or without space for a subject
 * that it has released. After a return, the stream would confirm those messages and discard them or
 * others, whereas without a stream the publisher gets an error. `config` is the stream's
 * configuration after the run.
 */
export function mayDiscardReturned(
  stream: string,
  config: JsonObject,
  changes: readonly Change[],
): boolean {
  const { retention } = config;
  // A copy drains the jobs that no worker's filter matches.
  const discards = ({ field, risk }: Difference): boolean =>
    risk === risks.discards ||
    risk === risks.skipsJobs ||
    (field === "subject_transform" && retention !== "limits");
  return changes.some((change) => {
    if (change.kind === "missing") {
      return false;
    }
    if (change.definition.stream === stream) {
      return change.differences.some(discards);
    }
    // An interest stream keeps no message that its copy has dropped or no longer waits for.
    const hasInterest = retention === "interest" && originsIn(change.config).includes(stream);
    return hasInterest && change.differences.some(({ risk }) => risk === risks.discards);
  });
}

/** The server rejects a stream in which one subject covers another. */
function widestOf(subjects: readonly string[]): readonly string[] {
  const distinct = [...new Set(subjects)];
  return distinct.filter(
    (subject) => !distinct.some((other) => other !== subject && coversAll([other], [subject])),
  );
}

function setsSubjects(change: Change): boolean {
  return change.kind === "missing"
    ? change.definition.consumer === null
    : change.differences.some(({ field }) => field === "subjects");
}

function definedSubjectsOf({ initial, given }: Definition): readonly string[] {
  return subjectsOf({ ...initial, ...given });
}

function subjectsOf(config: JsonObject): readonly string[] {
  return textsIn(config["subjects"]);
}
