// Creates the defined streams and consumers that a starting server lacks, and logs those that
// differ from their definitions. Its only updates complete an interest stream or a worker that is
// created in steps, so a restart cannot undo an edit.

import { type ApiFailure, apiErrorCode } from "../client/api-request.ts";
import type { Log } from "../ports/log.ts";
import { type Change, isChange } from "./comparison.ts";
import type { Definition } from "./definition.ts";
import type { Difference } from "./differences.ts";
import { awaitsReaders } from "./executor.ts";
import { Reconciler, type Requester } from "./reconciler.ts";

export interface Unfinished {
  readonly definition: Definition;
  /** Names the definition and the cause. */
  readonly message: string;
  /** In a cluster, a later attempt may succeed. */
  readonly isTemporary: boolean;
  /** Another member of the cluster has probably created it since the comparison. */
  readonly isRace: boolean;
}

const raceCodes: readonly (number | null)[] = [
  apiErrorCode.streamNameInUse,
  apiErrorCode.consumerExists,
];
const temporaryCodes: readonly (number | null)[] = [
  null,
  apiErrorCode.unavailable,
  apiErrorCode.noPeers,
  apiErrorCode.notLeader,
  apiErrorCode.insufficientResources,
  apiErrorCode.streamOffline,
  apiErrorCode.consumerOffline,
  apiErrorCode.noStream,
  ...raceCodes,
];

/**
 * Makes one attempt. Returns those of the `definitions` that may still be missing. `file` has all
 * that were declared.
 */
export async function createMissing(
  client: Requester,
  definitions: readonly Definition[],
  file: readonly Definition[],
  log: Pick<Log, "notice" | "warn">,
): Promise<readonly Unfinished[]> {
  const reconciler = new Reconciler(client);
  const unfinished: Unfinished[] = [];
  const fail = (definition: Definition, verb: string, { code, description }: ApiFailure): void => {
    const message = `cannot ${verb} ${definition.label}: ${description}`;
    unfinished.push({
      definition,
      message,
      isTemporary: temporaryCodes.includes(code),
      isRace: raceCodes.includes(code),
    });
  };
  const warn = (
    { label }: Definition,
    differences: readonly Difference[],
    advice: string,
  ): void => {
    const parts = differences.map(
      ({ field, current, defined }) => `${field} is ${current}, not ${defined}`,
    );
    log.warn(`Definitions: ${label} differs: ${parts.join("; ")} (${advice})`);
  };
  const comparisons = await reconciler.compare(definitions);
  const failedLookups = new Map<string, ApiFailure>();
  for (const { definition, failure } of comparisons.filter((one) => one.kind === "failed")) {
    fail(definition, "look up", failure);
    failedLookups.set(definition.stream, failure);
  }
  const changes: Change[] = [];
  for (const change of comparisons.filter(isChange)) {
    const { definition } = change;
    if (change.kind === "missing") {
      changes.push(change);
      continue;
    }
    const steps = change.isInterrupted ? 1 : 0;
    if (change.differences.length > steps) {
      warn(definition, change.differences.slice(steps), 'run "midge apply" to update it');
    }
    const blocker = definition.consumer === null && failedLookups.get(definition.stream);
    if (change.isInterrupted && blocker) {
      fail(definition, "create", { ...blocker, description: awaitsReaders });
    } else if (change.isInterrupted) {
      changes.push({ ...change, differences: change.differences.slice(0, steps) });
    }
  }
  const outcomes = await reconciler.perform(changes, file, (text) =>
    log.warn(`Definitions: ${text}`),
  );
  for (const { change, failure, overridden } of outcomes) {
    if (failure !== null) {
      fail(change.definition, "create", failure);
      continue;
    }
    log.notice(`Definitions: created ${change.definition.label}`);
    if (overridden.length > 0 && change.kind === "missing") {
      warn(change.definition, overridden, "other settings override it");
    }
  }
  return withRejectedStreams(unfinished);
}

/** A stream is not retried if one of its consumers is not, because that would complete it. */
function withRejectedStreams(unfinished: readonly Unfinished[]): readonly Unfinished[] {
  const rejected = new Set(
    unfinished.filter(({ isTemporary }) => !isTemporary).map(({ definition }) => definition.stream),
  );
  return unfinished.map((one) =>
    one.definition.consumer === null && rejected.has(one.definition.stream)
      ? { ...one, isTemporary: false }
      : one,
  );
}
