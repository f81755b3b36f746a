// Defines the validated form of a definitions file. Buckets and object stores have become streams,
// and all values are as the JetStream API takes them.

import type { JsonObject } from "../formats/json-fields.ts";

export interface AccountDefinitions {
  /** Null if the file names no account. */
  readonly account: string | null;
  /** The streams and their consumers. */
  readonly assets: readonly Definition[];
  /** The errors of the entries that `assets` omits. Only a starting server tolerates any. */
  readonly skipped: readonly string[];
}

export interface Definition {
  /** Names it for the user, as in `bucket carts` or `consumer ORDERS > billing`. */
  readonly label: string;
  readonly stream: string;
  /** Null for a stream. */
  readonly consumer: string | null;
  /** The fields that the file sets. Only these are compared and updated. */
  readonly given: JsonObject;
  /** The fields that apply only when it is created, and that `given` overrides. */
  readonly initial: JsonObject;
}
