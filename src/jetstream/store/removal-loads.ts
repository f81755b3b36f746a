// Declares how a stream loads the records that an upcoming removal will read, because applying a
// removal cannot pause. The loads change nothing, and a removal is correct without them.

import type { TextBytes } from "../../base/text-bytes.ts";

/** The unfinished loads of one or more removals. */
export interface PendingLoads {
  count: number;
  /** Called when `count` returns to 0, which is never in the call that began a load. */
  onLoaded: (() => void) | null;
}

export interface RemovalLoads {
  /** Whether the next removal should be probed. Each call uses up one probe. */
  takeProbe(): boolean;
  probeMessage(sequence: number): void;
  /**
   * Probes the messages of a literal subject, if it has at least `min`. `max` defaults to a
   * bucket's longest history.
   */
  probeSubject(subject: TextBytes, min: number, max?: number): void;
  /**
   * Must directly follow the probes. Returns the loads that they have begun, or null if no record
   * was cold.
   */
  takePending(): PendingLoads | null;
}
