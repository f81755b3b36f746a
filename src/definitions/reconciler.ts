// Finds out what differs between definitions and an account, and creates or updates streams and
// consumers through the JetStream API. `midge apply`, a starting server and the embedding API all
// use it. It never deletes anything.

import { required } from "../base/assert.ts";
import { accepted, type Result, refused } from "../base/result.ts";
import { utf8Bytes } from "../base/text.ts";
import { type ApiFailure, apiErrorCode, requestApi } from "../client/api-request.ts";
import { type ClientConnection, timeoutError } from "../client/client-connection.ts";
import {
  Fields,
  isJsonObject,
  type JsonObject,
  parseRelayedObject,
} from "../formats/json-fields.ts";
import type { Definition } from "./definition.ts";
import { type Difference, differencesOf, subjectsDefinedIn, updatedConfig } from "./differences.ts";
import {
  hasPendingRetention,
  pendingRetentionKey,
  withFinalRetention,
  withPendingRetention,
} from "./pending-retention.ts";
import { textsIn, type UpdateContext } from "./update-rules.ts";

/** Requests in flight share the server's syncs. A client connection allows twice as many. */
const maxConcurrentRequests = 16;
const timeoutMillis = 10_000;

export const awaitsConsumers = "it has limits retention until all its consumers exist";

export type Requester = Pick<ClientConnection, "request">;

export type Comparison = { readonly definition: Definition } & (
  | { readonly kind: "missing" }
  | { readonly kind: "equal" }
  | {
      readonly kind: "different";
      readonly config: JsonObject;
      readonly differences: readonly Difference[];
      /** The stream's creation in steps is incomplete. The first difference is the last step. */
      readonly isInterrupted: boolean;
    }
  | { readonly kind: "failed"; readonly failure: ApiFailure }
);

export type Change = Extract<Comparison, { readonly kind: "missing" | "different" }>;

export interface Outcome {
  readonly change: Change;
  /** Null if the server has made the change. */
  readonly failure: ApiFailure | null;
  /** The fields for which the server has stored another value than the defined one. */
  readonly overridden: readonly Difference[];
}

export class Reconciler {
  readonly #client: Requester;
  readonly #prefix: string;
  readonly #isMidge: boolean;
  /**
   * The new interest streams that cannot be created in steps, for lack of a permission or because
   * a copy is already trying to connect.
   */
  readonly #createOnly: Set<string> = new Set();
  /**
   * The last failure without a response. After many of them, the remaining requests fail at once
   * instead of timing out one after another.
   */
  #silence: { readonly failure: ApiFailure; readonly count: number } | null = null;

  constructor(client: Requester, prefix = "$JS.API", isMidge = true) {
    this.#client = client;
    this.#prefix = prefix;
    this.#isMidge = isMidge;
  }

  /** Changes nothing. The result is in the order of the definitions. */
  async compare(definitions: readonly Definition[]): Promise<readonly Comparison[]> {
    const streams = new Map<string, Result<JsonObject, ApiFailure>>();
    const names = [...new Set(definitions.map(({ stream }) => stream))];
    await inParallel(names, async (name) =>
      streams.set(name, await this.#request(`STREAM.INFO.${name}`)),
    );
    const context = { definedSubjects: subjectsDefinedIn(definitions), isMidge: this.#isMidge };
    return inParallel(definitions, async (definition) => {
      const { stream, consumer } = definition;
      const ofStream = required(streams.get(stream), "the information of a defined stream");
      const reply =
        consumer === null || !ofStream.ok
          ? ofStream
          : await this.#request(`CONSUMER.INFO.${stream}.${consumer}`);
      return comparisonOf(definition, reply, {
        ...context,
        stream: ofStream.ok ? ofStream.value : {},
      });
    });
  }

  /**
   * Finds the new interest streams with consumers that the user may not update. `perform` then
   * creates them with interest retention at once. Returns a warning for each.
   */
  async checkPermissions(changes: readonly Change[]): Promise<readonly string[]> {
    const warnings = await inParallel([...createdInSteps(changes)], async (stream) => {
      // An update without a configuration is invalid, so it changes nothing.
      const operation = `STREAM.UPDATE.${stream}`;
      const reply = await this.#request(operation);
      // A link that denies the subject reports no violation, so only a response shows permission.
      if (reply.ok || reply.refusal.code !== null) {
        return [];
      }
      this.#createOnly.add(stream);
      return `stream ${stream} drops any message that arrives before its consumers are created, because the user cannot reach ${this.#prefix}.${operation}: ${reply.refusal.description}`;
    });
    // A denied request can time out although the server responds to all others.
    this.#silence = null;
    return warnings.flat();
  }

  /**
   * Continues after a failure, except with the consumers of a stream that was not created. The
   * changes must include every missing consumer of their streams.
   */
  async perform(changes: readonly Change[]): Promise<readonly Outcome[]> {
    const outcomes = new Map<Change, Outcome>();
    const origins = new Set(changes.flatMap(originsOf));
    const run = async (round: readonly Change[]): Promise<void> => {
      for (const outcome of await this.#performRound(round, origins)) {
        outcomes.set(outcome.change, outcome);
      }
    };
    await run(consumersBeforeSubjects(changes));
    // A consumer that has failed may depend on another change, so it gets a second attempt.
    const rounds = [...roundsOf(changes.filter((one) => outcomes.get(one)?.failure !== null))];
    for (const round of rounds) {
      await run(round);
    }
    if (rounds.length > 1) {
      for (const origin of origins) {
        this.#createOnly.add(origin);
      }
      await run(blockedByLaterRound(changes.flatMap((change) => outcomes.get(change) ?? [])));
    }
    return changes.flatMap((change) => outcomes.get(change) ?? []);
  }

  /** `origins` names the streams from which a stream of any round copies. */
  async #performRound(
    changes: readonly Change[],
    origins: ReadonlySet<string>,
  ): Promise<readonly Outcome[]> {
    const outcomes = new Map<Change, Outcome>();
    const absent = new Map<string, ApiFailure>();
    const newConsumers = newConsumersIn(changes);
    const stepwise = createdInSteps(changes).difference(this.#createOnly);
    const isInSteps = (change: Change): boolean =>
      change.kind === "missing"
        ? change.definition.consumer === null && stepwise.has(change.definition.stream)
        : change.isInterrupted;
    const run = async (change: Change): Promise<void> => {
      const { stream, consumer } = change.definition;
      const blocker = consumer === null ? undefined : absent.get(stream);
      const outcome = blocker
        ? failed(change, { ...blocker, description: "its stream was not created" })
        : await this.#performOne(change, isInSteps(change));
      outcomes.set(change, outcome);
      if (consumer === null && change.kind === "missing") {
        absent.delete(stream);
        if (outcome.failure !== null) {
          absent.set(stream, outcome.failure);
        }
      }
    };
    const stages = Map.groupBy(changes, stageOf);
    for (const name of stageOrder) {
      const stage = stages.get(name) ?? [];
      await inParallel(stage, run);
      // A subject that moves between two streams is free only after the other update.
      const isOverlapping = (change: Change): boolean =>
        outcomes.get(change)?.failure?.code === apiErrorCode.subjectOverlap;
      await inParallel(stage.filter(isOverlapping), run);
    }
    await inParallel(changes.filter(isInSteps), async (change) => {
      const outcome = required(outcomes.get(change), "the outcome of the first step");
      // A rejected update does not keep an interrupted creation from being completed.
      if (outcome.failure === null || change.kind === "different") {
        const { stream } = change.definition;
        // An origin cannot wait for a failed consumer, because its copies connect in the next
        // round.
        const consumers = origins.has(stream) ? [] : (newConsumers.get(stream) ?? []);
        const last = await this.#complete(
          change,
          consumers.flatMap((one) => outcomes.get(one) ?? []),
        );
        outcomes.set(change, outcome.failure === null ? last : outcome);
      }
    });
    return changes.flatMap((change) => outcomes.get(change) ?? []);
  }

  /** With `isInSteps`, the stream has limits retention afterwards. */
  async #performOne(change: Change, isInSteps: boolean): Promise<Outcome> {
    const { definition } = change;
    const { stream, consumer, initial, given } = definition;
    if (change.kind === "different" && isInSteps && change.differences.length === 1) {
      return { change, failure: null, overridden: [] };
    }
    const [action, defined] =
      change.kind === "missing"
        ? ["create", { ...initial, ...given }]
        : ["update", updatedConfig(definition, change.config)];
    const isPending =
      isInSteps && (change.kind === "missing" || change.config["retention"] === "limits");
    const config = isPending ? withPendingRetention(defined) : defined;
    const reply = await (consumer === null
      ? this.#request(`STREAM.${action.toUpperCase()}.${stream}`, config)
      : this.#request(`CONSUMER.CREATE.${stream}.${consumer}`, {
          stream_name: stream,
          config,
          action,
        }));
    return outcomeOf(change, reply);
  }

  /** Takes the last step of a creation in steps, unless one of the new consumers has failed. */
  async #complete(change: Change, consumers: readonly Outcome[]): Promise<Outcome> {
    const { definition } = change;
    const blocker = consumers.find(({ failure }) => failure !== null)?.failure;
    if (blocker) {
      return failed(change, { ...blocker, description: awaitsConsumers });
    }
    // Another server with the same definitions may have completed the stream in the meantime.
    const current = await this.#request(`STREAM.INFO.${definition.stream}`);
    const reply =
      current.ok && hasPendingRetention(current.value)
        ? await this.#request(
            `STREAM.UPDATE.${definition.stream}`,
            withFinalRetention(definition, current.value),
          )
        : current;
    return outcomeOf(change, reply);
  }

  /** Returns the configuration in the response. */
  async #request(operation: string, body?: JsonObject): Promise<Result<JsonObject, ApiFailure>> {
    if (this.#silence !== null && this.#silence.count >= maxConcurrentRequests) {
      return refused(this.#silence.failure);
    }
    const payload = utf8Bytes(body === undefined ? "" : JSON.stringify(body));
    const request = { subject: `${this.#prefix}.${operation}`, payload, timeoutMillis };
    const reply = await requestApi(this.#client, request, parseRelayedObject);
    this.#silence =
      !reply.ok && reply.refusal.description === timeoutError
        ? { failure: reply.refusal, count: (this.#silence?.count ?? 0) + 1 }
        : null;
    return reply.ok ? accepted(new Fields(reply.value).object("config") ?? {}) : reply;
  }
}

export function isChange(comparison: Comparison): comparison is Change {
  return comparison.kind === "missing" || comparison.kind === "different";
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
function createdInSteps(changes: readonly Change[]): ReadonlySet<string> {
  const streams = changes
    .filter((one) => one.kind === "missing" && awaitsInterestRetention(one))
    .filter(({ definition }) => definition.given["allow_msg_counter"] !== true);
  return new Set(streams.map((one) => one.definition.stream)).intersection(newConsumersIn(changes));
}

function failed(change: Change, failure: ApiFailure): Outcome {
  return { change, failure, overridden: [] };
}

function outcomeOf(change: Change, reply: Result<JsonObject, ApiFailure>): Outcome {
  return reply.ok
    ? { change, failure: null, overridden: differencesOf(change.definition, reply.value) }
    : failed(change, reply.refusal);
}

function comparisonOf(
  definition: Definition,
  reply: Result<JsonObject, ApiFailure>,
  context: UpdateContext,
): Comparison {
  if (!reply.ok) {
    const { code } = reply.refusal;
    return code === apiErrorCode.noStream || code === apiErrorCode.noConsumer
      ? { definition, kind: "missing" }
      : { definition, kind: "failed", failure: reply.refusal };
  }
  const config = reply.value;
  const isInterrupted = definition.consumer === null && hasPendingRetention(config);
  const completed = isInterrupted ? withFinalRetention(definition, config) : config;
  const differences = [
    ...(isInterrupted ? [lastStep(config, completed)] : []),
    ...differencesOf(definition, completed, context),
  ];
  return differences.length === 0
    ? { definition, kind: "equal" }
    : { definition, kind: "different", config, differences, isInterrupted };
}

/** The step needs no `--force`, because the stream was never meant to keep more messages. */
function lastStep(config: JsonObject, completed: JsonObject): Difference {
  return config["retention"] === completed["retention"]
    ? {
        field: `metadata "${pendingRetentionKey}"`,
        current: '"interest"',
        defined: '""',
        risk: null,
      }
    : { field: "retention", current: "limits", defined: "interest", risk: null };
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

function lacksDependency({ code, description }: ApiFailure): boolean {
  return (
    code === apiErrorCode.subjectOverlap ||
    code === apiErrorCode.tooManyStreams ||
    description.includes("insufficient") ||
    description.includes("dead letter")
  );
}

/**
 * Returns the failed changes of each stream that lacked something which a later round may have
 * provided: a free subject, storage, or the stream for a dead letter subject.
 */
function blockedByLaterRound(outcomes: readonly Outcome[]): readonly Change[] {
  const failures = outcomes.filter(({ failure }) => failure !== null);
  return [...Map.groupBy(failures, ({ change }) => change.definition.stream).values()]
    .filter((group) => group.some(({ failure }) => failure !== null && lacksDependency(failure)))
    .flatMap((group) => group.map(({ change }) => change));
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

function originsOf({ definition: { given } }: Change): readonly string[] {
  const origins = [given["mirror"], given["sources"]].flat().filter(isJsonObject);
  return origins.map(({ name }) => String(name));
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

export async function inParallel<Item, Value>(
  items: readonly Item[],
  work: (item: Item) => Promise<Value>,
): Promise<readonly Value[]> {
  const values: Value[] = [];
  const remaining = items.entries();
  const worker = async (): Promise<void> => {
    for (const [at, item] of remaining) {
      values[at] = await work(item);
    }
  };
  await Promise.all(Array.from({ length: maxConcurrentRequests }, worker));
  return values;
}
