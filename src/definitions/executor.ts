// Sends the steps of a plan to the JetStream API, and decides from the error codes which requests
// to skip and which to repeat. It also undoes a move of a subject that has failed halfway.

import { unreachable } from "../base/assert.ts";
import type { Result } from "../base/result.ts";
import { type ApiFailure, apiErrorCode } from "../client/api-request.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import type { Change } from "./comparison.ts";
import type { Definition } from "./definition.ts";
import { type Difference, differencesOf } from "./differences.ts";
import { inParallel } from "./in-parallel.ts";
import { hasPendingRetention, withFinalRetention } from "./pending-retention.ts";
import type { Completion, Step, Write } from "./plan.ts";
import { mayDiscardReturned, movesIn, planReturn } from "./subject-moves.ts";

export const awaitsConsumers = "it has limits retention until all its consumers exist";

/** Sends a request such as `STREAM.INFO.S`, and returns the configuration in the response. */
export type Send = (
  operation: string,
  body?: JsonObject,
) => Promise<Result<JsonObject, ApiFailure>>;

export interface Outcome {
  readonly change: Change;
  /** Null if the server has made the change. */
  readonly failure: ApiFailure | null;
  /** The fields for which the server has stored another value than the defined one. */
  readonly overridden: readonly Difference[];
  /**
   * Says what became of the subjects that the stream has released and no other stream has taken.
   */
  readonly returned?: string;
}

/** Continues after a failure, except with the consumers of a stream that was not created. */
export async function execute(
  steps: readonly Step[],
  send: Send,
): Promise<ReadonlyMap<Change, Outcome>> {
  const executor = new Executor(send);
  for (const step of steps) {
    await executor.run(step);
  }
  return executor.outcomes;
}

class Executor {
  readonly outcomes: Map<Change, Outcome> = new Map();
  readonly #send: Send;
  /** The result of the latest attempt to create each stream: its failure, or null. */
  readonly #creations: Map<string, ApiFailure | null> = new Map();

  constructor(send: Send) {
    this.#send = send;
  }

  async run(step: Step): Promise<void> {
    switch (step.kind) {
      case "write": {
        const due = step.writes.filter(({ change }) => this.outcomes.get(change)?.failure !== null);
        await inParallel(due, (write) => this.#write(write));
        // A subject that moves between two streams is free only after the other update.
        const overlapping = due.filter(
          ({ change }) => this.#failureOf(change)?.code === apiErrorCode.subjectOverlap,
        );
        await inParallel(overlapping, (write) => this.#write(write));
        return;
      }
      case "complete":
        await inParallel(step.completions, (completion) => this.#complete(completion));
        return;
      default:
        unreachable(step);
    }
  }

  async #write({ change, config }: Write): Promise<void> {
    const { stream, consumer } = change.definition;
    const action = change.kind === "missing" ? "create" : "update";
    if (consumer === null) {
      const reply = await this.#send(`STREAM.${action.toUpperCase()}.${stream}`, config);
      this.outcomes.set(change, outcomeOf(change, reply));
      if (action === "create") {
        this.#creations.set(stream, this.#failureOf(change));
      }
      return;
    }
    const blocker = this.#creations.get(stream);
    const body = { stream_name: stream, config, action };
    const outcome = blocker
      ? failed(change, { ...blocker, description: "its stream was not created" })
      : outcomeOf(change, await this.#send(`CONSUMER.CREATE.${stream}.${consumer}`, body));
    this.outcomes.set(change, outcome);
  }

  async #complete({ change, consumers }: Completion): Promise<void> {
    if (this.#creations.get(change.definition.stream)) {
      return;
    }
    const blocker = consumers.map((one) => this.#failureOf(one)).find((one) => one !== null);
    const outcome = blocker
      ? failed(change, { ...blocker, description: awaitsConsumers })
      : outcomeOf(change, await this.#setFinalRetention(change));
    // An interrupted creation is completed even after a rejected update, which is still reported.
    if (this.#failureOf(change) === null) {
      this.outcomes.set(change, outcome);
    }
  }

  async #setFinalRetention({ definition }: Change): ReturnType<Send> {
    const { stream } = definition;
    // Another server with the same definitions may have completed the stream in the meantime.
    const current = await this.#send(`STREAM.INFO.${stream}`);
    return current.ok && hasPendingRetention(current.value)
      ? this.#send(`STREAM.UPDATE.${stream}`, withFinalRetention(definition, current.value))
      : current;
  }

  #failureOf(change: Change): ApiFailure | null {
    return this.outcomes.get(change)?.failure ?? null;
  }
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

function failed(change: Change, failure: ApiFailure): Outcome {
  return { change, failure, overridden: [] };
}

function outcomeOf(change: Change, reply: Result<JsonObject, ApiFailure>): Outcome {
  return reply.ok
    ? { change, failure: null, overridden: differencesOf(change.definition, reply.value) }
    : failed(change, reply.refusal);
}

const dependencyCodes: readonly (number | null)[] = [
  apiErrorCode.subjectOverlap,
  apiErrorCode.tooManyStreams,
  apiErrorCode.insufficientResources,
  apiErrorCode.insufficientMemory,
  apiErrorCode.insufficientStorage,
  // In a cluster, no server has enough storage.
  apiErrorCode.noPeers,
  // No stream has the dead letter subject.
  apiErrorCode.invalidConsumerPolicy,
];

/**
 * Returns the failed changes of each stream that lacked something which a later round may have
 * provided: a free subject, storage, or the stream for a dead letter subject.
 */
export function blockedByLaterRound(outcomes: readonly Outcome[]): readonly Change[] {
  const failures = outcomes.filter(({ failure }) => failure !== null);
  return [...Map.groupBy(failures, ({ change }) => change.definition.stream).values()]
    .filter((group) =>
      group.some(({ failure }) => failure && dependencyCodes.includes(failure.code)),
    )
    .flatMap((group) => group.map(({ change }) => change));
}
