// Decides when a member may acknowledge entries that it has not synced yet (decision 0081). The
// member first stores `isCaching`, so that it knows after a crash that its log may have lost its
// tail.

import { type Entry, entryKind } from "./entry.ts";

/** With more unsynced entry bytes than this, acknowledgements wait for the disk again. */
const maxUnsyncedBytes = 8 * 1024 * 1024;
/** A leader that hands over because of its disk applies at most this many bytes ahead of it. */
const maxBypassBytes = 64 * 1024 * 1024;

/** The state machine's part in write caching. */
export interface CachePolicy {
  readonly isWanted: boolean;
  /** Whether the member may now apply committed entries that its own disk lacks. */
  readonly mayApplyAhead: boolean;
  /** If all members have lost their whole log, one with the highest rank is elected. */
  readonly blankRank: number;
  /**
   * True if the state is on disk, but the other members may keep theirs only in memory. See
   * partial-copy.ts.
   */
  readonly isDiscardable: boolean;
  /**
   * Whether this entry may be acknowledged before it is synced. It must be false for an entry that
   * can change `isWanted`.
   */
  covers(entry: Uint8Array): boolean;
}

export class WriteCache {
  policy: CachePolicy | null = null;
  /** Set before a clean stop, after which the log is known to be complete. */
  isClosed = false;
  /** The member's applied index, as of its last actions. */
  applied = 0;
  /**
   * The last change with a term, a vote, a truncation, a repair or a snapshot. Every
   * acknowledgement waits for it.
   */
  barrierChange = 0;
  /**
   * The last entry that must be synced. Nothing is cached until it has been applied, because it may
   * end the caching.
   */
  #uncoveredIndex: number;
  /**
   * The total size of the appended entries: now, at each change that is not durable yet, and at the
   * last durable one.
   */
  #appendedBytes = 0;
  readonly #takenBytes: number[] = [];
  #storedBytes = 0;
  /** `#appendedBytes` at the last two calls of `age`. */
  #agedBytes = 0;
  #overdueBytes = 0;

  constructor(lastIndex: number) {
    this.#uncoveredIndex = lastIndex;
  }

  get isWanted(): boolean {
    return !this.isClosed && this.policy?.isWanted === true;
  }

  /**
   * Whether the unsynced entries are of a kind, a size and an age that allow their acknowledgement.
   */
  get acceptsTail(): boolean {
    return (
      this.isWanted &&
      this.applied >= this.#uncoveredIndex &&
      this.#appendedBytes - this.#storedBytes <= maxUnsyncedBytes &&
      this.#storedBytes >= this.#overdueBytes
    );
  }

  /**
   * Whether a leader that bypasses its disk may apply what the other members have committed, even
   * if caching is not wanted.
   */
  get allowsBypass(): boolean {
    return (
      this.applied >= this.#uncoveredIndex &&
      this.#appendedBytes - this.#storedBytes <= maxBypassBytes &&
      this.policy?.mayApplyAhead === true
    );
  }

  appended({ index, kind, bytes }: Entry): void {
    this.#appendedBytes += bytes.length;
    if (kind !== entryKind.data || this.policy?.covers(bytes) !== true) {
      this.#uncoveredIndex = index;
    }
  }

  changeTaken(): void {
    this.#takenBytes.push(this.#appendedBytes);
  }

  changeStored(): void {
    this.#storedBytes = this.#takenBytes.shift() ?? this.#storedBytes;
  }

  /**
   * Called periodically. An entry that stays unsynced for a whole period suspends the caching until
   * it is synced.
   */
  age(): void {
    this.#overdueBytes = this.#agedBytes;
    this.#agedBytes = this.#appendedBytes;
  }
}
