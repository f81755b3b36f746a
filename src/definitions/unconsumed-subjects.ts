// Takes an added subject from an interest stream again if the server has rejected the only consumer
// for it. The stream would otherwise confirm those messages and discard them.

import { coversAll, shareSubjects } from "../config/subject-lists.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import type { Change } from "./comparison.ts";
import { updatedConfig } from "./differences.ts";
import { inParallel } from "./in-parallel.ts";
import type { Outcome, Send } from "./outcome.ts";
import { filtersOf, textsIn } from "./update-rules.ts";

/** Returns the configurations of all of a stream's consumers, or null if they are unknown. */
export type ListConsumers = (stream: string) => Promise<readonly JsonObject[] | null>;

/** The update of a stream that has lost a subject in this way counts as failed. */
export function withdrawUnconsumed(
  outcomes: readonly Outcome[],
  send: Send,
  listConsumers: ListConsumers,
): Promise<readonly Outcome[]> {
  const failedConsumers = Map.groupBy(
    outcomes.filter(({ change, failure }) => failure && change.definition.consumer !== null),
    ({ change }) => change.definition.stream,
  );
  return inParallel(outcomes, async (outcome) => {
    const { definition } = outcome.change;
    const filters = (failedConsumers.get(definition.stream) ?? []).flatMap(({ change }) =>
      filtersOf(change.definition.given),
    );
    const added = addedSubjects(outcome).filter((subject) => shareSubjects(filters, [subject]));
    const current = added.length === 0 ? null : await send(`STREAM.INFO.${definition.stream}`);
    // After a transform, the filters do not show which subjects are consumed.
    if (
      !current?.ok ||
      current.value["retention"] !== "interest" ||
      current.value["subject_transform"]
    ) {
      return outcome;
    }
    const consumed = (await listConsumers(definition.stream))?.flatMap(filtersOf) ?? [">"];
    const unconsumed = added.filter((subject) => !shareSubjects(consumed, [subject]));
    if (unconsumed.length === 0) {
      return outcome;
    }
    const subjects = subjectsWithout(unconsumed, current.value, outcome.change);
    const config = updatedConfig({ ...definition, given: { subjects } }, current.value);
    const reply = await send(`STREAM.UPDATE.${definition.stream}`, config);
    const names = unconsumed.join(", ");
    const description = reply.ok
      ? `it does not keep ${names}, because it would discard those messages without their consumer`
      : `it discards the messages of ${names} for lack of a consumer, and removing them has failed: ${reply.refusal.description}`;
    return { ...outcome, failure: { code: null, description } };
  });
}

function addedSubjects({ change, failure }: Outcome): readonly string[] {
  if (failure !== null || change.kind === "missing") {
    return [];
  }
  const former = formerSubjects(change);
  return textsIn(change.definition.given["subjects"]).filter((one) => !coversAll(former, [one]));
}

/** A widened subject returns to its former width. An empty list would mean the stream's name. */
function subjectsWithout(
  removed: readonly string[],
  config: JsonObject,
  change: Change,
): readonly string[] {
  const former = formerSubjects(change);
  const subjects = [
    ...textsIn(config["subjects"]).filter((one) => !removed.includes(one)),
    ...former.filter((one) => coversAll(removed, [one])),
  ];
  return subjects.length === 0 ? former : subjects;
}

function formerSubjects(change: Change): readonly string[] {
  return change.kind === "missing" ? [] : textsIn(change.config["subjects"]);
}
