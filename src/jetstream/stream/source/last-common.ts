// Decides up to which message an origin's history is the one that a mirror or source has copied.
// This one rule covers origins that were restored, recreated, rolled back, migrated or replaced.

/** What a search has found out about the origin's messages up to the copy's position. */
export interface Evidence {
  /**
   * "unchanged": nothing contradicts the position. "reset": the stream has its former identity, but
   * not its former name or messages, like an old disk image. "other": it has a new identity.
   */
  readonly origin: "unchanged" | "reset" | "other";
  /** The last message that is not known to differ from the copied one, or 0. */
  readonly last: number;
  /** The last message with the sequence and timestamp of a copied one, or 0. */
  readonly same: number;
  /** The last message that is the same or plausible, or 0. */
  readonly plausible: number;
  /** The length of the period in which the timestamps after `same` count as plausible. */
  readonly windowMicros: number;
  /** The origin's clock, or one of its new messages, is not later than the last copied message. */
  readonly hasOldClock: boolean;
}

/**
 * A server that is reset to an image may resume with the image's clock, and then gives new messages
 * plausible timestamps. It cannot restart and do so within this time.
 */
const maxResetWindowMicros = 2_000_000;

/**
 * Returns the sequence after which the copy continues. If it is less than `last`, the messages in
 * between are copied although they may have been copied before.
 */
export function lastCommon(evidence: Evidence): number {
  const { origin, last, same, plausible, windowMicros, hasOldClock } = evidence;
  const cases: readonly (readonly [applies: boolean, sequence: number])[] = [
    [origin === "unchanged", last],
    // Plausible times alone do not show that two histories are related.
    [same === 0, 0],
    // New messages may look like old ones.
    [hasOldClock, same],
    [origin === "reset" && windowMicros > maxResetWindowMicros, same],
  ];
  return cases.find(([applies]) => applies)?.[1] ?? plausible;
}
