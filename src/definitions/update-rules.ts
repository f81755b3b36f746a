// Defines the rules that say which updates of a field are safe. An update is not safe, and needs
// `--force`, if it can discard, skip or repeat messages, reduces replicas, or cannot be undone.

import { coversAll } from "../config/subject-lists.ts";
import { isJsonObject, type JsonObject } from "../formats/json-fields.ts";
import { integerIn } from "./field-kinds.ts";

/** The reasons why an update is not safe, as they are printed. */
export const risks = {
  discards: "can discard messages",
  skips: "can skip messages",
  skipsJobs: "can skip waiting jobs",
  repeats: "can repeat messages",
  repeatsOnNatsServer: "can repeat messages on nats-server",
  reducesReplicas: "reduces replicas",
  isPermanent: "cannot be undone",
  endsProtection: "ends the protection",
  deletesConsumer: "can delete consumers",
} as const;

export type Risk = (typeof risks)[keyof typeof risks];

/** The facts outside a stream or consumer on which the safety of its update depends. */
export interface UpdateContext {
  /** The stored configuration of the stream, also when one of its consumers is updated. */
  readonly stream: JsonObject;
  /** The subjects of all streams in the file. */
  readonly definedSubjects: readonly string[];
  /** False unless Midge is known to store the stream. */
  readonly isMidge: boolean;
}

export interface Update extends UpdateContext {
  /** The field's stored and defined values, which differ. */
  readonly current: unknown;
  readonly defined: unknown;
  /** The whole configuration, as it is stored and with the file's fields applied. */
  readonly before: JsonObject;
  readonly after: JsonObject;
}

/** Returns null if the update is safe. */
export type UpdateRule = (update: Update) => Risk | null;

export const alwaysSafe: UpdateRule = () => null;

/** The server rejects every update of the field, so `--force` would not help. */
export const immutable: UpdateRule = () => null;

export function neverSafe(risk: Risk): UpdateRule {
  return () => risk;
}

export function safeIf(isSafe: (update: Update) => boolean, otherwise: Risk): UpdateRule {
  return (update) => (isSafe(update) ? null : otherwise);
}

export function safeIfSetTo(value: unknown, otherwise: Risk): UpdateRule {
  return safeIf(({ defined }) => defined === value, otherwise);
}

export function safeIfRaised(otherwise: Risk): UpdateRule {
  return safeIf(({ current, defined }) => !isLowered(current, defined), otherwise);
}

/** Applies a rule only to a mirror or a stream with sources, which has a backlog in its origins. */
export function inCopies(rule: UpdateRule): UpdateRule {
  return (update) => (isCopy(update.before) ? rule(update) : null);
}

export function isCopy({ mirror, sources }: JsonObject): boolean {
  return isJsonObject(mirror) || (Array.isArray(sources) && sources.length > 0);
}

/** Returns the names of the streams that a stream mirrors or sources. */
export function originsIn({ mirror, sources }: JsonObject): readonly string[] {
  const origins = [mirror, sources].flat().filter(isJsonObject);
  return origins.map(({ name }) => String(name));
}

/** Compares two limits, where 0 and -1 mean no limit. */
export function isLowered(current: unknown, defined: unknown): boolean {
  const [before, after] = [integerIn(current), integerIn(defined)];
  return after > 0n && (before <= 0n || after < before);
}

export function textsIn(value: unknown): readonly string[] {
  return Array.isArray(value) ? value.map(String) : [];
}

/** A subject may move to another stream of the file, and the default subject may be replaced. */
export const subjectsRule: UpdateRule = safeIf(({ current, before, definedSubjects }) => {
  const subjects = textsIn(current);
  const isDefault = subjects.length === 1 && subjects[0] === before["name"];
  return isDefault || coversAll(definedSubjects, subjects);
}, risks.skips);

/** A consumer with 0 replicas has as many as its stream. */
export const replicasRule: UpdateRule = safeIf(({ current, defined, stream }) => {
  const countOf = (value: unknown): bigint => integerIn(value || stream["num_replicas"]);
  return countOf(defined) >= countOf(current);
}, risks.reducesReplicas);

/**
 * A full mirror on nats-server skips the messages that it rejects, instead of waiting for space.
 */
export const discardRule: UpdateRule = ({ defined, before, isMidge }) => {
  if (defined !== "new") {
    return risks.discards;
  }
  return isJsonObject(before["mirror"]) && !isMidge ? risks.skips : null;
};

/**
 * A shorter window lets a publisher's retry through. A longer one drops more of the messages that
 * sources have yet to copy.
 */
export const duplicateWindowRule: UpdateRule = ({ current, defined, before }) => {
  if (integerIn(defined) < integerIn(current)) {
    return risks.repeats;
  }
  return isCopy(before) ? risks.skips : null;
};

/**
 * Consumers inherit these limits, also durable ones. With `max_ack_pending`, the stream rejects the
 * consumers of its mirrors and of the streams that source it.
 */
export const consumerLimitsRule: UpdateRule = ({ current, defined }) => {
  const lowers = (key: string): boolean =>
    isLowered(isJsonObject(current) && current[key], isJsonObject(defined) && defined[key]);
  if (lowers("inactive_threshold")) {
    return risks.deletesConsumer;
  }
  return lowers("max_ack_pending") ? risks.skips : null;
};

/**
 * An interest stream discards the messages that no consumer waits for any more. The consumer of a
 * work queue goes back for the jobs that only its new filter matches, unless it feeds a source or
 * runs on nats-server, which can delete those.
 */
export const filterRule: UpdateRule = ({ before, after, stream, isMidge }) => {
  const [current, defined] = [filtersOf(before), filtersOf(after)];
  const isWider = coversAll(defined, current);
  const goesBack =
    isMidge && stream["retention"] === "workqueue" && before["ack_policy"] === "explicit";
  if (
    stream["retention"] === "limits" ||
    (isWider && goesBack) ||
    (isWider && coversAll(current, defined))
  ) {
    return isWider ? null : risks.skips;
  }
  return stream["retention"] === "workqueue" ? risks.skipsJobs : risks.discards;
};

export function filtersOf({ filter_subject, filter_subjects }: JsonObject): readonly string[] {
  const listed = textsIn(filter_subjects);
  return listed.length > 0 ? listed : [String(filter_subject || ">")];
}
