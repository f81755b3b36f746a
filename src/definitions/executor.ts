// Sends the steps of a plan to the JetStream API, and decides from the error codes which requests
// to skip and which to repeat.

import { unreachable } from "../base/assert.ts";
import { type ApiFailure, apiErrorCode } from "../client/api-request.ts";
import type { Change } from "./comparison.ts";
import { inParallel } from "./in-parallel.ts";
import { failed, type Outcome, outcomeOf, type Send } from "./outcome.ts";
import { hasPendingRetention, withFinalRetention } from "./pending-retention.ts";
import type { Completion, Step, Write } from "./plan.ts";

export const awaitsConsumers = "it has limits retention until all its consumers exist";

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
