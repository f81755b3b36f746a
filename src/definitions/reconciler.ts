// Finds out what differs between definitions and an account, and creates or updates streams and
// consumers through the JetStream API. `midge apply`, a starting server and the embedding API all
// use it. It never deletes anything.

import { required } from "../base/assert.ts";
import { accepted, type Result, refused } from "../base/result.ts";
import { utf8Bytes } from "../base/text.ts";
import { type ApiFailure, apiErrorCode, requestApi } from "../client/api-request.ts";
import { type ClientConnection, timeoutError } from "../client/client-connection.ts";
import { Fields, type JsonObject, parseRelayedObject } from "../formats/json-fields.ts";
import type { Definition } from "./definition.ts";
import { type Difference, differencesOf, updatedConfig } from "./differences.ts";

/** Requests in flight share the server's syncs. A client connection allows twice as many. */
const maxConcurrentRequests = 16;
const timeoutMillis = 10_000;

export type Requester = Pick<ClientConnection, "request">;

export type Comparison = { readonly definition: Definition } & (
  | { readonly kind: "missing" }
  | { readonly kind: "equal" }
  | {
      readonly kind: "different";
      readonly config: JsonObject;
      readonly differences: readonly Difference[];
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
  /**
   * The last failure without a response. After many of them, the remaining requests fail at once
   * instead of timing out one after another.
   */
  #silence: { readonly failure: ApiFailure; readonly count: number } | null = null;

  constructor(client: Requester, prefix = "$JS.API") {
    this.#client = client;
    this.#prefix = prefix;
  }

  /** Changes nothing. The result is in the order of the definitions. */
  async compare(definitions: readonly Definition[]): Promise<readonly Comparison[]> {
    const streams = new Map<string, Result<JsonObject, ApiFailure>>();
    const names = [...new Set(definitions.map(({ stream }) => stream))];
    await inParallel(names, async (name) =>
      streams.set(name, await this.#request(`STREAM.INFO.${name}`)),
    );
    return inParallel(definitions, async (definition) => {
      const { stream, consumer } = definition;
      const ofStream = required(streams.get(stream), "the information of a defined stream");
      const reply =
        consumer === null || !ofStream.ok
          ? ofStream
          : await this.#request(`CONSUMER.INFO.${stream}.${consumer}`);
      return comparisonOf(definition, reply, ofStream.ok ? ofStream.value["retention"] : null);
    });
  }

  /** Continues after a failure, except with the consumers of a stream that was not created. */
  async perform(changes: readonly Change[]): Promise<readonly Outcome[]> {
    const outcomes = new Map<Change, Outcome>();
    const absent = new Map<string, ApiFailure>();
    const run = async (change: Change): Promise<void> => {
      const { stream, consumer } = change.definition;
      const blocker = consumer === null ? undefined : absent.get(stream);
      const outcome = blocker
        ? {
            change,
            failure: { ...blocker, description: "its stream was not created" },
            overridden: [],
          }
        : await this.#performOne(change);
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
    return changes.flatMap((change) => outcomes.get(change) ?? []);
  }

  async #performOne(change: Change): Promise<Outcome> {
    const { definition } = change;
    const { stream, consumer, initial, given } = definition;
    const [action, config] =
      change.kind === "missing"
        ? ["create", { ...initial, ...given }]
        : ["update", updatedConfig(definition, change.config)];
    const reply = await (consumer === null
      ? this.#request(`STREAM.${action.toUpperCase()}.${stream}`, config)
      : this.#request(`CONSUMER.CREATE.${stream}.${consumer}`, {
          stream_name: stream,
          config,
          action,
        }));
    return reply.ok
      ? { change, failure: null, overridden: differencesOf(definition, reply.value) }
      : { change, failure: reply.refusal, overridden: [] };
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

function comparisonOf(
  definition: Definition,
  reply: Result<JsonObject, ApiFailure>,
  retention: unknown,
): Comparison {
  if (!reply.ok) {
    const { code } = reply.refusal;
    return code === apiErrorCode.noStream || code === apiErrorCode.noConsumer
      ? { definition, kind: "missing" }
      : { definition, kind: "failed", failure: reply.refusal };
  }
  const differences = differencesOf(definition, reply.value, retention);
  return differences.length === 0
    ? { definition, kind: "equal" }
    : { definition, kind: "different", config: reply.value, differences };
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

async function inParallel<Item, Value>(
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
