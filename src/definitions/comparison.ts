// Classifies a definition by the server's response to its lookup: it is missing, equal or
// different, or the lookup has failed.

import type { Result } from "../base/result.ts";
import { type ApiFailure, apiErrorCode } from "../client/api-request.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import type { Definition } from "./definition.ts";
import { type Difference, differencesOf } from "./differences.ts";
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
      /** The stream's creation in steps is incomplete. The first difference is the last step. */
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
