// Classifies a definition by the server's response to its lookup: it is missing, equal or
// different, or the lookup has failed.

import type { Result } from "../base/result.ts";
import { type ApiFailure, apiErrorCode } from "../client/api-request.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import type { Definition } from "./definition.ts";
import { type Difference, differencesOf } from "./differences.ts";
import { time } from "./field-kinds.ts";
import { isPausedForCopies } from "./pause-deadline.ts";
import {
  hasPendingRetention,
  pendingRetentionKey,
  withFinalRetention,
} from "./pending-retention.ts";
import type { UpdateContext } from "./update-rules.ts";

export type Comparison = { readonly definition: Definition } & (
  | { readonly kind: "missing" }
  | { readonly kind: "equal" }
  | {
      readonly kind: "different";
      readonly config: JsonObject;
      readonly differences: readonly Difference[];
      /** A creation in steps is incomplete. The first difference is the last step. */
      readonly isInterrupted: boolean;
    }
  | { readonly kind: "failed"; readonly failure: ApiFailure }
);

export type Change = Extract<Comparison, { readonly kind: "missing" | "different" }>;

export function isChange(comparison: Comparison): comparison is Change {
  return comparison.kind === "missing" || comparison.kind === "different";
}

export function comparisonOf(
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
  const isPending = definition.consumer === null && hasPendingRetention(config);
  const isPaused = isPausedForCopies(config);
  const isInterrupted = isPending || isPaused;
  const completed = isPending ? withFinalRetention(definition, config) : config;
  const differences = [
    ...(isPending ? [lastStep(config, completed)] : []),
    ...(isPaused ? [resumptionOf(config)] : []),
    ...differencesOf(definition, completed, context),
  ];
  return differences.length === 0
    ? { definition, kind: "equal" }
    : { definition, kind: "different", config, differences, isInterrupted };
}

function resumptionOf({ pause_until }: JsonObject): Difference {
  const [current, defined] = [time.print(pause_until), time.print(undefined)];
  return { field: "pause_until", current, defined, risk: null };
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
