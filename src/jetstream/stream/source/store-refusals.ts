// Tracks why a mirror or source cannot store its origin's next message, and for how long.

import { type ApiError, apiErrors } from "../../api-error.ts";

export class StoreRefusals {
  /** The latest refusal, or null if the last message was stored. */
  error: ApiError | null = null;
  /** The time of the first of the consecutive refusals. */
  sinceMillis = 0;
  /** The number of consecutive refusals that call for a backoff. */
  count = 0;

  /**
   * Returns whether the refusal counts. A store failure such as a full stream does not, because it
   * is temporary and unrelated to the origin.
   */
  add(error: ApiError, nowMillis: number): boolean {
    const counts = error.errCode !== apiErrors.streamStoreFailed("").errCode;
    this.sinceMillis = this.error === null ? nowMillis : this.sinceMillis;
    this.error = error;
    this.count += counts ? 1 : 0;
    return counts;
  }

  clear(): void {
    this.error = null;
    this.count = 0;
  }
}
