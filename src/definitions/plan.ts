// Orders the changes of a definitions file into steps, so that each change finds what it depends on
// and no stream drops a message in between. These functions send nothing: `executor.ts` does.

import type { JsonObject } from "../formats/json-fields.ts";
import type { Change } from "./comparison.ts";
import { type AwaitedCopy, copiesIn, maxWaitMillisFor } from "./declared-copies.ts";
import type { Definition } from "./definition.ts";
import { updatedConfig } from "./differences.ts";
import { withPendingRetention } from "./pending-retention.ts";
import {
  differs,
  gainsSubjects,
  isStreamUpdate,
  losesSubjects,
  partOf,
  retentionOf,
  type StagedUpdate,
  stagedUpdatesIn,
  type Update,
  wideningOf,
} from "./staged-updates.ts";
import { originsIn, risks, textsIn } from "./update-rules.ts";

const pauseMarginMillis = 15_000;
const pauseMillisPerChange = 100;

/** Creates or updates one stream or consumer. */
export interface Write {
  readonly change: Change;
  readonly config: JsonObject;
  /** For the first of a consumer's two updates: the whole change. */
  readonly whole?: Change;
  /** The write is skipped if this change has failed. */
  readonly after?: Change;
  /** For a consumer that gives up subjects: the readers that may take them over. */
  readonly successors?: Readers;
  /** For a new worker of a queue: how long it waits for the queue's copies, at most. */
  readonly pauseMillis?: number;
}

/** The consumers and copies without which a stream would drop messages. */
export interface Readers {
  readonly consumers: readonly Change[];
  /** `change` creates the copy or changes its sources, if the file does either. */
  readonly copies: readonly (AwaitedCopy & { readonly change: Change | null })[];
}

/**
 * Gives a stream that is created in steps its final retention, or resumes a paused worker, once the
 * readers exist.
 */
export interface Completion extends Readers {
  readonly change: Change;
}

/** Sends the rest of a staged update, once the stream's readers exist. */
export interface Opening extends Readers {
  readonly update: StagedUpdate;
}

/**
 * The requests of one step are sent concurrently, after all those of the step before it.
 * "completeOnNatsServer" completes origins before their copies are created, because nats-server
 * gives a copy a durable consumer only if the origin has interest retention.
 */
export type Step =
  | { readonly kind: "write"; readonly writes: readonly Write[] }
  | { readonly kind: "open"; readonly openings: readonly Opening[] }
  | {
      readonly kind: "complete" | "completeOnNatsServer" | "resume";
      readonly completions: readonly Completion[];
    };

export interface Plan {
  readonly steps: readonly Step[];
  readonly staged: readonly StagedUpdate[];
  /** The first part of each staged update that has one. */
  readonly firstParts: ReadonlyMap<Change, Change>;
}

/**
 * `changes` has the stored and the wanted state of each entry, and must include every missing
 * consumer of its streams. `definitions` is the whole file. The new interest streams in
 * `createOnly` get their retention at once.
 */
export function planOf(
  changes: readonly Change[],
  definitions: readonly Definition[],
  createOnly: ReadonlySet<string>,
): Plan {
  const copies = copiesIn(definitions);
  const staged = stagedUpdatesIn(changes, copies);
  const { firstParts, postponed, narrowings } = splitOf(changes, staged);
  const first = changes.flatMap(
    (change) => firstParts.get(change) ?? (postponed.has(change) ? [] : change),
  );
  const readersOf = readersIn(changes, definitions, copies, firstParts);
  const stepwise = createdInSteps(changes, definitions).difference(createOnly);
  const isInSteps = (change: Change): boolean =>
    change.definition.consumer === null &&
    (change.kind === "missing" ? stepwise.has(change.definition.stream) : change.isInterrupted);
  const queues = namesWithRetention(definitions, "workqueue");
  const resumptions = resumptionsIn(changes, queues, readersOf);
  const pauses = new Map(resumptions.map((one) => [one.change, pauseMillisOf(one, changes)]));
  const wholes = new Map(narrowings.map(({ change }) => [firstParts.get(change), change]));
  const write = (change: Change): Write => {
    const whole = wholes.get(change);
    const pauseMillis = change.kind === "missing" && pauses.get(change);
    return {
      ...writeOf(change, isInSteps(change)),
      ...(whole && { whole }),
      ...(pauseMillis && { pauseMillis }),
    };
  };
  const completionsIn = (list: readonly Change[], isOrigin: boolean): readonly Completion[] =>
    list
      .filter((change) => isInSteps(change) && copies.has(change.definition.stream) === isOrigin)
      .map((change) => ({ change, ...readersOf(change) }));
  const rounds = [...roundsOf(first, queues)].flatMap((round): Step[] => {
    const stages = Map.groupBy(round.filter(needsWrite), stageOf);
    return [
      ...stageOrder.map(
        (name) => ({ kind: "write", writes: stages.get(name)?.map(write) ?? [] }) as const,
      ),
      { kind: "complete", completions: completionsIn(round, false) },
      { kind: "completeOnNatsServer", completions: completionsIn(round, true) },
    ];
  });
  const openings = staged
    .filter(({ awaitsReaders }) => awaitsReaders)
    .map((update) => ({ update, ...readersOf(update.change) }));
  const steps: Step[] = [
    ...rounds,
    ...[...wavesOf(openings)].map((wave) => ({ kind: "open", openings: wave }) as const),
    { kind: "resume", completions: resumptions },
    { kind: "write", writes: narrowings.map((one) => withSuccessors(one, readersOf)) },
    { kind: "complete", completions: completionsIn(changes, true) },
  ];
  return { steps: steps.filter((step) => !isEmpty(step)), staged, firstParts };
}

/**
 * Selects the new workers of the `queues` to which a copy has yet to connect, and the workers that
 * an interrupted run has left paused. A pause in the file takes precedence.
 */
function resumptionsIn(
  changes: readonly Change[],
  queues: ReadonlySet<string>,
  readersOf: (change: Change) => Readers,
): readonly Completion[] {
  const created = namesOf(
    changes.filter(({ kind, definition }) => kind === "missing" && definition.consumer === null),
  );
  return changes.flatMap((change) => {
    const { stream, consumer, initial } = change.definition;
    const isCandidate =
      change.kind === "missing"
        ? queues.has(stream) && !initial["pause_until"]
        : change.isInterrupted;
    if (consumer === null || !isCandidate) {
      return [];
    }
    const copies = readersOf(change)
      .copies.filter((copy) => change.kind === "different" || created.has(stream) || copy.change)
      .map((copy) => ({
        ...copy,
        isOlderThanOrigin: copy.isOlderThanOrigin && created.has(stream),
      }));
    return change.kind === "missing" && copies.length === 0
      ? []
      : { change, consumers: [], copies };
  });
}

/** The deadline matters only if the run is interrupted, so it allows for slow requests. */
function pauseMillisOf({ copies }: Completion, changes: readonly Change[]): number {
  const waitMillis = copies.reduce((most, copy) => Math.max(most, maxWaitMillisFor(copy)), 0);
  return waitMillis + pauseMarginMillis + changes.length * pauseMillisPerChange;
}

function isEmpty(step: Step): boolean {
  return step.kind === "write"
    ? step.writes.length === 0
    : step.kind !== "open" && step.completions.length === 0;
}

interface Split {
  readonly firstParts: ReadonlyMap<Change, Change>;
  /** The changes that are completed after the rounds. */
  readonly postponed: ReadonlySet<Change>;
  readonly narrowings: readonly Write[];
}

/**
 * An interest stream would drop the messages of a subject that a consumer gives up before the
 * stream does, or before another reader has taken it over.
 */
function splitOf(changes: readonly Change[], staged: readonly StagedUpdate[]): Split {
  const firstParts = new Map<Change, Change>();
  for (const update of staged) {
    const part = partOf(update, update.withheld);
    if (part.differences.length > 0) {
      firstParts.set(update.change, part);
    }
  }
  const updates = new Map(
    changes.filter(isStreamUpdate).map((change) => [change.definition.stream, change]),
  );
  const narrowings = changes.filter(losesSubjects).flatMap((change) => {
    const after = updates.get(change.definition.stream);
    const isInterest = discardsByFilter(change) || (after && retentionOf(after) === "interest");
    const widening = wideningOf(change);
    if (!isInterest || widening === change) {
      return [];
    }
    if (widening !== null) {
      firstParts.set(change, widening);
    }
    return { ...writeOf(change, false), ...(after && { after }) };
  });
  const postponed = new Set([...staged, ...narrowings].map(({ change }) => change));
  return { firstParts, postponed, narrowings };
}

/**
 * Whether a changed filter discards messages. That identifies an interest stream, even if the file
 * does not name its retention.
 */
function discardsByFilter({ differences }: Update): boolean {
  return differences.some(
    ({ field, risk }) => field.startsWith("filter_subject") && risk === risks.discards,
  );
}

/** A copy that the file leaves unchanged takes over no subject. */
function withSuccessors(write: Write, readersOf: (change: Change) => Readers): Write {
  const { consumers, copies } = readersOf(write.change);
  return { ...write, successors: { consumers, copies: copies.filter(({ change }) => change) } };
}

/**
 * A copy with interest retention keeps a message only for its own consumers, so those count too.
 */
function readersIn(
  changes: readonly Change[],
  definitions: readonly Definition[],
  copies: ReadonlyMap<string, readonly string[]>,
  firstParts: ReadonlyMap<Change, Change>,
): (change: Change) => Readers {
  const consumers = Map.groupBy(changes.filter(gainsSubjects), (one) => one.definition.stream);
  const connecting = new Map(
    changes
      .filter(
        (one) =>
          one.definition.consumer === null && (one.kind === "missing" || differs(one, "sources")),
      )
      .map((change) => [change.definition.stream, change]),
  );
  const interestStreams = namesWithRetention(definitions, "interest");
  const withInterestCopies = (origin: string): readonly string[] => [
    origin,
    ...(copies.get(origin) ?? []).filter((copy) => interestStreams.has(copy)),
  ];
  return ({ kind, definition: { stream: origin } }) => ({
    consumers: withInterestCopies(origin)
      .flatMap((stream) => consumers.get(stream) ?? [])
      .map((change) => firstParts.get(change) ?? change),
    copies: (copies.get(origin) ?? []).map((copy) => {
      const change = connecting.get(copy) ?? null;
      const isNew =
        change !== null &&
        (change.kind === "missing" || !originsIn(change.config).includes(origin));
      return { origin, copy, change, isOlderThanOrigin: kind === "missing" && !isNew };
    }),
  });
}

/** A stream follows the copies whose sources are withheld too, unless they source each other. */
function* wavesOf(openings: readonly Opening[]): Generator<readonly Opening[]> {
  for (let remaining = openings; remaining.length > 0;) {
    const closed = new Set<Change | null>(remaining.map(({ update }) => update.change));
    const waits = ({ copies }: Opening): boolean => copies.some(({ change }) => closed.has(change));
    const ready = remaining.filter((opening) => !waits(opening));
    yield ready.length > 0 ? ready : remaining;
    remaining = ready.length > 0 ? remaining.filter(waits) : [];
  }
}

function namesWithRetention(
  definitions: readonly Definition[],
  retention: string,
): ReadonlySet<string> {
  const streams = definitions.filter(({ given }) => given["retention"] === retention);
  return new Set(streams.map(({ stream }) => stream));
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

/**
 * Returns the names of the missing interest streams that have consumers or copies. A counter stream
 * is left out, because a server would accept its first step and reject only the last.
 */
export function createdInSteps(
  changes: readonly Change[],
  definitions: readonly Definition[],
): ReadonlySet<string> {
  const streams = changes
    .filter((one) => one.kind === "missing" && awaitsInterestRetention(one))
    .filter(({ definition }) => definition.given["allow_msg_counter"] !== true);
  const read = namesOf(changes.filter(gainsSubjects)).union(copiesIn(definitions));
  return namesOf(streams).intersection(read);
}

function namesOf(changes: readonly Change[]): Set<string> {
  return new Set(changes.map(({ definition }) => definition.stream));
}

/**
 * Defers the changes of a stream that copies from a new interest stream, until that one and its
 * consumers exist. A copy of one of the `queues` waits for its workers, whose jobs it would drain.
 */
function* roundsOf(
  changes: readonly Change[],
  queues: ReadonlySet<string>,
): Generator<readonly Change[]> {
  for (let remaining = changes; remaining.length > 0;) {
    const unworked = namesOf(remaining.filter(gainsSubjects)).intersection(queues);
    const incomplete = namesOf(remaining.filter(awaitsInterestRetention)).union(unworked);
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
  // An interrupted creation gets interest retention only at its completion.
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
    : change.isInterrupted && change.definition.consumer === null;
}

function originsOf({ definition }: Change): readonly string[] {
  return originsIn(definition.given);
}

/**
 * Updates come first, because they free subjects and storage. A mirror inherits from its origin,
 * and a dead letter subject needs its stream.
 */
const stageOrder = ["updates", "streams", "copies", "consumers"] as const;

function stageOf(change: Change): (typeof stageOrder)[number] {
  const { consumer, given } = change.definition;
  if (consumer !== null) {
    return "consumers";
  }
  if (change.kind === "missing") {
    return given["mirror"] || given["sources"] ? "copies" : "streams";
  }
  return "updates";
}
