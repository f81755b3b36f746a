// Orders the changes of a definitions file into steps, so that each change finds what it depends on
// and no stream drops a message in between. These functions send nothing: `executor.ts` does.

import type { JsonObject } from "../formats/json-fields.ts";
import type { Change } from "./comparison.ts";
import { updatedConfig } from "./differences.ts";
import { withPendingRetention } from "./pending-retention.ts";
import { originsIn, textsIn } from "./update-rules.ts";

/** Creates or updates one stream or consumer. */
export interface Write {
  readonly change: Change;
  readonly config: JsonObject;
}

/** Gives a stream that is created in steps its final retention. */
export interface Completion {
  readonly change: Change;
  /** If one of these consumers has failed, the stream keeps limits retention. */
  readonly consumers: readonly Change[];
}

/** The requests of one step are sent concurrently, after all those of the step before it. */
export type Step =
  | { readonly kind: "write"; readonly writes: readonly Write[] }
  | { readonly kind: "complete"; readonly completions: readonly Completion[] };

/**
 * `changes` has the stored and the wanted state of each entry, and must include every missing
 * consumer of its streams. The new interest streams in `createOnly` get their retention at once.
 *
 * A consumer that is created before its stream's update appears again after it, because it may
 * depend on another change. The executor skips a write that has already succeeded.
 */
export function planSteps(
  changes: readonly Change[],
  createOnly: ReadonlySet<string>,
): readonly Step[] {
  const origins = new Set(changes.flatMap(originsOf));
  return [consumersBeforeSubjects(changes), ...roundsOf(changes)].flatMap((round) =>
    stepsOfRound(round, origins, createOnly),
  );
}

/**
 * Plans a second attempt at the `blocked` changes, which have failed for lack of something that a
 * later round may have provided. A plan of one round needs none, unless a stream is updated last.
 */
export function planRetry(
  changes: readonly Change[],
  blocked: readonly Change[],
  createOnly: ReadonlySet<string>,
): readonly Step[] {
  const origins = new Set(changes.flatMap(originsOf));
  const hasLateUpdate =
    [...roundsOf(changes)].length > 1 || changes.some((change) => stageOf(change) === "retention");
  // An origin cannot begin with limits retention now, because its copies are trying to connect.
  return hasLateUpdate ? stepsOfRound(blocked, origins, createOnly.union(origins)) : [];
}

/** `origins` names the streams from which a stream of any round copies. */
function stepsOfRound(
  changes: readonly Change[],
  origins: ReadonlySet<string>,
  createOnly: ReadonlySet<string>,
): readonly Step[] {
  const stepwise = createdInSteps(changes).difference(createOnly);
  const isInSteps = (change: Change): boolean =>
    change.kind === "missing"
      ? change.definition.consumer === null && stepwise.has(change.definition.stream)
      : change.isInterrupted;
  const stages = Map.groupBy(changes.filter(needsWrite), stageOf);
  const steps = stageOrder.flatMap((name): Step[] => {
    const writes = stages.get(name)?.map((change) => writeOf(change, isInSteps(change)));
    return writes === undefined ? [] : [{ kind: "write", writes }];
  });
  const newConsumers = newConsumersIn(changes);
  const completions = changes.filter(isInSteps).map((change) => {
    const { stream } = change.definition;
    // An origin cannot wait for a failed consumer, because its copies connect in the next round.
    return { change, consumers: origins.has(stream) ? [] : (newConsumers.get(stream) ?? []) };
  });
  return completions.length === 0 ? steps : [...steps, { kind: "complete", completions }];
}

/** An interrupted creation may lack only its completion. */
function needsWrite(change: Change): boolean {
  return change.kind === "missing" || !change.isInterrupted || change.differences.length > 1;
}

/** With `isInSteps`, a stream that is new or has limits retention has that retention afterwards. */
function writeOf(change: Change, isInSteps: boolean): Write {
  const { definition } = change;
  const defined =
    change.kind === "missing"
      ? { ...definition.initial, ...definition.given }
      : updatedConfig(definition, change.config);
  const isPending =
    isInSteps && (change.kind === "missing" || change.config["retention"] === "limits");
  return { change, config: isPending ? withPendingRetention(defined) : defined };
}

/** Returns the missing consumers by the name of their stream. */
function newConsumersIn(changes: readonly Change[]): ReadonlyMap<string, readonly Change[]> {
  return Map.groupBy(
    changes.filter(({ kind, definition }) => kind === "missing" && definition.consumer !== null),
    ({ definition }) => definition.stream,
  );
}

/**
 * Returns the missing consumers of the interest streams whose subjects change. Such a stream would
 * drop the messages of an added subject until they exist. A consumer that is to inherit new
 * `consumer_limits` must wait for the update.
 */
function consumersBeforeSubjects(changes: readonly Change[]): readonly Change[] {
  const newConsumers = newConsumersIn(changes);
  return changes.flatMap((change) => {
    if (change.kind === "missing" || change.config["retention"] !== "interest") {
      return [];
    }
    const fields = change.differences.map(({ field }) => field);
    return fields.includes("subjects") && !fields.includes("consumer_limits")
      ? (newConsumers.get(change.definition.stream) ?? [])
      : [];
  });
}

/**
 * Returns the names of the missing interest streams that have consumers. A counter stream is left
 * out, because a server would accept its first step and reject only the last.
 */
export function createdInSteps(changes: readonly Change[]): ReadonlySet<string> {
  const streams = changes
    .filter((one) => one.kind === "missing" && awaitsInterestRetention(one))
    .filter(({ definition }) => definition.given["allow_msg_counter"] !== true);
  return new Set(streams.map((one) => one.definition.stream)).intersection(newConsumersIn(changes));
}

/**
 * Defers the changes of a stream that copies from a new interest stream until that one is complete.
 * A mirror or source that connects while its origin has limits retention gets no durable consumer,
 * so the origin would never keep messages for it.
 */
function* roundsOf(changes: readonly Change[]): Generator<readonly Change[]> {
  for (let remaining = changes; remaining.length > 0; ) {
    const namesOf = (list: readonly Change[]) => new Set(list.map((one) => one.definition.stream));
    const incomplete = namesOf(remaining.filter(awaitsInterestRetention));
    const copies = remaining.filter((one) => originsOf(one).some((name) => incomplete.has(name)));
    const waiting = withNewCopies(namesOf(copies), remaining);
    const isDeferred = (change: Change): boolean => waiting.has(change.definition.stream);
    const ready = remaining.filter((change) => !isDeferred(change));
    // Streams that source each other cannot wait for each other.
    const deferred = ready.length > 0 ? remaining.filter(isDeferred) : [];
    yield ready.length > 0 ? [...ready, ...deferred.flatMap(earlyUpdateOf)] : remaining;
    remaining = deferred;
  }
}

/**
 * Adds the new streams that copy from the named ones, directly or not, so that they do not precede
 * their origins. A stream with subjects cannot wait, because it may take over from another.
 */
function withNewCopies(names: ReadonlySet<string>, changes: readonly Change[]): Set<string> {
  const copies = changes
    .filter(({ kind }) => kind === "missing")
    .filter(({ definition }) => textsIn(definition.given["subjects"]).length === 0)
    .flatMap((change) => originsOf(change).map((origin) => ({ origin, change })));
  const byOrigin = Map.groupBy(copies, ({ origin }) => origin);
  const all = new Set(names);
  // The loop also visits the names that it adds.
  for (const name of all) {
    for (const { change } of byOrigin.get(name) ?? []) {
      all.add(change.definition.stream);
    }
  }
  return all;
}

/** A server can reject the second update of a stream that is sealed, moving or scaling. */
const deferredFields = ["sources", "sealed", "placement", "num_replicas"];

/**
 * Returns the part of a deferred update that cannot wait, because a new stream may need the
 * subjects or the storage that it frees. The whole update repeats this part, and reports any
 * failure.
 */
function earlyUpdateOf(change: Change): readonly Change[] {
  if (change.kind === "missing" || change.definition.consumer !== null) {
    return [];
  }
  // Interest retention waits for the stream's consumers.
  const isEarly = (field: string): boolean =>
    field === "retention"
      ? change.definition.given[field] === "limits"
      : !deferredFields.includes(field);
  const differences = change.differences
    .slice(change.isInterrupted ? 1 : 0)
    .filter(({ field }) => isEarly(field));
  const given = Object.fromEntries(
    Object.entries(change.definition.given).filter(([field]) => isEarly(field)),
  );
  const definition = { ...change.definition, given };
  return differences.length === 0
    ? []
    : [{ ...change, definition, differences, isInterrupted: false }];
}

function awaitsInterestRetention(change: Change): boolean {
  return change.kind === "missing"
    ? change.definition.given["retention"] === "interest"
    : change.isInterrupted;
}

function originsOf({ definition }: Change): readonly string[] {
  return originsIn(definition.given);
}

/**
 * Updates come first, because they free subjects and storage. A mirror inherits from its origin,
 * and a dead letter subject needs its stream. A stream changes to interest retention last, or it
 * would discard the messages that its new consumers are to receive.
 */
const stageOrder = ["updates", "streams", "copies", "consumers", "retention"] as const;

function stageOf(change: Change): (typeof stageOrder)[number] {
  const { consumer, given } = change.definition;
  if (consumer !== null) {
    return "consumers";
  }
  if (change.kind === "missing") {
    return given["mirror"] || given["sources"] ? "copies" : "streams";
  }
  return change.differences.some(({ field, risk }) => field === "retention" && risk !== null)
    ? "retention"
    : "updates";
}
