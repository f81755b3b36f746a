// Records which origin stream a mirror follows and the offset between their sequences. The offset is 0 until the origin is
// recreated or rolled back. From then on, its messages are appended after those that the mirror already has.

import type { StreamCore } from "../stream-core.ts";
import type { OriginJournal } from "./origin-journal.ts";

/** Reads the position from the persisted state. The defaults apply if there is none. */
function positionIn(
  state: readonly unknown[],
): Pick<MirrorPosition, "identity" | "offset" | "isNear"> {
  // The first two elements are for sources, which a former mirror may have.
  const [, , position] = state;
  const [identity, offset, near]: unknown[] = Array.isArray(position) ? position : [];
  return typeof identity === "string" && typeof offset === "number"
    ? { identity, offset, isNear: near === 1 }
    : { identity: "", offset: 0, isNear: false };
}

/**
 * Whether a mirror's followers may serve direct gets for its origin: it has caught up at least once and has the same sequences.
 */
export function isCopyIn(state: readonly unknown[]): boolean {
  const { isNear, offset } = positionIn(state);
  return isNear && offset === 0;
}

export class MirrorPosition {
  /** The identity of the origin stream, or "" if it is unknown. */
  identity = "";
  /** The local sequence of a message minus its sequence in the origin. */
  offset = 0;
  /** Whether the mirror has nearly caught up at least once since it began to follow this origin. Never for linearizable reads. */
  isNear = false;
  readonly #core: StreamCore;
  readonly #journal: OriginJournal;

  constructor(core: StreamCore, journal: OriginJournal) {
    this.#core = core;
    this.#journal = journal;
    Object.assign(this, positionIn(journal.state));
  }

  /** Records whether the mirror may serve direct gets for its origin, and replicates that to the followers. */
  setNear(isNear: boolean): void {
    if (this.isNear !== isNear) {
      this.isNear = isNear;
      this.#write();
    }
  }

  identified(identity: string): void {
    if (identity !== this.identity) {
      this.identity = identity;
      this.#write();
    }
  }

  /**
   * The new offset is durable before `onDone` is called. Otherwise a restart in between would resume at the wrong origin
   * sequence.
   */
  restart(offset: number, onDone: () => void): void {
    this.identity = "";
    this.offset = offset;
    this.isNear = false;
    this.#write(onDone);
  }

  #write(onDone: () => void = (): void => {}): void {
    const near = this.isNear ? [1] : [];
    const state = [0, [], [this.identity, this.offset, ...near]];
    this.#core.propose({ kind: "origins", state }, () => this.#journal.whenDurable(onDone));
  }
}
