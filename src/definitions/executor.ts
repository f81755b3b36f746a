// Sends the steps of a plan to the JetStream API, and decides from the error codes which requests
// to skip and which to repeat.

import { unreachable } from "../base/assert.ts";
import { accepted, type Result } from "../base/result.ts";
import { type ApiFailure, apiErrorCode } from "../client/api-request.ts";
import { inParallel } from "../client/concurrency.ts";
import { extensionIn } from "../client/midge-extension.ts";
import { shareSubjects } from "../config/subject-lists.ts";
import { Fields, type JsonObject } from "../formats/json-fields.ts";
import type { Change } from "./comparison.ts";
import { awaitConnection } from "./declared-copies.ts";
import { differencesOf } from "./differences.ts";
import { failed, type Outcome, outcomeOf } from "./outcome.ts";
import { PausedWorkers, type PausingDeps } from "./paused-workers.ts";
import { hasPendingRetention, withFinalRetention } from "./pending-retention.ts";
import type { Completion, Opening, Plan, Readers, Step, Write } from "./plan.ts";
import { type MissingReader, StagedStreams } from "./staged-streams.ts";
import { filtersOf } from "./update-rules.ts";

export const awaitsReaders = "it has limits retention until all its consumers exist";

/**
 * Continues after a failure, except with the changes that depend on it. Returns the outcomes in the
 * order of `changes`, from which the plan was made.
 */
export async function execute(
  changes: readonly Change[],
  plan: Plan,
  deps: PausingDeps,
): Promise<readonly Outcome[]> {
  const executor = new Executor(plan, deps);
  let due: ReadonlySet<Change> | null = null;
  for (;;) {
    for (const step of plan.steps) {
      await executor.run(step, due);
    }
    const outcomes = changes.flatMap((change) => executor.outcomeOf(change) ?? []);
    const blocked = blockedByLaterStep(outcomes);
    if (blocked.length === 0 || blocked.length >= (due?.size ?? Number.POSITIVE_INFINITY)) {
      return outcomes;
    }
    due = new Set(blocked);
  }
}

class Executor {
  readonly #deps: PausingDeps;
  readonly #plan: Plan;
  readonly #staged: StagedStreams;
  readonly #workers: PausedWorkers;
  readonly #writes: Map<Change, Outcome> = new Map();
  readonly #completions: Map<Change, Outcome> = new Map();
  /** The result of the latest attempt to create each stream: its failure, or null. */
  readonly #creations: Map<string, ApiFailure | null> = new Map();

  constructor(plan: Plan, deps: PausingDeps) {
    this.#deps = deps;
    this.#plan = plan;
    this.#staged = new StagedStreams(plan.staged, deps.send);
    this.#workers = new PausedWorkers(deps);
  }

  /** An interrupted creation is completed even after a rejected update, which is still reported. */
  outcomeOf(change: Change): Outcome | undefined {
    const written = this.#staged.outcomeOf(change) ?? this.#writes.get(change);
    return written?.failure ? written : (this.#completions.get(change) ?? written);
  }

  /** A further attempt repeats only the changes in `due`. */
  async run(step: Step, due: ReadonlySet<Change> | null): Promise<void> {
    const isDue = (change: Change): boolean => due?.has(change) ?? true;
    switch (step.kind) {
      case "write": {
        const writes = step.writes.filter(
          ({ change, whole }) =>
            isDue(whole ?? change) && this.#writes.get(change)?.failure !== null,
        );
        await inParallel(writes, (write) => this.#write(write));
        // A subject that moves between two streams is free only after the other update.
        const overlapping = writes.filter(
          ({ change }) => this.#writes.get(change)?.failure?.code === apiErrorCode.subjectOverlap,
        );
        await inParallel(overlapping, (write) => this.#write(write));
        return;
      }
      case "open":
        await inParallel(
          step.openings.filter(({ update }) => isDue(update.change)),
          (opening) => this.#open(opening),
        );
        return;
      case "resume":
        await inParallel(
          step.completions.filter(({ change }) => isDue(change) && this.#awaitsResumption(change)),
          (completion) => this.#resume(completion),
        );
        return;
      case "complete":
      case "completeOnNatsServer": {
        const completions = step.completions.filter(
          ({ change }) =>
            isDue(change) &&
            this.#completions.get(change)?.failure !== null &&
            !this.#creations.get(change.definition.stream),
        );
        await inParallel(completions, (completion) =>
          step.kind === "complete"
            ? this.#complete(completion)
            : this.#completeOnNatsServer(completion),
        );
        return;
      }
      default:
        unreachable(step);
    }
  }

  async #write(write: Write): Promise<void> {
    const { change, config, after, pauseMillis } = write;
    const { stream, consumer } = change.definition;
    const action = change.kind === "missing" ? "create" : "update";
    if (consumer === null) {
      const reply = await this.#deps.send(`STREAM.${action.toUpperCase()}.${stream}`, config);
      const outcome = await this.#outcomeOfWrite(write, reply);
      this.#writes.set(change, outcome);
      if (action === "create") {
        this.#creations.set(stream, outcome.failure);
      }
      return;
    }
    const blocker = this.#blockerOf(change, after) ?? (await this.#missingSuccessorOf(write));
    if (blocker) {
      this.#writes.set(change, failed(change, blocker));
      return;
    }
    const sent = pauseMillis ? await this.#workers.withPause(change, config, pauseMillis) : config;
    const body = { stream_name: stream, config: sent, action };
    const reply = await this.#deps.send(`CONSUMER.CREATE.${stream}.${consumer}`, body);
    this.#writes.set(change, await this.#outcomeOfWrite(write, reply));
  }

  /**
   * A cluster of nats-server can refuse the second copy of a creation as a different configuration,
   * for example if it has an empty list. The stored configuration shows whether the first
   * succeeded.
   */
  async #outcomeOfWrite(
    { change, config }: Write,
    reply: Result<JsonObject, ApiFailure>,
  ): Promise<Outcome> {
    const { definition, kind } = change;
    const { stream, consumer } = definition;
    const code = !reply.ok && reply.refusal.isRepeated ? reply.refusal.code : null;
    if (kind !== "missing" || !existenceCodes.includes(code)) {
      return outcomeOf(change, reply);
    }
    const stored = await this.#deps.send(
      consumer === null ? `STREAM.INFO.${stream}` : `CONSUMER.INFO.${stream}.${consumer}`,
    );
    const given = Object.fromEntries(
      Object.keys(definition.given).map((key) => [key, config[key]]),
    );
    const isAsSent =
      stored.ok && differencesOf({ ...definition, given }, stored.value).length === 0;
    return outcomeOf(change, isAsSent ? stored : reply);
  }

  #awaitsResumption(change: Change): boolean {
    const exists = change.kind === "different" || this.#writes.get(change)?.failure === null;
    return (
      exists && this.#workers.isPaused(change) && this.#completions.get(change)?.failure !== null
    );
  }

  async #resume(completion: Completion): Promise<void> {
    const { change } = completion;
    const [missing] = await this.#missingOf(completion);
    const outcome =
      missing === undefined
        ? await this.#workers.resume(change)
        : this.#workers.leavePaused(change, "lacks", missing.failure);
    this.#completions.set(change, outcome);
  }

  #blockerOf(change: Change, after: Change | undefined): ApiFailure | null {
    const uncreated = this.#creations.get(change.definition.stream);
    if (uncreated) {
      return { ...uncreated, description: "its stream was not created" };
    }
    const unchanged = after && this.outcomeOf(after)?.failure;
    if (!unchanged) {
      return null;
    }
    const description = "it keeps its former subjects until its stream is updated";
    return this.#firstPartFailureOf(change) ?? { ...unchanged, description };
  }

  async #missingSuccessorOf({ change, successors }: Write): Promise<ApiFailure | null> {
    if (successors === undefined || change.kind === "missing") {
      return null;
    }
    const former = filtersOf(change.config);
    const missing = await this.#missingOf(successors);
    const failure = missing.find(({ filters }) => shareSubjects(filters, former))?.failure;
    if (failure === undefined) {
      return null;
    }
    const description = `it keeps its former subjects, because its stream would discard messages without ${failure.description}`;
    return this.#firstPartFailureOf(change) ?? { ...failure, description };
  }

  async #open(opening: Opening): Promise<void> {
    await this.#staged.open(opening.update, await this.#missingOf(opening));
  }

  async #complete(completion: Completion): Promise<void> {
    const [missing] = await this.#missingOf(completion);
    if (missing === undefined) {
      await this.#setFinalRetention(completion.change, true);
    } else {
      const description = `${awaitsReaders}, and lacks ${missing.failure.description}`;
      this.#completions.set(
        completion.change,
        failed(completion.change, { ...missing.failure, description }),
      );
    }
  }

  /** The stream cannot wait for a failed consumer, because its copies connect in the next round. */
  async #completeOnNatsServer({ change }: Completion): Promise<void> {
    if (!this.#deps.isOwnServer) {
      await this.#setFinalRetention(change, false);
    }
  }

  async #setFinalRetention(change: Change, isForMidge: boolean): Promise<void> {
    const { definition } = change;
    const info = await this.#deps.describe(definition.stream);
    if (!isForMidge && (!info.ok || extensionIn(info.value) !== null)) {
      return;
    }
    const current = info.ok ? accepted(new Fields(info.value).object("config") ?? {}) : info;
    // Another server with the same definitions may have completed the stream in the meantime.
    const reply =
      current.ok && hasPendingRetention(current.value)
        ? await this.#deps.send(
            `STREAM.UPDATE.${definition.stream}`,
            withFinalRetention(definition, current.value),
          )
        : current;
    this.#completions.set(change, outcomeOf(change, reply));
  }

  /** Waits until the copies have connected. */
  async #missingOf({ consumers, copies }: Readers): Promise<readonly MissingReader[]> {
    const missing = consumers.flatMap((change) => {
      const { label, given } = change.definition;
      const failure = this.#writes.get(change)?.failure;
      return failure
        ? { failure: { ...failure, description: label }, filters: filtersOf(given) }
        : [];
    });
    for (const copy of copies) {
      const failure =
        (copy.change && this.#sourcesFailureOf(copy.change)) ??
        (await awaitConnection(copy, this.#deps));
      if (failure !== null) {
        const description = `its copy ${copy.copy} (${failure.description})`;
        return [...missing, { failure: { ...failure, description }, filters: [">"] }];
      }
    }
    return missing;
  }

  #sourcesFailureOf(change: Change): ApiFailure | null {
    const update = this.#plan.staged.find((one) => one.change === change);
    if (update === undefined) {
      return this.#writes.get(change)?.failure ?? null;
    }
    return update.awaitsReaders
      ? this.#staged.sourcesFailureOf(change)
      : this.#firstPartFailureOf(change);
  }

  #firstPartFailureOf(change: Change): ApiFailure | null {
    const part = this.#plan.firstParts.get(change);
    return (part && this.#writes.get(part)?.failure) ?? null;
  }
}

const existenceCodes: readonly (number | null)[] = [
  apiErrorCode.streamNameInUse,
  apiErrorCode.consumerExists,
];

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
 * Returns the failed changes of each stream that lacked something which a later step may have
 * provided: a free subject, storage, or the stream for a dead letter subject.
 */
function blockedByLaterStep(outcomes: readonly Outcome[]): readonly Change[] {
  const failures = outcomes.filter(({ failure }) => failure !== null);
  return [...Map.groupBy(failures, ({ change }) => change.definition.stream).values()]
    .filter((group) =>
      group.some(({ failure }) => failure && dependencyCodes.includes(failure.code)),
    )
    .flatMap((group) => group.map(({ change }) => change));
}
