// Defines how a change is sent to the JetStream API, and what is reported about its result.

import type { Result } from "../base/result.ts";
import type { ApiFailure } from "../client/api-request.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import type { Change } from "./comparison.ts";
import { type Difference, differencesOf } from "./differences.ts";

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

export function failed(change: Change, failure: ApiFailure): Outcome {
  return { change, failure, overridden: [] };
}

export function outcomeOf(change: Change, reply: Result<JsonObject, ApiFailure>): Outcome {
  return reply.ok
    ? { change, failure: null, overridden: differencesOf(change.definition, reply.value) }
    : failed(change, reply.refusal);
}
