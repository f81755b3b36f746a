// Creates the defined streams and consumers that a starting server lacks, and logs those that
// differ from their definitions. It updates nothing, so that a restart cannot undo an edit.

import { type ApiFailure, apiErrorCode } from "../client/api-request.ts";
import type { Log } from "../ports/log.ts";
import type { Definition } from "./definition.ts";
import type { Difference } from "./differences.ts";
import { Reconciler, type Requester } from "./reconciler.ts";

export interface Unfinished {
  readonly definition: Definition;
  /** Names the definition and the cause. */
  readonly message: string;
  /** In a cluster, a later attempt may succeed. */
  readonly isTemporary: boolean;
}

/** A name is in use if another member of the cluster has created it since the comparison. */
const temporaryCodes: readonly (number | null)[] = [
  null,
  apiErrorCode.unavailable,
  apiErrorCode.noPeers,
  apiErrorCode.notLeader,
  apiErrorCode.insufficientResources,
  apiErrorCode.streamOffline,
  apiErrorCode.consumerOffline,
  apiErrorCode.noStream,
  apiErrorCode.streamNameInUse,
  apiErrorCode.consumerExists,
];

/** Makes one attempt. Returns the definitions that may still be missing. */
export async function createMissing(
  client: Requester,
  definitions: readonly Definition[],
  log: Pick<Log, "notice" | "warn">,
): Promise<readonly Unfinished[]> {
  const reconciler = new Reconciler(client);
  const unfinished: Unfinished[] = [];
  const fail = (definition: Definition, verb: string, { code, description }: ApiFailure): void => {
    const message = `cannot ${verb} ${definition.label}: ${description}`;
    unfinished.push({ definition, message, isTemporary: temporaryCodes.includes(code) });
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
  for (const comparison of comparisons) {
    if (comparison.kind === "different") {
      warn(comparison.definition, comparison.differences, 'run "midge apply" to update it');
    } else if (comparison.kind === "failed") {
      fail(comparison.definition, "look up", comparison.failure);
    }
  }
  const missing = comparisons.filter((comparison) => comparison.kind === "missing");
  for (const { change, failure, overridden } of await reconciler.perform(missing)) {
    if (failure !== null) {
      fail(change.definition, "create", failure);
      continue;
    }
    log.notice(`Definitions: created ${change.definition.label}`);
    if (overridden.length > 0) {
      warn(change.definition, overridden, "other settings override it");
    }
  }
  return unfinished;
}
