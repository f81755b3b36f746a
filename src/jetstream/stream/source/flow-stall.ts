// Detects an origin whose heartbeats keep reporting the same unanswered flow control request. The
// responses are not reaching it, usually because its account does not export `$JS.FC.>`.

import type { OriginContact } from "./origin-contact.ts";

const maxStalledHeartbeats = 3;
/**
 * Heartbeats that were queued after a large message arrive together, so they must also span this
 * time.
 */
const minStalledMillis = 1500;

export class FlowStall {
  isStalled = false;
  #subject = "";
  #heartbeats = 0;
  /** Null while the response waits for this stream's disk or quorum, which is not a stall. */
  #respondedMillis: number | null = null;

  clear(): void {
    this.#subject = "";
    this.isStalled = false;
  }

  onResponded(subject: string, nowMillis: number): void {
    if (subject === this.#subject && this.#respondedMillis === null) {
      this.#respondedMillis = nowMillis;
      this.#heartbeats = 1;
    }
  }

  /**
   * `subject` is the stalled flow control subject in the heartbeat, or "". Returns true when a
   * stall is first detected.
   */
  onHeartbeat(subject: string, contact: OriginContact): boolean {
    if (subject === "" || subject !== this.#subject) {
      this.#subject = subject;
      this.#respondedMillis = null;
      this.isStalled = false;
    }
    this.#heartbeats += 1;
    const isNew =
      !this.isStalled &&
      this.#heartbeats >= maxStalledHeartbeats &&
      this.#respondedMillis !== null &&
      contact.isOverdue(this.#respondedMillis, minStalledMillis);
    this.isStalled ||= isNew;
    return isNew;
  }
}
