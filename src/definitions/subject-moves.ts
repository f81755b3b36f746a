// Finds the subjects that a file moves from one stream to another, and gives them back if the
// other stream has not taken them. Subjects may not overlap, so the former stream must release a
// subject before the server can accept or reject the new one.

import type { Result } from "../base/result.ts";
import type { ApiFailure } from "../client/api-request.ts";
import { inParallel } from "../client/concurrency.ts";
import { commonSubjects, coversAll, shareSubjects, widestOf } from "../config/subject-lists.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import type { Change } from "./comparison.ts";
import type { Definition } from "./definition.ts";
import { type Difference, updatedConfig } from "./differences.ts";
import type { Outcome, Send } from "./outcome.ts";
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

/** Gives each subject back to its former stream if the stream that was to take it has failed. */
export async function returnSubjects(
  outcomes: readonly Outcome[],
  send: Send,
): Promise<readonly Outcome[]> {
  const failures = new Set(outcomes.filter(({ failure }) => failure).map(({ change }) => change));
  const changes = outcomes.map(({ change }) => change);
  const moves = Map.groupBy(movesIn(changes), ({ from }) => from);
  const lookUp = ({ definition }: Change) => send(`STREAM.INFO.${definition.stream}`);
  return inParallel(outcomes, async (outcome) => {
    const own = moves.get(outcome.change) ?? [];
    const moved = own.filter(({ to }) => failures.has(to)).map(({ subject }) => subject);
    if (moved.length === 0) {
      return outcome;
    }
    const others: JsonObject[] = [];
    for (const change of new Set(own.map(({ to }) => to))) {
      // If a stream that does not respond has the subject, the server rejects the return.
      const reply = await lookUp(change);
      others.push(reply.ok ? reply.value : {});
    }
    const { definition } = outcome.change;
    const current = await lookUp(outcome.change);
    if (!current.ok) {
      return { ...outcome, returned: returnText(definition, moved, current) };
    }
    const update = planReturn(definition, moved, current.value, others);
    if (update === null) {
      return outcome;
    }
    if (mayDiscardReturned(definition.stream, current.value, changes)) {
      return { ...outcome, returned: withheldText(definition, update.subjects) };
    }
    const reply = await send(`STREAM.UPDATE.${definition.stream}`, update.config);
    return { ...outcome, returned: returnText(definition, update.subjects, reply) };
  });
}

function returnText(
  { label }: Definition,
  subjects: readonly string[],
  reply: Result<JsonObject, ApiFailure>,
): string {
  const [noun, verb] = subjects.length === 1 ? ["subject", "was"] : ["subjects", "were"];
  const names = `${noun} ${subjects.join(", ")}`;
  return reply.ok
    ? `${names} ${verb} given back to ${label}, because the move has failed`
    : `${names} may have no stream, because the move has failed and so has the return to ${label}: ${reply.refusal.description}`;
}

function withheldText({ label }: Definition, subjects: readonly string[]): string {
  const [noun, verb] = subjects.length === 1 ? ["subject", "has"] : ["subjects", "have"];
  return `${noun} ${subjects.join(", ")} ${verb} no stream, because the move has failed and ${label} could discard those messages after the forced update: correct the errors above, and apply the file again`;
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

function setsSubjects(change: Change): boolean {
  return change.kind === "missing"
    ? change.definition.consumer === null
    : change.differences.some(({ field }) => field === "subjects");
}

export function definedSubjectsOf({ initial, given }: Definition): readonly string[] {
  return subjectsOf({ ...initial, ...given });
}

function subjectsOf(config: JsonObject): readonly string[] {
  return textsIn(config["subjects"]);
}
